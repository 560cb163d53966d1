package planner

import (
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// If nobody has the schema, and there are tables, a new TiDB would mix old rows into new tables. If
// the lost keys are those of a table, it does not.
func TestLostSchema(t *testing.T) {
	table := raftstate.Key(mvcc.EncodeBytes(nil, []byte("t\x80\x00\x00\x00\x00\x00\x00\x46")))
	for _, c := range []struct {
		what       string
		start, end raftstate.Key // of the region that is left
		lost       bool
	}{
		{"the schema is lost", table, nil, true},
		{"a table is lost", nil, table, false},
		{"there are no tables", raftstate.Key("x"), nil, false},
	} {
		r := &raftstate.Region{ID: 4, StartKey: c.start, EndKey: c.end,
			Epoch: raftstate.Epoch{ConfVer: 2, Version: 3},
			Peers: []raftstate.Peer{{ID: 5, StoreID: 1}, {ID: 6, StoreID: 2}, {ID: 7, StoreID: 3}}}
		in := report.Input{
			Stores: []*report.StoreReport{{ClusterID: 1, StoreID: 1, Engine: report.EngineV1,
				APIVersion: "V1"}},
			Peers: []*report.PeerReport{{StoreID: 1, PeerRecords: &report.PeerRecords{RegionID: 4,
				Region: r, Usable: true, RaftNumbers: report.RaftNumbers{
					Truncated: raftstate.TruncatedState{Index: 9, Term: 6}, Applied: 9,
					AppliedTerm: 6, Last: 9, LastTerm: 6, Commit: 9, CommitTerm: 6, HardTerm: 6,
					HardCommit: 9}}}},
		}
		_, problems := Make(in, plan.Options{FailedStores: []uint64{2, 3}})
		names := []string{}
		for _, p := range problems {
			names = append(names, p.Name())
		}
		if slices.Contains(names, new(problem.LostSchema).Name()) != c.lost ||
			!slices.Contains(names, new(problem.Hole).Name()) {
			t.Errorf("%s: %q", c.what, names)
		}
	}
}
