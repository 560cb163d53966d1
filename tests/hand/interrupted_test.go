package hand_test

import (
	"context"
	"errors"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/pingcap/kvproto/pkg/eraftpb"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/regionedit"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/edits"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// Each edit is broken off at each of its writes. The same command, an hour later and without the
// forces, goes on to the same files as without the interruption; one with other arguments is
// refused; undo gives the old files back.
func TestInterruptedEditGoesOn(t *testing.T) {
	fixtures.Long(t)
	const name, dir = "multi5-lost3", "/store0"
	start := only(t, name, dir)
	a := appendLog(t, start, dir, nil, func(_, last uint64) uint64 {
		return last
	}, func(a *author) {
		a.entry(eraftpb.EntryType_EntryNormal, nil)
	})
	s := open(t, start, dir)
	own, _ := a.region.PeerOn(s.Ident.StoreID)
	s.Close()
	before := tree(t, start, dir)
	regions := []uint64{a.region.ID}
	learner := raftstate.Peer{ID: 9001, StoreID: 9000, Role: raftstate.Learner}
	for _, c := range []struct {
		verb        regionedit.Command
		args, other regionedit.Args
		force       []string
	}{
		{regionedit.ApplyTail, regionedit.Args{}, regionedit.Args{Regions: []uint64{1}}, nil},
		{regionedit.CutTail, regionedit.Args{Regions: regions, KeepHistory: true},
			regionedit.Args{Regions: regions}, []string{"multi-store", "raft-tail"}},
		{regionedit.Tombstone, regionedit.Args{Regions: regions}, regionedit.Args{},
			[]string{"rows-not-compared"}},
		{regionedit.SetPeers, regionedit.Args{Regions: regions, Peers: []raftstate.Peer{own,
			learner}},
			regionedit.Args{Regions: regions, Peers: []raftstate.Peer{own}},
			[]string{"multi-store"}},
	} {
		run := func(fs fsys.FS, args regionedit.Args, at time.Time,
			force ...string) (*agent.Result, error) {
			return edits.Regions(context.Background(), fs, dir, scan.Options{},
				regionedit.Options{Command: c.verb, Args: args, Force: forced(force...), Now: at,
					Threads: 1})
		}
		var writes atomic.Int64
		whole := cloneOf(t, start, dir)
		fs := fixtures.FailFrom(whole, 0, &writes)
		if _, err := run(fs, c.args, now, c.force...); err != nil {
			t.Fatalf("%s: %v", c.verb, err)
		}
		want := tree(t, whole, dir)
		fenced := 0
		for n := int64(1); n <= writes.Load(); n++ {
			mem := cloneOf(t, start, dir)
			if _, err := run(fixtures.FailFrom(mem, n, new(atomic.Int64)), c.args, now,
				c.force...); !errors.Is(err, syscall.EIO) {
				t.Errorf("%s, EIO from write %d on: %v", c.verb, n, err)
				continue
			}
			s := open(t, mem, dir)
			fence := s.Fenced()
			s.Close()
			if fence {
				fenced++
				broken := tree(t, mem, dir)
				if _, err := run(memFS(mem), c.other, now); !errors.Is(err, errs.ErrPlanMismatch) {
					t.Errorf("%s, EIO from write %d on, then with other arguments: %v", c.verb, n,
						err)
				}
				if _, err := run(memFS(mem), c.args, now); err != nil { // forces are in the plan
					t.Errorf("%s, EIO from write %d on, then again: %v", c.verb, n, err)
					fixtures.SameTree(t, "refused", tree(t, mem, dir), broken)
				}
			} else {
				if _, err := run(memFS(mem), c.args, now, c.force...); err != nil {
					t.Errorf("%s, EIO from write %d on, then again: %v", c.verb, n, err)
				}
			}
			got := tree(t, mem, dir)
			delete(got, dir+"/panic_mark_file.tmp")
			delete(got, dir+"/panic_mark_file.tikv-repair.tmp")
			fixtures.SameTree(t, string(c.verb)+" after an interruption", got, want)
			if t.Failed() {
				return
			}
		}
		if fenced == 0 {
			t.Errorf("%s: the fence was never up", c.verb)
		}
		t.Logf("%s: %d writes, %d with the fence up", c.verb, writes.Load(), fenced)
		undoExactly(t, whole, dir, before)
	}
}

// cloneOf copies a store.
func cloneOf(t *testing.T, from *vfs.MemFS, dir string) *vfs.MemFS {
	t.Helper()
	to := vfs.NewMem()
	if ok, err := vfs.Clone(from, to, dir, dir); err != nil || !ok {
		t.Fatal(ok, err)
	}
	return to
}
