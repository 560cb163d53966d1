package real

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/tests/bank"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
)

// idleRegions returns a bank in which most regions are idle, and have old versions.
func idleRegions(t *testing.T) *cluster {
	c := newBank(t, threeStores)
	var borders [][]byte
	for _, table := range idle {
		for handle := int64(10); handle < perTable; handle += 10 {
			borders = append(borders, row(table, handle))
		}
	}
	c.split(borders...)
	c.compact(0, 1, 2)
	c.work(100)
	return c
}

// keepsReplicas repairs the cluster without --force, and wants few replicas deleted.
func (c *cluster) keepsReplicas(preview []string) *plan.Plan {
	p := c.parse(c.run(0, append(preview, "--json", "--dry-run")...)).Plan
	c.Logf("the plan deletes %d replicas", p.Summary.Tombstoned)
	if p.Summary.Tombstoned > 10 {
		c.Error("want at most 10")
	}
	c.repair(preview)
	c.resume()
	c.nothingLost()
	return p
}

// Each store has a hole in a write-ahead log that it cannot cut off, because some column families
// have later records in SSTs.
func TestIntactReplicasStay(t *testing.T) {
	c := idleRegions(t)
	c.compactOnly([]string{"default", "raft"}, 0, 1, 2)
	c.work(10)
	c.crash()
	c.flip(theWAL, 0, 1, 2)
	c.keepsReplicas(c.advised())
}

// One store has lost the SST with its region states and apply states, and another one the end of
// its raft log. The replicas get their states back, or go on with an empty log.
func TestReplicasStayWithoutTheirStates(t *testing.T) {
	c := idleRegions(t)
	c.compact(0, 1, 2)
	c.work(10)
	c.closeBank()
	c.crash()
	ssts, _ := filepath.Glob(c.path(c.stores[0].dir, anSST))
	check(t, os.Remove(slices.Max(ssts))) // compact ends with the raft column family
	c.filesGone = true
	c.forget(1)
	p := c.keepsReplicas(c.advisedFor(c.dirs()...))
	if !slices.ContainsFunc(p.Regions,
		func(r plan.RegionPlan) bool { return r.Cause.Kind == plan.CauseBadLog }) {
		t.Error("no replica goes on with an empty log")
	}
}

// The lost part of a write-ahead log has a region record. A replica that kept the old record would
// skip the next split and all later writes (conf-change), or delete rows of its neighbour (merge).
func TestRegionRecordIsLost(t *testing.T) {
	const fixture = "v857-power3"
	t.Parallel()
	for _, lost := range many.LostRecords {
		if lost.Name != "conf-change" && lost.Name != "merge" {
			continue
		}
		t.Run(lost.Name, func(t *testing.T) {
			c := newCluster(t, threeStores)
			c.disks.Hold = map[bank.Version]bool{} // there is no bank for noteDisks
			fixtures.DirAt(t, fixture, c.dir, fixtures.WithPD())
			check(t, lost.Make(fsys.NewOS(), c.path("store0")))
			c.run(0, append(c.advised(), "--yes")...)
			c.run(0, append([]string{"clean", "--yes"}, c.dirs()...)...) // the stores have moved
			c.resume()
			c.awaitStores()
			c.replicate(nil)
			c.bank = &clients{Client: c.connect(), stop: func() {}}
			rows := string(fixtures.File(t, fixture, "expect/END.tsv"))
			c.eachStoreServes(c.bank.Client, rows)

			// PD would merge a new, empty region back before split has seen it.
			check(t, c.post("config", object{"max-merge-region-size": 0}))
			// The first and the last region have had the conf change, and table 89 the merge.
			txn, err := c.bank.Begin()
			check(t, err)
			for _, key := range [][]byte{[]byte("a"), row(89, 300), []byte("z")} {
				border := append(slices.Clip(key), 2)
				c.split(border)
				for _, key := range [][]byte{append(slices.Clip(key), 1), border} {
					check(t, txn.Set(key, []byte{1}))
					rows += fmt.Sprintf("%X\t01\n", key)
				}
			}
			check(t, txn.Commit(c.Context()))
			c.eachStoreServes(c.bank.Client, strings.Join(slices.Sorted(strings.Lines(rows)), ""))
			c.sameReplicas()
		})
	}
}
