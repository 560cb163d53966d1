package promise

import (
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/repairs"
)

// 0.2.0 had no question for these stores, so its users run collect, plan and apply, and answer
// nothing.
func TestPlanWithoutAnswers(t *testing.T) {
	for _, c := range []struct {
		fixture   string
		lost      []uint64
		damaged   string // an SST with region records
		unchecked plan.Check
	}{
		// Some locks may be of async commits that clients cannot resolve.
		{"bank-lost3-both-lag-6", []uint64{3, 10, 11}, "", plan.CheckTransactions},
		{"bank-lost2-catching-up-1", []uint64{1, 2}, "", plan.CheckTransactions},
		{"v857-power3", nil, "/store1/db/000033.sst", plan.CheckReplicas},
	} {
		t.Run(c.fixture, func(t *testing.T) {
			t.Parallel()
			fs, dirs := fixtures.Disk(fixtures.Mem(t, c.fixture)), fixtures.Stores(t, c.fixture)
			if c.damaged != "" {
				b, err := fsys.ReadFile(fs, c.damaged, fsys.LargeFile)
				must(t, err)
				b[100] ^= 1
				must(t, fsys.WriteFileSync(fs, c.damaged, b, ""))
			}
			in := new(report.Input)
			p := planAgain(t, fs, dirs, in, c.lost, nil)
			if !p.Final || p.AfterRepair == nil || !slices.Contains(p.OpenChecks(), c.unchecked) {
				t.Fatalf("%d questions; unchecked: %q", len(p.Questions), p.OpenChecks())
			}
			if c.damaged != "" { // only the answers give the store its records back
				if next := planAgain(t, fs, dirs, in, c.lost, p); len(p.Recalls) != 0 ||
					len(next.Recalls) != 1 {
					t.Errorf("%d recalls, then %d", len(p.Recalls), len(next.Recalls))
				}
			}
			for _, s := range repairs.Local(fs, dirs, scan.Options{}) {
				res, err := repair.Apply(t.Context(), s,
					repair.ClusterOptions{Given: p, Threads: 1})
				must(t, err)
				if res.State != commit.StateDone && !p.Store(res.StoreID).Idle() {
					t.Errorf("%s is %s", s.Dir(), res.State)
				}
			}
		})
	}
}

// planAgain adds the answers to the last plan to in, or the reports if there is none, and plans.
func planAgain(t *testing.T, fs fsys.FS, dirs []string, in *report.Input, lost []uint64,
	last *plan.Plan) *plan.Plan {
	t.Helper()
	o := agent.CollectOptions{Threads: 1, Say: t.Logf, Plan: last}
	if last != nil {
		o.PlanID, o.Questions = last.PlanID, last.AllQuestions()
	}
	for _, dir := range dirs {
		s, err := agent.Collect(t.Context(), &report.LineWriter{Add: in.Add}, scan.Options{}, o,
			func(so scan.Options) (*scan.Store, error) { return scan.Open(fs, dir, so) })
		must(t, err)
		must(t, s.Close())
	}
	must(t, in.Close())
	sum, err := repair.PlanReports(t.Context(), in,
		plan.Options{PlanID: "plan-1", FailedStores: lost}, deletedrows.Options{})
	must(t, err)
	return sum.Plan
}
