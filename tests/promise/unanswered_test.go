package promise

import (
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/repair"
	"github.com/tikv-repair/tikv-repair/repair/commit"
	"github.com/tikv-repair/tikv-repair/repair/report"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// 0.2.0 had no question for these stores, so its users run collect, plan and apply, and answer
// nothing. Some locks here may be of async commits that clients cannot resolve.
func TestPlanWithoutAnswers(t *testing.T) {
	for name, lost := range map[string][]uint64{
		"bank-lost3-both-lag-6": {3, 10, 11}, "bank-lost2-catching-up-1": {1, 2}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			fs, dirs := fixtures.Disk(fixtures.Mem(t, name)), fixtures.Stores(t, name)
			var in plan.Input
			for _, dir := range dirs {
				s, err := scan.Open(fs, dir, scan.Options{})
				must(t, err)
				must(t, report.Collect(t.Context(), s, &plan.LineWriter{Add: in.Add},
					report.Options{}))
				must(t, s.Close())
			}
			must(t, in.Close())
			p, err := repair.MakePlan(in, plan.Options{PlanID: "plan-1", FailedStores: lost})
			must(t, err)
			if !p.Final || p.AfterRepair == nil {
				t.Fatalf("%d questions; after the repair: %+v", len(p.Questions), p.AfterRepair)
			}
			if !slices.Contains(p.OpenChecks(), plan.CheckTransactions) || p.Consistency.Holds() {
				t.Errorf("the plan does not say what it has not checked: %+v", p.Consistency)
			}
			for _, dir := range dirs {
				res, err := repair.Apply(t.Context(), fs, dir, scan.Options{},
					repair.ApplyOptions{Plan: p, Threads: 1})
				if must(t, err); res.State != commit.StateDone {
					t.Errorf("%s is %s", dir, res.State)
				}
			}
		})
	}
}
