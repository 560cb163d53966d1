package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/bench/gate"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/repairs"
)

const quickHead = "| stores lost | T | MB | ten times the rows, MB | ratio " +
	"| ten times the regions, MB | ratio |\n|---|---|---|---|---|---|---|\n"

const (
	quickPeers = 5  // stores of a cluster; each has all regions
	quickRows  = 19 // of a region at any scale, so that all three clusters fit into 2 GB
	// mostQuickGrowth bounds the bytes read, for ten times the idle rows.
	mostQuickGrowth = 1.5
)

// quick counts the bytes of SSTs that recover --quick reads after lost stores. Three clusters have
// the same logs, and updates of the same keys. The second has ten times the idle rows, and the
// third ten times the regions. The reads should not grow with the idle rows.
func (b *runner) quick(s shape, _ float64) error {
	small := clusterSize{regions: clusterRegions, rows: quickRows, peers: quickPeers,
		stores: 2, activeRows: quickRows, idle: 48 * time.Hour}
	sizes := [...]clusterSize{small, small, small}
	sizes[1].rows *= grownBy
	sizes[2].regions *= grownBy
	var dirs [len(sizes)]string
	for i, size := range sizes {
		dirs[i] = filepath.Join(b.dir, fmt.Sprintf("%s-%d-%d", s.name, size.regions, size.rows))
		if _, err := b.generateCluster(dirs[i], size); err != nil {
			return err
		}
	}
	bytes, err := tableBytes(storeDirs(dirs[0], 1)[0])
	if err != nil || b.only == "generate" {
		return err
	}
	out := b.table(fmt.Sprintf("%s: %d MB of SSTs in each store", s.name, bytes/1e6), quickHead)
	work := filepath.Join(b.dir, "work")
	defer os.RemoveAll(work)
	for left := 1; left <= small.stores; left++ {
		for _, t := range []string{"none", "consistent"} {
			name := fmt.Sprintf("%d left, T %s", left, t)
			var mb [len(sizes)]float64
			for i, dir := range dirs {
				if err := clone(dir, work); err != nil {
					return err
				}
				n, err := quickReads(storeDirs(work, left), t == "consistent")
				if err != nil {
					return err
				}
				mb[i] = float64(n) / 1e6
				b.sheet.Value(fmt.Sprintf("%s, %d regions of %d rows: bytes read from SSTs", name,
					sizes[i].regions, sizes[i].rows), gate.Bytes, n)
			}
			out.add("| %d of %d | %s | %.1f | %.1f | %.2f | %.1f | %.2f |", quickPeers-left,
				quickPeers, t, mb[0], mb[1], mb[1]/mb[0], mb[2], mb[2]/mb[0])
			b.sheet.Goal(name+": growth of the reads with the idle rows", mb[1]/mb[0],
				gate.AtMost(mostQuickGrowth))
		}
	}
	fmt.Println()
	return nil
}

// quickReads repairs the stores that are left, and returns the bytes that it has read from SSTs.
func quickReads(dirs []string, consistent bool) (int64, error) {
	o := plan.Options{PlanID: "recover-quick", Consistent: consistent, GCNeverRan: true}
	for id := len(dirs) + 1; id <= quickPeers; id++ {
		o.FailedStores = append(o.FailedStores, uint64(id))
	}
	fs := &many.SSTReads{FS: fsys.NewOS()}
	_, err := repair.Cluster(context.Background(), repairs.Local(fs, dirs, scan.Options{}),
		repair.ClusterOptions{Command: "recover", Plan: o, Quick: true, Now: time.Now(),
			Threads: runtime.GOMAXPROCS(0), Memory: 512 << 20})
	return fs.Bytes.Load(), err
}
