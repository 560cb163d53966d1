package planner

import (
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// Make is MakeUnsealed with the hash.
func Make(in report.Input, opt plan.Options) (*plan.Plan, []problem.Problem) {
	p, problems := MakeUnsealed(in, opt)
	if p != nil {
		p.Seal()
	}
	return p, problems
}
