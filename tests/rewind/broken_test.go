package rewind_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/verify"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// A region that TiKV would not start before the rewind starts afterwards.
func TestRewindOfABrokenRegion(t *testing.T) {
	fs := fixtures.Disk(fixtures.Mem(t, "single-default"))
	region := breakRegion(t, fs)
	at := mvcc.TS(fixtures.Facts(t, "single-default").T1)
	s := open(t, fs, dataDir)
	found, err := verify.Rewind(context.Background(), s, verify.Options{T: mvcc.MaxTS})
	if err != nil || !slices.ContainsFunc(found, func(v verify.Violation) bool {
		return v.Truth == "tikv-starts" && v.Region == region
	}) {
		t.Fatalf("region %d starts: %v, %v", region, found, err)
	}
	closing(t, s)
	if res := reset(t, fs, dataDir, to(at)); res.State != commit.StateDone {
		t.Errorf("%+v", res)
	}
	s = open(t, fs, dataDir)
	defer closing(t, s)
	found, err = verify.Rewind(context.Background(), s, verify.Options{T: at, Full: true})
	if err != nil || len(found) > 0 {
		t.Errorf("verify says %v, %v", found, err)
	}
}

// breakRegion takes the term of the hard state of the first region back below what the apply state
// knows: start rule 5.
func breakRegion(t *testing.T, fs fsys.FS) uint64 {
	t.Helper()
	s := open(t, fs, "/data")
	defer s.Close()
	for _, r := range s.Regions {
		if r.Apply == nil || r.Apply.CommitTerm <= raftstate.InitLogTerm {
			continue
		}
		raw, ok, err := s.Raft.RaftState(r.ID)
		if err != nil || !ok {
			t.Fatal(err)
		}
		st, err := raftstate.ParseRaftLocalState(raw)
		if err != nil {
			t.Fatal(err)
		}
		h := st.HardState
		h.Term = raftstate.InitLogTerm
		if st, err = st.With(h, st.LastIndex); err != nil {
			t.Fatal(err)
		}
		var b raftlog.Batch
		if err := b.PutState(r.ID, st); err != nil {
			t.Fatal(err)
		}
		e, err := raftlog.PlanEdit(s.Raft, &b, time.Unix(1600000000, 0))
		if err != nil {
			t.Fatal(err)
		}
		tx, err := journal.Begin(fs, "/data", "break", "test", struct{}{}, e.Dirs(),
			time.Unix(1600000000, 0))
		if err != nil {
			t.Fatal(err)
		}
		for _, step := range []func() error{func() error {
			return e.Stage(tx)
		}, tx.Stage, tx.Publish, func() error { return tx.Finish(struct{}{}) }} {
			if err := step(); err != nil {
				t.Fatal(err)
			}
		}
		return r.ID
	}
	t.Fatal("no region to break")
	return 0
}
