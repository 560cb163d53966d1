package quorum

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/repairs"
	"github.com/tikv-repair/tikv-repair/tests/repairs/status"
)

// After lost stores, recover makes the same plan and writes the same bytes with any threads.
func TestSameBytesWithAnyThreads(t *testing.T) {
	t.Parallel()
	grown := fixtures.CrashMem(t, "single-default")
	must(t, many.Grow(fixtures.Disk(grown), "/data",
		mvcc.TS(fixtures.Facts(t, "single-default").T3), 150, 150))
	sameWithAnyThreads(t, grown, "/data",
		plan.Options{PlanID: "p", FailedStores: []uint64{1002, 1003}})

	// This store has locks and unapplied entries.
	mem := fixtures.CrashMem(t, "v857-power3")
	o := plan.Options{PlanID: "p"}
	for _, dir := range []string{"/store1", "/store2"} {
		s := open(t, mem, dir)
		o.FailedStores = append(o.FailedStores, s.Ident.StoreID)
		must(t, s.Close())
	}
	sameWithAnyThreads(t, mem, "/store0", o)
}

func sameWithAnyThreads(t *testing.T, from *vfs.MemFS, dir string, o plan.Options) {
	var wantPlan []byte
	var want map[string]string
	for threads := []int{1, 2, 32}; len(threads) > 0; {
		mem := vfs.NewMem()
		_, err := vfs.Clone(from, mem, dir, dir)
		must(t, err)
		res, err := repair.Cluster(t.Context(),
			repairs.Local(fixtures.Disk(mem), []string{dir}, scan.Options{}),
			repair.ClusterOptions{Command: "recover", Now: now, Threads: threads[0], Plan: o})
		if names := blocking(res, o.Forced); err != nil && len(names) > 0 {
			o.Forced = append(o.Forced, names...)
			continue
		}
		must(t, err)
		gotPlan, err := res.Plan.Encode()
		must(t, err)
		got := fixtures.Tree(t, mem, dir, "tikv-repair")
		if want == nil {
			want, wantPlan = got, gotPlan
		}
		what := fmt.Sprintf("%s with %d threads", dir, threads[0])
		if len(res.Plan.Regions) == 0 || !bytes.Equal(gotPlan, wantPlan) {
			t.Errorf("%s: another plan, of %d regions", what, len(res.Plan.Regions))
		}
		fixtures.SameTree(t, what, got, want)
		threads = threads[1:]
	}
}

// The record of a repair has the whole plan. The repair does not parse it again.
func TestRecordIsNotReadBack(t *testing.T) {
	t.Parallel()
	mem := fixtures.CrashMem(t, "single-default")
	must(t, many.Grow(fixtures.Disk(mem), "/data",
		mvcc.TS(fixtures.Facts(t, "single-default").T3), 10, 10))
	reads := repairCounted(t, mem, subset{survive: []string{"/data"}}, "recover",
		plan.Options{PlanID: "p", FailedStores: []uint64{1002, 1003}})
	if n := reads.Of("plan.json"); n > 0 {
		t.Errorf("%d bytes of plan.json were read", n)
	}
}

// status, undo and discard do not read the lines that grow with the regions.
func TestOnlyHeadersAreRead(t *testing.T) {
	t.Parallel()
	t3 := mvcc.TS(fixtures.Facts(t, "single-default").T3)
	for _, toTS := range []mvcc.TS{0, t3} {
		mem := fixtures.CrashMem(t, "single-default")
		must(t, many.Grow(fixtures.Disk(mem), "/data", t3, 10, 10))
		repairCounted(t, mem, subset{survive: []string{"/data"}}, "recover",
			plan.Options{PlanID: "p", FailedStores: []uint64{1002, 1003}, ToTS: toTS})
		status.CheckHeaders(t, fixtures.Disk(mem), "/data")

		discarded := fixtures.Disk(mem.CrashClone(vfs.CrashCloneCfg{}))
		_, err := undo.Discard(discarded, "/data",
			undo.Options{Force: map[string]bool{new(problem.RowsNotSaved).Name(): true}})
		must(t, err)
		status.CheckHeaders(t, discarded, "/data") // now of the record

		// Each read takes the header, and a buffer of the next line. No read gets to the long tail.
		const tail = 4 << 20
		fs := fixtures.Disk(mem)
		for _, name := range []string{"plan.json", "result.json"} {
			file := fs.PathJoin(journal.UndoDir(fs, "/data", "p"), name)
			text, err := fsys.ReadFile(fs, file, fsys.LargeFile)
			must(t, err)
			text = append(text, bytes.Repeat([]byte(" "), tail)...)
			must(t, fsys.WriteFileSync(fs, file, text, ""))
		}
		reads := fixtures.CountReads(fs)
		_, err = undo.Undo(reads, "/data", undo.Options{})
		must(t, err)
		_, err = undo.Discard(reads, "/data", undo.Options{})
		must(t, err)
		if n := reads.Of("plan.json") + reads.Of("result.json"); n > tail/10 {
			t.Errorf("T = %d: undo and discard have read %d bytes of the two files", toTS, n)
		}
	}
}
