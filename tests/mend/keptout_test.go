package mend_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/mends"
)

func (w *world) open(t testing.TB) *scan.Store {
	t.Helper()
	s, err := scan.Open(fixtures.Disk(w.mem), w.dir, scan.Options{})
	must(t, err)
	return s
}

func (w *world) mend(t testing.TB, others plan.OtherReplicas) *agent.Result {
	t.Helper()
	res, err := mends.Run(t.Context(), fixtures.Disk(w.mem), w.dir,
		mends.Options{Others: others})
	must(t, err)
	return res
}

// keptOut returns the regions of which TiKV cannot create a replica: all without a live replica
// that have an apply state and no raft state. It reads the records one by one.
func (w *world) keptOut(t testing.TB) (out []uint64) {
	t.Helper()
	s := w.open(t)
	defer s.Close()
	live := map[uint64]bool{}
	for _, r := range s.Regions {
		live[r.ID] = r.State.State != raftstate.Tombstone
	}
	v, err := s.DB.CF(scan.CFRaft).NewStream(nil, nil, nil)
	must(t, err)
	defer v.Close()
	for ok := v.First(); ok; ok = v.Next() {
		kind, id, _, _ := raftstate.ParseLocalKey(v.User())
		raft, err := s.RaftStateOf(id)
		must(t, err)
		if kind == raftstate.KeyApplyState && raft == nil && !live[id] {
			out = append(out, id)
		}
	}
	return out
}

// PD makes a deleted replica again. TiKV must be able to create it on the same store, whatever was
// damaged.
func TestDeletedReplicasCanComeBack(t *testing.T) {
	fixtures.Long(t)
	deleted := 0
	for _, s := range []store{{"v857-power3", "/store1"}, {"multi3-merging-late", "/store0"}} {
		for _, d := range damages {
			if !strings.HasPrefix(d.name, "a ") && !strings.HasPrefix(d.name, "the ") {
				continue
			}
			w := &world{s, fixtures.Mem(t, s.name)}
			if strings.Contains(d.name, "gone") || !d.do(t, w) {
				continue
			}
			t.Run(s.name+"/"+strings.ReplaceAll(d.name, " ", "-"), func(t *testing.T) {
				deleted += len(w.mend(t, plan.OthersIntact).Lines)
				if ids := w.keptOut(t); len(ids) > 0 {
					t.Errorf("TiKV cannot create replicas of regions %v", ids)
				}
				w.sound(t)
			})
		}
	}
	if deleted == 0 {
		t.Error("no replica was deleted")
	}
}

// An earlier repair, or damage, has left apply states. check finds them, and mend deletes them.
func TestMendLetsReplicasIn(t *testing.T) {
	w := &world{store{"v857-power3-walsize", "/store0"}, fixtures.Mem(t, "v857-power3-walsize")}
	if ids := w.keptOut(t); !slices.Equal(ids, []uint64{632}) {
		t.Fatalf("kept out: %v", ids)
	}
	res, err := check.Check(t.Context(), fixtures.Disk(w.mem), w.dir,
		check.CheckOptions{Threads: 2})
	must(t, err)
	if !slices.ContainsFunc(res.Problems, func(p problem.Problem) bool {
		k, ok := p.(*problem.ReplicaKeptOut)
		return ok && slices.Equal(k.Regions, []uint64{632}) && k.More == 0
	}) {
		t.Error("check does not find the apply state")
	}
	w.mend(t, plan.OthersLost)
	if ids := w.keptOut(t); len(ids) > 0 {
		t.Errorf("still kept out: %v", ids)
	}
	w.sound(t)
}
