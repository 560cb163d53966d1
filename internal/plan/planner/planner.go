// Package planner makes the plan of a repair from the reports. Package decide chooses the changes,
// package lossanalysis says what the repaired cluster lacks, and package audit checks the plan.
package planner

import (
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/audit"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/planner/decide"
	"github.com/tikv-repair/tikv-repair/internal/plan/planner/lossanalysis"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// MakeUnsealed returns the plan for the reports in, and its problems. The result is a pure function
// of in and opt, with the reports in any order. The plan contains the problems, too; apply refuses
// it if Plan.Blocking returns any of them. The plan is nil if the reports do not belong together.
//
// audit.Check tests each plan. If a replica violates an invariant, the planner reports the problem
// RefusedCopy and plans again without that replica. So a fault of the planner costs one replica of
// a region, not the entire plan.
//
// The plan has no hash, which takes seconds for a large plan. The caller must call Seal on a plan
// that it keeps.
func MakeUnsealed(in report.Input, opt plan.Options) (*plan.Plan, []problem.Problem) {
	in = in.Sorted()
	p, problems := makeAudited(in, opt)
	// With --to-ts consistent, the first plan only finds T. A second one rewinds to it.
	findsT := opt.Consistent && opt.ToTS == 0
	if findsT && p != nil && p.Final && p.Consistency.TS != 0 {
		p, problems = makeAudited(in, opt.At(p.Consistency))
	}
	// The planner decodes the answers of the stores when it needs them, and a failure sets Err. So
	// this test must come after planning.
	for _, a := range in.Answers {
		if a.Err != nil {
			return nil, []problem.Problem{
				&problem.ReportMismatch{Store: a.StoreID, Reason: a.Err.Error()}}
		}
	}
	return p, problems
}

// makeAudited makes drafts of the plan until one passes the audit. It starts again in three cases:
//   - The planner needs a packed region. Regions that look healthy stay in a compact form that the
//     planner cannot see, to save memory.
//   - The schema shows that gaps lie in dropped tables. dropped then has their keys.
//   - The audit objects to a replica. That replica is then "refused": no later draft may keep it.
//
// If the audit only finds losses that the draft does not name, makeAudited adds them to the plan.
func makeAudited(reports report.Input, opt plan.Options,
	dropped ...keyrange.Span) (*plan.Plan, []problem.Problem) {
	in, general := decide.PrepareInput(reports, opt, dropped)
	if in == nil {
		problem.Sort(general.Problems)
		return nil, general.Problems
	}
	refused := decide.Refusals{}
	for {
		// Notes are the problems, losses and questions of a plan. The general ones hold for every
		// draft. Each draft adds its own to a copy.
		draftNotes := general.Clone()
		result, changes := decide.Run(in, refused, draftNotes)
		if changes == nil {
			in = in.Unpack(result.ToUnpack()...)
			continue
		}

		// All is decided. The analysis only describes the result.
		analysis := lossanalysis.New(result, draftNotes)
		analysis.CheckTiDB()
		if isOutline(opt, draftNotes) {
			changes = changes.WithoutRegions() // the verdict needs their memory
		}
		verdict, droppedWithGaps := analysis.JudgeTransactions(), analysis.FindDropped()
		if toUnpack := result.ToUnpack(); len(toUnpack) > 0 {
			in = in.Unpack(toUnpack...)
			continue
		}
		if len(dropped) == 0 && len(droppedWithGaps) > 0 {
			return makeAudited(reports, opt, droppedWithGaps...)
		}
		analysis.CompleteProblems()
		if isOutline(opt, draftNotes) { // nobody applies it, so it needs no audit
			outline := result.Outline(changes.WithoutRegions(), draftNotes)
			outline.Consistency = verdict
			return outline, draftNotes.Problems
		}
		p := result.Plan(changes, draftNotes)
		analysis.Describe(p)

		// ruledOut also has the replicas that the options name.
		ruledOut, refusedBefore, lossesBefore := result.Refused, len(refused),
			len(draftNotes.Losses)
		for _, v := range audit.Check(in.Reports, p) {
			switch replica := (report.RegionStore{Region: v.Region, Store: v.Store}); {
			case v.Keys != nil:
				// The loss statement is too optimistic about these keys.
				draftNotes.Lose(*v.Keys, v.Fate, replicastate.LossUnexplained)
			case v.Lost != nil:
				// The plan loses log entries, and does not name them.
				addAuditedLoss(p, v, in, draftNotes)
			case ruledOut[replica] != "" || v.Region == 0:
				// The draft was already made without this replica, or the violation names no
				// region. Planning again cannot help: the planner has a bug. Block the plan.
				fault := &problem.PlanFault{Fault: problem.Fault{Store: v.Store, Region: v.Region,
					What: v.What}}
				p.Fault(fault)
				return p, append(draftNotes.Problems, fault)
			case refused[replica] == "":
				// Plan again without this replica.
				refused[replica] = v.What
				general.AddProblem(&problem.RefusedCopy{Store: v.Store, Region: v.Region,
					Reason: v.What})
			}
		}
		if len(refused) > refusedBefore {
			for replica := range refused {
				in = in.Unpack(replica.Region)
			}
			continue
		}
		// The audit has added losses, so the statement changes.
		if len(draftNotes.Losses) > lossesBefore && p.Losses != nil {
			p.Losses = in.Catalog().OfCluster(draftNotes.Losses)
		}
		return p, draftNotes.Problems
	}
}

// addAuditedLoss adds a loss to the plan that audit.Check found and the planner did not name.
func addAuditedLoss(p *plan.Plan, v audit.Violation, in *decide.Input, n *decide.Diagnostics) {
	certain := &problem.CertainLoss{Region: v.Region, Store: v.Store, First: v.Lost.First,
		Last: v.Lost.Last,
		Why:  v.Lost.Why}
	for i := range p.Regions {
		if r := &p.Regions[i]; r.ID == v.Region {
			r.Loss.Certainty, r.Loss.Entries = loss.Certain, append(r.Loss.Entries, *v.Lost)
			certain.Data = in.DataIn(r.Range.Start, r.Range.End)
			n.Lose(keyrange.Span{Start: r.Range.Start, End: r.Range.End}, plan.FatePossible,
				replicastate.LossEntries)
		}
	}
	n.AddProblem(certain)
	problem.Sort(n.Problems)
	p.Problems = problem.Describe(n.Problems)
}

// isOutline tells whether the plan will only be an outline, given the questions so far. See
// plan.Options.MayOutline.
func isOutline(opt plan.Options, n *decide.Diagnostics) bool {
	return opt.MayOutline && opt.Mend == nil && (opt.FindsT || len(n.Questions) > 0)
}
