package resume

import (
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// PD may need a revival although the stores needed no repair. Then no plan exists, but the steps of
// resume are derived from one. So resume makes an empty plan, and keeps it in run.onlyPD.

// newEmptyPlan returns a plan that changes no store.
func (r *run) newEmptyPlan(input restart.Input) *plan.Plan {
	id := onlyPDPrefix + r.Now().UTC().Format("20060102T150405Z")
	return &plan.Plan{PlanID: id, ClusterID: input.Stores[0].ClusterID, PD: input.PD}
}

// withOnlyPD returns the input and the plan for a repair of only PD. Its steps are those after a
// repair that has lost no store.
func (r *run) withOnlyPD(input restart.Input) (restart.Input, *plan.Plan) {
	input.Edited, input.Repair = false, new(restart.AfterRepair)
	if r.Launcher != nil {
		input.Repair.Replicas = r.Launcher.Stores
	}
	return input, r.onlyPD
}
