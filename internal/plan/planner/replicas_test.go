package planner

import (
	"fmt"
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/planner/decide"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// oneRegion returns reports of some stores about a region with all keys. roles has a letter for
// each store from 1 on: v for a voter, l for a learner, - for no peer.
func oneRegion(roles string, reported ...uint64) (in report.Input) {
	r := raftstate.Region{ID: 7, Epoch: raftstate.Epoch{ConfVer: 5, Version: 1}}
	for i, role := range roles {
		p := raftstate.Peer{ID: uint64(11 + i), StoreID: uint64(1 + i)}
		if role == 'l' {
			p.Role = raftstate.Learner
		}
		if role != '-' {
			r.Peers = append(r.Peers, p)
		}
	}
	for _, id := range reported {
		in.Stores = append(in.Stores, &report.StoreReport{ClusterID: 1, StoreID: id,
			Engine: report.EngineV1})
		if _, ok := r.PeerOn(id); !ok {
			continue
		}
		in.Peers = append(in.Peers, &report.PeerReport{StoreID: id,
			PeerRecords: &report.PeerRecords{
				RegionID: r.ID, Usable: true, Region: new(r),
				RaftNumbers: report.RaftNumbers{Truncated: raftstate.TruncatedState{Index: 5,
					Term: 5},
					Applied: 9, AppliedTerm: 7, Last: 9, LastTerm: 7, Commit: 9, CommitTerm: 7,
					HardTerm: 7, HardCommit: 9},
				Log: []report.LogGroup{{First: 6, Last: 9, Term: 7, Kind: report.GroupWrite,
					Epoch: r.Epoch, Write: &raftstate.WriteSum{Records: 4}}}}})
	}
	return in
}

// Stores 1 to 3 are lost with their site. Stores 4 and 5 are the other site, in the state sync.
func TestSiteInSync(t *testing.T) {
	for _, c := range []struct {
		what, roles string
		damagedLog  uint64
		complete    bool
	}{
		{"a voter and a learner", "vv-vl", 0, true},
		{"all voters were in the lost site", "vvvl-", 0, false},
		{"the log of the voter is damaged", "vv-lv", 5, false},
		{"the log of the learner is damaged", "vv-vl", 5, true},
		{"the log of one of two voters is damaged", "vvvvv", 5, false},
	} {
		in := oneRegion(c.roles, 4, 5)
		pd := &report.PDReport{ClusterID: 1, DRState: "sync", Left: &pdstate.ClusterState{
			Sites: &pdstate.Sites{LabelKey: "zone", Primary: "east", DR: "west"}}}
		for i, zone := range []string{"east", "east", "east", "west", "west"} {
			pd.Stores = append(pd.Stores, pdstate.Store{ID: uint64(i + 1),
				Labels: map[string]string{"zone": zone}})
		}
		in.PD = append(in.PD, pd)
		if c.damagedLog != 0 {
			in.Stores[1].Problems = problem.Describe([]problem.Problem{&problem.RaftLogDamage{}})
		}
		opt := plan.Options{FailedStores: []uint64{1, 2, 3}}
		prepared, n := decide.PrepareInput(in, opt, nil)
		r, _ := decide.Run(prepared, nil, n)
		if got := r.CompleteUntil(&r.Ranges[0]) == mvcc.MaxTS; got != c.complete {
			t.Errorf("%s: complete: %t, want %t", c.what, got, c.complete)
		}
	}
}

// Stores 1 and 2 delete a stale lock. Store 3 stays only if it will not write the lock afterwards.
func TestReplicaThatWouldLockAgain(t *testing.T) {
	for lockedAt, want := range map[uint64][]string{0: nil, 7: nil, 8: {"3 tombstone"}} {
		in := oneRegion("vvv", 1, 2, 3)
		in.Peers[0].LockedAt, in.Peers[1].LockedAt, in.Peers[2].Applied = lockedAt, lockedAt, 7
		p, problems := Make(in, plan.Options{})
		var got []string
		for _, s := range p.Stores {
			for _, a := range s.Actions {
				got = append(got, fmt.Sprintf("%d %s", s.StoreID, a.Kind))
			}
		}
		if !slices.Equal(got, want) || slices.ContainsFunc(problems,
			func(p problem.Problem) bool { return problem.Blocks(p, nil) }) {
			t.Errorf("locked at %d: %q, want %q; problems: %v", lockedAt, got, want, problems)
		}
	}
}
