package planner

import (
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// An idle table allows "verified", unless a transaction outside of the sample may have written it.
// With a majority of its replicas, it lacks nothing, and a sample does not matter.
func TestSampleWithholdsVerified(t *testing.T) {
	newest := mvcc.FromTime(time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC), false)
	for _, c := range []struct {
		failed            []uint64
		sampled, verified bool
	}{{[]uint64{2, 3}, false, true}, {[]uint64{2, 3}, true, false}, {nil, true, true}} {
		r := &raftstate.Region{ID: 4, Epoch: raftstate.Epoch{ConfVer: 2, Version: 3},
			Peers: []raftstate.Peer{{ID: 11, StoreID: 1}}}
		for _, store := range c.failed {
			r.Peers = append(r.Peers, raftstate.Peer{ID: 10 + store, StoreID: store})
		}
		in := report.Input{LoggedIsSample: c.sampled,
			Stores: []*report.StoreReport{{Format: report.ReportFormat, ClusterID: 1, StoreID: 1,
				Engine: report.EngineV1, APIVersion: "V1", NewestCommit: newest, MaxTS: newest}},
			Peers: []*report.PeerReport{{StoreID: 1, PeerRecords: &report.PeerRecords{RegionID: 4,
				Region: r, Usable: true, RaftNumbers: report.RaftNumbers{
					Truncated: raftstate.TruncatedState{Index: 9, Term: 6}, Applied: 9,
					AppliedTerm: 6, Last: 9, LastTerm: 6, Commit: 9, CommitTerm: 6, HardTerm: 6,
					HardCommit: 9}}}},
		}
		p, problems := Make(in, plan.Options{FailedStores: c.failed})
		if p == nil {
			t.Fatal(problems)
		}
		said := strings.Join(recoverypoint.Verdict(p.Consistency), "; ")
		namesSample := strings.Contains(said, "sample")
		if p.Consistency.Verified() != c.verified || namesSample == c.verified {
			t.Errorf("%+v: %s", c, said)
		}
	}
}
