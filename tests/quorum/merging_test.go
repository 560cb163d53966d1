package quorum

import (
	"math"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/planner"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// TiKV panics if the source of a merge has lost the log entries from MinIndex on. No plan may leave
// such a replica in state Merging.
func TestMergeWithoutLog(t *testing.T) {
	const source = 145
	mem := fixtures.Mem(t, "multi3-merging-late")
	var reports [][]byte
	for _, d := range storeDirs(t, mem) {
		reports = append(reports, reportOf(t, lean(t, mem, d), collect.Options{}))
	}
	for _, emptied := range []bool{false, true} {
		in := read(t, reports...)
		for _, p := range in.Peers {
			if p.RegionID == source && emptied { // as mend begins a log anew
				r := *p.PeerRecords
				r.Truncated = raftstate.TruncatedState{Index: r.Applied, Term: r.AppliedTerm}
				r.Last, r.LastTerm, r.Log = r.Applied, r.AppliedTerm, nil
				r.Commit, r.HardCommit = r.Applied, r.Applied
				p.PeerRecords = &r
			}
		}
		p, problems := planner.MakeUnsealed(*in, plan.Options{PlanID: planID})
		p.Seal()
		changed := 0
		for _, s := range p.Stores {
			for _, a := range s.Actions {
				if a.RegionID == source && a.New.State != raftstate.Merging {
					changed++
				}
			}
		}
		if emptied != (changed == 3) || !emptied && changed > 0 {
			t.Errorf("log emptied: %v; replicas changed: %d; %v", emptied, changed, problems)
		}
	}
}

// All stores have lost the splits that created some regions. Soon after, these regions were merged,
// and raft-engine has deleted their logs. TiKV would split again, and wait for ever at the merge.
func TestMergeOfAForgottenRegion(t *testing.T) {
	s := damaged(t, "v857-power3", cuts(older("/store0"), older("/store1"), older("/store2")))
	mem := s.copyOf(t)
	o := s.options(0)
	o.Forced = nil
	_, _, err := accept(t, mem, s, o)
	must(t, err)
	for _, dir := range s.survive {
		st := open(t, mem, dir)
		for _, r := range st.Regions {
			if !r.Live() {
				continue
			}
			must(t, st.Raft.Entries(r.ID, r.Apply.AppliedIndex+1, math.MaxUint64,
				func(e raftstate.Entry) error {
					cmd, err := raftstate.Decode(e)
					if err != nil || cmd.Admin == nil || cmd.Admin.Source == nil {
						return err
					}
					_, last, _, err := st.Raft.Bounds(cmd.Admin.Source.ID)
					if max(last, raftstate.InitLogIndex)+uint64(cmd.Admin.SourceEntries) <
						cmd.Admin.Commit {
						t.Errorf("%s: entry %d of region %d merges region %d, whose log is lost",
							dir, e.Index, r.ID, cmd.Admin.Source.ID)
					}
					return err
				}))
		}
		must(t, st.Close())
	}
}
