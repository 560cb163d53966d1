package repair

import (
	"context"
	"errors"

	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows"
	"github.com/tikv-repair/tikv-repair/internal/repair/summarize"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// The `plan` command runs the same driver as `recover`, but cannot reach the stores. An
// offlineCluster answers the driver's calls instead, from the files that `collect` has written. A
// call without an answer becomes a question in the plan. The operator runs `collect --answer` on
// the stores, and then `plan` again.

// PlanReports makes a plan from files of reports and answers. The plan lists the questions that the
// stores have yet to answer. For a rewind, Overview.Loss is nil until all stores have answered.
// rows can only decline the deleted rows.
func PlanReports(ctx context.Context, in *report.Input, o plan.Options,
	rows deletedrows.Options) (*Overview, error) {
	offline := newOfflineCluster(in)
	summary, err := offline.runDriver(ctx, o, rows)
	if errors.Is(err, rpc.ErrUnanswered) {
		return planWithOutdatedReports(ctx, in, o, rows, offline.outdatedStores()), nil
	}
	return summary, err
}

// planWithOutdatedReports is for damaged stores whose lost records the driver has found in PD or on
// other stores. To use these records, the damaged stores must make new reports.
//
// It first tries a plan that gives up the replicas whose records are lost. If that plan can be
// applied, the new reports are optional. Otherwise the returned plan only asks for the new reports.
func planWithOutdatedReports(ctx context.Context, reports *report.Input, o plan.Options,
	rows deletedrows.Options, outdated []*reportedStore) *Overview {
	offline := newOfflineCluster(reports)
	offline.ignoresRecalls = true
	summary, err := offline.runDriver(rpc.WithSay(ctx, nil), o, rows)
	canBeApplied := err == nil && summary.Plan.Final && len(summary.Plan.Blocking()) == 0
	if !canBeApplied {
		return &Overview{Reports: reports, Plan: planForNewReports(outdated, o)}
	}
	// Ask only for the new reports. Answers to other questions would not hold for them.
	p := summary.Plan
	p.Optional = nil
	for _, r := range outdated {
		p.Optional = append(p.Optional, r.newReportQuestion(r.newRecall()))
	}
	p.LossSummary = summarize.New(p, summarize.Evidence{Names: reports.Tables})
	p.Seal()
	return summary
}

// runDriver runs the driver as a dry run. The driver tolerates missing answers, but needs a
// report of each store. So rpc.ErrUnanswered means that reports are outdated, and outdatedStores
// then tells whose.
func (f *offlineCluster) runDriver(ctx context.Context, o plan.Options,
	rows deletedrows.Options) (*Overview, error) {
	o.Unexamined = true // the examination needs the stores themselves
	d := newDriver(f.stores(), ClusterOptions{Command: "plan", Plan: o, PD: f.reports.PD,
		DryRun: true, Threads: 1, Say: rpc.SayOf(ctx), reports: f.reports, DeletedRows: rows})
	ctx = rpc.WithSay(ctx, nil) // no progress messages, because no store is being read
	if _, err := d.planAll(ctx, new(Options)); err != nil {
		return nil, err
	}
	d.plan.Recalls = f.recalls()
	f.addOpenQuestions(d.plan)
	return d.finishPlanFile(f.reports), nil
}

// finishPlanFile adds the results of the loss check and of the previews to the plan, and renews its
// hash. It returns the overview for the operator.
func (d *driver) finishPlanFile(reports *report.Input) *Overview {
	p := d.plan
	sum := &Overview{Plan: p, Reports: reports, Loss: d.result.Loss,
		DeletedRows: d.result.DeletedRows}
	for _, m := range d.members {
		addProblems(p, m.Result.Problems)
		if sum.Loss != nil && m.Preview != nil {
			sum.Stores = append(sum.Stores, m.Result)
			sum.Takes = max(sum.Takes, m.Preview.Takes()) // each store has a machine of its own
		}
	}
	if d.lossCheckFinished { // apply need not look at the rows again
		p.RowsCompared = true
	}
	p.Previewed = sum.Loss != nil
	if p.Previewed {
		addProblems(p, sum.Loss.Listed)
	}
	sum.checkSpace()
	d.summarizeLoss()
	p.Seal()
	return sum
}
