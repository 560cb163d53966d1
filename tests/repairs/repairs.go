// Package repairs makes the stores and the plans with which tests call package repair.
package repairs

import (
	"fmt"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/planner"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows/saverows"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Local returns the stores in directories of this machine. It opens none.
func Local(fs fsys.FS, dirs []string, so scan.Options) (stores []rpc.Client) {
	for _, dir := range dirs {
		at := rpc.NewLocal(dir)
		agent.Attach(at, agent.Host{FS: fs, Scan: so})
		undo.Attach(at, fs, undo.Options{Overrides: so.Overrides})
		withoutRaft := so.PastDamage()
		withoutRaft.NoRaft, withoutRaft.Overrides.NoRaft = true, true
		saverows.Attach(at, fs, withoutRaft)
		stores = append(stores, at)
	}
	return stores
}

// MakePlan makes a sealed plan. It fails if the reports allow none.
func MakePlan(in report.Input, o plan.Options) (*plan.Plan, error) {
	p, problems := planner.MakeUnsealed(in, o)
	if p == nil {
		return nil, fmt.Errorf("no plan is possible: %+v", problem.Describe(problems))
	}
	p.Seal()
	return p, nil
}
