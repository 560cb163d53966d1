package repair

import (
	"context"
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/pdstate"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/cluster"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/repair/report"
)

// Precheck returns problems of a repair that show while the servers run, and that their stop cannot
// change. reports is nil if the stores are not to be read. pd is empty if PD cannot be asked.
// losesStores stands for o.FailedStores, whose ids may not be known yet.
//
// The error is one that the repair would meet, too, such as a wrong master key. Precheck ignores
// all others, because running stores change while it reads them.
func Precheck(ctx context.Context, reports Reports, pd pdstate.Summary, o plan.Options,
	losesStores bool) ([]problem.JSON, error) {
	// GC may not have reached the survivors of a loss. Only their files can tell.
	if safePoint := max(pd.GCSafePoint, o.SafePoint); o.ToTS != 0 && safePoint > o.ToTS &&
		!losesStores {
		return problem.Describe([]problem.Problem{
			&problem.SafePointAboveT{T: o.ToTS, SafePoint: safePoint}}), nil
	}
	if reports == nil {
		return nil, nil
	}
	var in plan.Input
	err := reports.collect(&in, report.Options{Quick: true})
	if errors.Is(err, base.ErrUsage) || errors.Is(err, base.ErrUnsupported) {
		return nil, err
	}
	if err != nil {
		return nil, base.Interrupted(ctx)
	}
	in.PD = []*plan.PDReport{{ClusterID: pd.ClusterID, Stores: pd.Stores}}
	if pd.ClusterID == 0 || pd.New {
		in.PD = nil
	}
	sum, err := PlanReports(ctx, &in, plan.Options{PlanID: "precheck", Running: true})
	if err != nil {
		return nil, base.Interrupted(ctx)
	}
	certain := []string{new(problem.Unsupported).Name(), new(problem.ClusterMix).Name()}
	if !losesStores && in.PD != nil && len(in.Stores) > 1 { // one store can be rewound alone
		certain = append(certain, new(problem.MissingReport).Name())
	}
	found := slices.DeleteFunc(sum.Plan.Problems,
		func(p problem.JSON) bool { return !slices.Contains(certain, p.Name) })
	for _, s := range in.Stores {
		if raw := cluster.RawProblem(s); raw != nil && o.ToTS != 0 {
			found = append(found, problem.Describe([]problem.Problem{raw})...)
		}
	}
	return found, nil
}
