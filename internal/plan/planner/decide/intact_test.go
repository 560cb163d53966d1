package decide

import (
	"fmt"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/clusterinfo"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// A replica with gaps stays only if everything agrees: the region, the log entry, and the sums.
func TestProofOfIntactReplicas(t *testing.T) {
	type peers = []*report.PeerReport
	epoch := raftstate.Epoch{ConfVer: 3, Version: 2}
	allDamaged := func(p peers) { p[1].Gaps, p[2].Gaps = "gaps", "gaps" }
	for _, c := range []struct {
		what   string
		change func(peers)
		sums   string // of each store; -: it has none
		want   string // the stores without gaps
	}{
		{"equal", func(peers) {}, "aaa", "123"},
		{"other rows", func(peers) {}, "baa", "23"},
		{"values are missing", func(peers) {}, "---", "23"},
		{"it lags", func(p peers) { p[0].Applied = 8 }, "aaa", "123"},
		{"it lags behind a range deletion", func(p peers) {
			p[0].Applied, p[0].Log[0].Write.DeleteRanges = 8, 1
		}, "aaa", "23"},
		{"another term", func(p peers) {
			p[0].Log[0].Term, p[0].AppliedTerm, p[0].LastTerm = 6, 6, 6
		}, "aaa", "23"},
		{"an old region record", func(p peers) { p[0].Region.Epoch.ConfVer-- }, "aaa", "23"},
		{"its applied index is a guess", func(p peers) {
			p[1].Applied, p[1].Commit, p[2].Applied, p[2].Commit = 8, 8, 8, 8
		}, "aaa", "23"},
		{"it has yet to prepare a merge", func(p peers) {
			for _, x := range p {
				x.Log = append(x.Log, report.LogGroup{First: 9, Last: 9, Term: 7,
					Kind: report.GroupAdmin, Epoch: epoch,
					Admin: &raftstate.Admin{Type: raftstate.AdminPrepareMerge}})
				x.Log[0].Last = 8
			}
			p[0].Applied, p[0].GapKeys = 7, []replicastate.Gap{{}}
			for _, x := range p[1:] {
				*x.Region, x.State, _ = x.Region.After(x.State, x.Log[1].Admin)
			}
		}, "aaa", "123"},
		{"each key is outside the gaps of one", func(p peers) {
			allDamaged(p)
			p[0].GapKeys = []replicastate.Gap{{Span: keyrange.Span{End: raftstate.Key("m")}}}
			p[1].GapKeys = []replicastate.Gap{{Span: keyrange.Span{Start: raftstate.Key("m")}}}
		}, "aab", "12"},
		{"one round, although the first can then prove the third", func(p peers) {
			p[0].GapKeys = []replicastate.Gap{{Span: keyrange.Span{End: raftstate.Key("m")}}}
			p[2].Gaps = "gaps"
		}, "aaa", "123"},
		{"all may lack the same rows", allDamaged, "aaa", ""},
		{"one is restored", func(p peers) { allDamaged(p); p[1].Restored = true }, "aaa", "123"},
		{"one is restored, and another has more", func(p peers) {
			allDamaged(p)
			p[1].Restored = true
		}, "aab", ""},
	} {
		var in report.Input
		for id := uint64(1); id <= 3; id++ {
			in.Stores = append(in.Stores, &report.StoreReport{StoreID: id, Damaged: true,
				Engine: report.EngineV1})
			records := &report.PeerRecords{
				RegionID: 7, Usable: true, Region: &raftstate.Region{ID: 7, Epoch: epoch,
					Peers: []raftstate.Peer{{ID: 11, StoreID: 1}, {ID: 12, StoreID: 2},
						{ID: 13, StoreID: 3}}},
				RaftNumbers: report.RaftNumbers{Applied: 9, AppliedTerm: 7, Last: 9, LastTerm: 7,
					Commit: 9},
				Log: []report.LogGroup{{First: 6, Last: 9, Term: 7, Kind: report.GroupWrite,
					Epoch: epoch, Write: &raftstate.WriteSum{Records: 4}}}}
			in.Peers = append(in.Peers, &report.PeerReport{StoreID: id, PeerRecords: records})
		}
		in.Peers[0].Gaps, in.Locks = "gaps", []*report.LockReport{{StartTS: 50}}
		c.change(in.Peers)
		oldest := mvcc.TS(50) // the lock
		if c.what == "equal" {
			oldest, in.PD = 40, []*report.PDReport{{SafePoint: 100, LocksResolved: 40}}
		}
		prove := func() (report.Input, proverNotes) {
			opt := plan.Options{SafePoint: 100}
			f, problems := clusterinfo.New(in, opt)
			if f == nil {
				t.Fatal(problems)
			}
			return withoutFalseGaps(f, in, opt)
		}
		_, questions := prove()
		for _, q := range questions.questions {
			if arg, _ := report.AskReplicaSum.Argument(*q); arg.SafePoint != oldest {
				t.Errorf("%s: the sums begin at %d, want %d", c.what, arg.SafePoint, oldest)
			}
			for _, id := range q.Stores {
				a := new(report.RowSums)
				if sum := c.sums[id-1]; sum != '-' {
					a.Sums = []report.RowSum{{Sum: replicastate.FingerprintOf([]byte{sum})}}
				}
				in.Answers = append(in.Answers, &report.Answer{StoreID: id, Question: q.ID,
					Value: a})
			}
		}
		out, open := prove()
		got := ""
		for _, p := range out.Peers {
			if p.Gaps == "" {
				got += fmt.Sprint(p.StoreID)
			}
		}
		if got != c.want || len(open.questions) > 0 || in.Peers[0].Gaps == "" {
			t.Errorf("%s: the stores %q are whole, want %q; open: %v", c.what, got, c.want,
				open.questions)
		}
	}
}
