package mend_test

import (
	"slices"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/mends"
)

// durable copies a store into a file system that forgets what is not synced.
func (w *world) durable(t testing.TB) *vfs.MemFS {
	t.Helper()
	mem := vfs.NewCrashableMem()
	_, err := vfs.Clone(w.mem, mem, w.dir, w.dir, vfs.CloneSync)
	must(t, err)
	for d := w.dir; ; d = mem.PathDir(d) {
		must(t, fsys.SyncDir(fixtures.Disk(mem), d))
		if d == "/" {
			return mem
		}
	}
}

// The power goes off at a write. Then the same command ends with the same store as without it, or
// undo gives the damaged files back.
func TestInterrupted(t *testing.T) {
	fixtures.Long(t)
	const stride = 4
	for _, c := range []struct {
		store  store
		damage string
	}{
		{stores[0], "CURRENT is missing"}, {stores[0], "a table is missing"},
		{stores[0], "the raft log is gone"}, {stores[4], "a blob file is missing"},
		{stores[4], "Titan's CURRENT is missing"},
		{stores[5], "the raft database has no CURRENT"},
		{stores[5], "the log of the raft database is damaged"},
	} {
		t.Run(c.damage, func(t *testing.T) {
			w := &world{c.store, fixtures.Mem(t, c.store.name)}
			i := slices.IndexFunc(damages, func(d damage) bool { return d.name == c.damage })
			if !damages[i].do(t, w) {
				t.Fatal("the store has no such file")
			}
			damaged := fixtures.Tree(t, w.mem, w.dir, journal.UndoRoot)
			raftLost := c.damage == "the raft log is gone"
			run := func(fs fsys.FS) error {
				res, err := mends.Run(t.Context(), fs, w.dir,
					mends.Options{Others: plan.OthersLost, RaftLost: raftLost, Threads: 1})
				if err == nil && res.State != commit.StateDone {
					t.Errorf("state %s", res.State)
				}
				return err
			}
			var writes atomic.Int64
			whole := w.durable(t)
			must(t, run(fixtures.FailFrom(whole, 0, &writes)))
			want := (&world{c.store, whole}).records(t)
			for n := int64(1); n <= writes.Load(); n += stride {
				mem := w.durable(t)
				if run(fixtures.FailFrom(mem, n, new(atomic.Int64))) == nil {
					continue // a write that does not matter, such as a note
				}
				again := &world{c.store, mem.CrashClone(vfs.CrashCloneCfg{})}
				if err := run(fixtures.Disk(again.mem)); err != nil {
					t.Errorf("again after write %d: %v\nnext: %s", n, err, errs.Next(err))
					continue
				}
				same(t, "again", again.records(t), want)
				back := mem.CrashClone(vfs.CrashCloneCfg{})
				fs := fixtures.Disk(back)
				if txs, err := journal.List(fs, w.dir); err != nil || len(txs) == 0 ||
					txs[0].J.State == "" {
					continue // nothing was begun
				}
				if _, err := undo.Undo(fs, w.dir, undo.Options{}); err != nil {
					t.Errorf("undo after write %d: %v\nnext: %s", n, err, errs.Next(err))
					continue
				}
				undone := fixtures.Tree(t, back, w.dir, journal.UndoRoot)
				fixtures.SameTree(t, "undo", undone, damaged)
			}
			t.Logf("%d writes", writes.Load())
		})
	}
}

func same(t testing.TB, what string, got, want map[string]string) {
	t.Helper()
	for k, v := range want {
		if got[k] != v {
			t.Errorf("%s: %.100s is %.40q, want %.40q", what, k, got[k], v)
			return
		}
	}
	if len(got) != len(want) {
		t.Errorf("%s: %d records, want %d", what, len(got), len(want))
	}
}
