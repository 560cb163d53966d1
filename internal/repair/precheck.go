package repair

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/clusterinfo"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Running describes a repair whose servers are not stopped yet.
type Running struct {
	// Reports is nil if the stores are not to be read. PD is empty if it cannot be asked.
	Reports Reports
	PD      pdstate.ClusterState
	// PDRegions are for DryRun, and may be nil. They were read before the stores.
	PDRegions []raftstate.Region
	Plan      plan.Options
	// LosesStores stands for Plan.FailedStores, whose ids may not be known yet.
	LosesStores bool
	// MayServe: the stop may cause an outage.
	MayServe bool
	Now      time.Time
}

// Outlook is the result of Precheck.
type Outlook struct {
	// Problems show while the servers run, and their stop cannot change them.
	Problems []problem.Record
	// T is that of the rewind. For --to-ts consistent it is an estimate, or 0.
	T mvcc.TS
	// DeletedCommits estimates the commits after T; nil if the stores have not counted them.
	DeletedCommits *report.DeletedCommits
	// DeletesNothing: all stores are known to have no commit after the operator's T.
	DeletesNothing bool
	// DryRun sets these two. Loss is that of the lost stores; nil without any. IsIncomplete: it
	// has not got as far as the preview, so more refusals can follow the stop.
	Loss         *loss.Summary
	IsIncomplete bool
}

// MakesStopNeedless tells whether a rewind is all that the repair would do, and deletes nothing.
// A full repair also searches for damage, which is worth a stop only if the cluster does not serve.
func (r Running) MakesStopNeedless(isQuick bool, o Outlook) bool {
	return o.DeletesNothing && !r.LosesStores && (isQuick || r.MayServe)
}

// Precheck finds out what a repair will do, as far as that shows while its servers run.
//
// The error is one that the repair would meet, too, such as a wrong master key. Precheck ignores
// all others, because running stores change while it reads them.
func Precheck(ctx context.Context, r Running) (Outlook, error) {
	o := r.Plan
	out := Outlook{T: o.ToTS}
	// GC may not have reached the survivors of a loss. Only their files can tell.
	if safePoint := max(r.PD.GCSafePoint, o.SafePoint); o.ToTS != 0 && safePoint > o.ToTS &&
		!r.LosesStores {
		out.Problems = problem.Describe([]problem.Problem{
			&problem.SafePointAboveT{T: o.ToTS, SafePoint: safePoint}})
		if !slices.Contains(o.Forced, out.Problems[0].Name) {
			return out, nil
		}
	}
	if r.Reports == nil {
		return out, nil
	}
	var in report.Input
	switch err := r.Reports.collect(&in, collect.Options{Quick: true}); {
	case errors.Is(err, errs.ErrUsage) || errors.Is(err, errs.ErrUnsupported):
		return out, err
	case err != nil && r.MayServe: // only the clock can tell, and a stop in vain costs an outage
		return out, cmp.Or(errs.Interrupted(ctx), RefuseFutureT(o.ToTS, r.Now, new(report.Input)))
	case err != nil:
		return out, errs.Interrupted(ctx)
	}
	if err := RefuseFutureT(o.ToTS, r.Now, &in); err != nil {
		return out, err
	}
	if r.PD.ClusterID != 0 && !r.PD.New {
		in.PD = []*report.PDReport{{ClusterID: r.PD.ClusterID, Stores: r.PD.Stores}}
	}
	out.Problems = append(out.Problems, r.findUnfitStores(ctx, &in)...)
	// An interrupted repair has rewound some stores already, and must be finished whatever is left.
	isUnfinished := slices.ContainsFunc(in.Stores,
		func(s *report.StoreReport) bool { return s.Fenced != "" })
	if (o.ToTS != 0 || o.Consistent) && !isUnfinished {
		r.foreseeRewind(&in, &out)
	}
	return out, errs.Interrupted(ctx)
}

// findUnfitStores returns the problems of the stores themselves.
func (r Running) findUnfitStores(ctx context.Context, in *report.Input) []problem.Record {
	sum, err := PlanReports(ctx, in, plan.Options{PlanID: "precheck", Running: true},
		deletedrows.Options{})
	if err != nil {
		return nil
	}
	certain := []problem.Problem{new(problem.Unsupported), new(problem.ClusterMix)}
	if !r.LosesStores && in.PD != nil && len(in.Stores) > 1 { // one store can be rewound alone
		certain = append(certain, new(problem.MissingReport))
	}
	found := selectProblems(sum.Plan.Problems, certain...)
	for _, s := range in.Stores {
		if raw := clusterinfo.RawProblem(s); raw != nil && r.Plan.ToTS != 0 {
			found = append(found, problem.Describe([]problem.Problem{raw})...)
		}
	}
	return found
}

func selectProblems(all []problem.Record, kinds ...problem.Problem) []problem.Record {
	return slices.DeleteFunc(all, func(p problem.Record) bool {
		return !slices.ContainsFunc(kinds,
			func(k problem.Problem) bool { return k.Name() == p.Name })
	})
}

// problemsAtT depend on the data at the operator's T, which no longer changes.
var problemsAtT = []problem.Problem{new(problem.JobAtT), new(problem.ReusedIDs),
	new(problem.IngestedAfterT), new(problem.PartialTransactions), new(problem.SafePointAboveT)}

// foreseeRewind plans the rewind from the reports, and lets the stores count its commits.
func (r Running) foreseeRewind(in *report.Input, out *Outlook) {
	o := plan.Options{PlanID: "precheck", Running: true, ToTS: r.Plan.ToTS,
		FindsT: r.Plan.Consistent, SafePoint: max(r.PD.GCSafePoint, r.Plan.SafePoint),
		TiFlashStores: pdstate.TiFlashIDs(r.PD.Stores)}
	if r.LosesStores {
		o.FailedStores = listUnreported(in, r.PD.Stores)
	}
	p, err := planWithAnswers(in, o, r.Reports.collect)
	if err != nil {
		p = new(plan.Plan) // the stores can count without a plan
	}
	if r.Plan.Consistent {
		if c := p.Consistency; c != nil {
			out.T, out.DeletedCommits = c.TS, c.DeletedCommits
		}
		return
	}
	if !r.LosesStores { // otherwise the repair may keep other replicas than this plan
		out.Problems = append(out.Problems, selectProblems(p.Problems, problemsAtT...)...)
	}
	out.DeletedCommits = r.countCommits(in, p)
	out.DeletesNothing = out.DeletedCommits != nil && out.DeletedCommits.Commits == 0 &&
		out.DeletedCommits.Newest <= o.ToTS &&
		!slices.ContainsFunc(in.Stores, func(s *report.StoreReport) bool { return s.RawData })
}

// listUnreported returns the TiKV stores of PD that have no report.
func listUnreported(in *report.Input, known []pdstate.Store) (ids []uint64) {
	for _, s := range known {
		isReported := func(r *report.StoreReport) bool { return r.StoreID == s.ID }
		if !s.TiFlash() && !slices.ContainsFunc(in.Stores, isReported) {
			ids = append(ids, s.ID)
		}
	}
	return ids
}

// countCommits estimates the commits after T, as the planner does for its own times. It returns nil
// unless all stores answer.
func (r Running) countCommits(in *report.Input, p *plan.Plan) *report.DeletedCommits {
	t, deleted := r.Plan.ToTS, new(report.DeletedCommits)
	var stores []uint64
	for _, s := range in.Stores {
		stores, deleted.Newest = append(stores, s.StoreID), max(deleted.Newest, s.NewestCommit)
	}
	q := report.AskNewer.Pose("before-stop", stores, "how many transactions committed after T",
		report.TimeQuery{At: t})
	known := len(in.Answers)
	err := r.Reports.collect(in, collect.Options{Questions: []report.Request{*q},
		PlanID: "precheck"})
	if err != nil || len(in.Answers) != known+len(stores) {
		return nil
	}
	var all txn.Sample
	for _, a := range in.Answers[known:] {
		newer := report.AskNewer.Value(a)
		if newer == nil || newer.Sample == nil {
			return nil
		}
		all.Join(newer.Sample)
	}
	for _, v := range p.Txns { // a committed transaction may have only locks so far
		if v.CommitTS > t {
			all.Add(v.Txn.StartTS)
		}
	}
	deleted.Commits, deleted.Estimated = all.Count(), all.Count() > 0
	return deleted
}
