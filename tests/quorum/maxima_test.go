package quorum

import (
	"fmt"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/planner"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// The plan and inspect --pd-steps give PD the same lower bounds. On multi3-lost2, the largest
// timestamp is the min_commit_ts of a lock.
func TestPlanAndStepsAgreeOnMaxima(t *testing.T) {
	for _, name := range []string{"multi3-lost2", "multi4-dr-learner"} {
		mem := fixtures.Mem(t, name)
		for _, dir := range storeDirs(t, mem) {
			s := open(t, mem, dir)
			in := read(t, reportOf(t, s, collect.Options{}))
			// Without a PD, the plan has no other source of timestamps.
			p, _ := planner.MakeUnsealed(*in, plan.Options{PlanID: "plan-test"})
			r, err := stepsDirs(fixtures.Disk(mem), dir).ForPD(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			number := func(what string) string {
				what = fmt.Sprintf("largest %s on store %d", what, s.Ident.StoreID)
				for _, n := range r.Numbers {
					if n.Name == what {
						return n.Value
					}
				}
				return "0"
			}
			id, ts := number("id"), number("timestamp")
			if id != fmt.Sprint(in.Stores[0].MaxID) || ts != p.Floors.TSO.String() {
				t.Errorf("%s%s: the steps have id %s and timestamp %s, the plan %d and %s", name, dir,
					id, ts, in.Stores[0].MaxID, p.Floors.TSO)
			}
		}
	}
}
