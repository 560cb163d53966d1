package repair

import (
	"cmp"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/summarize"
)

// At the end of a run, successful or not, the driver fills in the ClusterResult.

// finish completes d.result. state is the outcome of Run, and may be "". If the result has no state
// either, commit.Halted chooses "unfinished" or "refused", by whether writing has begun.
func (d *driver) finish(state string) {
	r := d.result
	r.State = cmp.Or(r.State, state, commit.Halted(d.hasBegun()))
	r.Seconds, r.Dirs = time.Since(d.began).Seconds(), d.dirs()
	if d.mode.planIsFixed && d.plan.PD == nil {
		r.Plan = withPDSummary(d.plan, d.options.PD)
	}
	for _, m := range d.members {
		r.dirsInPlanOrder = append(r.dirsInPlanOrder, m.Result.Dir)
		if d.belongsInResult(m, state) {
			m.Result.State = cmp.Or(m.Result.State, commit.Halted(m.Begun))
			r.Stores = append(r.Stores, m.Result)
		}
	}
	if r.Plan == nil {
		return
	}
	r.Unread = r.Plan.LeavesOldDataUnread()
	r.Losses, r.LossSummary = r.Plan.Loss(), summarize.Plan(r.Plan)
	for _, store := range r.Stores {
		accepted := summarize.ListAccepted(store, d.options.Plan.Forced)
		r.LossSummary = r.LossSummary.Accept(accepted...)
	}
	if r.Plan.ToTS != 0 && len(d.stores) == 1 {
		r.Totals = d.totals()
	}
}

// withPDSummary returns a copy of the plan, because the stored plan must keep its hash.
func withPDSummary(p *plan.Plan, pds []*report.PDReport) *plan.Plan {
	shown := *p
	shown.PD = plan.JoinPDSummaries(pds)
	return &shown
}

// belongsInResult tells whether the result lists a store. It leaves out most idle stores.
func (d *driver) belongsInResult(m *Participant, state string) bool {
	refusedWithProblems := state == commit.StateRefused && len(m.Result.Problems) > 0
	idle := d.plan.Store(m.Result.StoreID).Idle()
	writesOneStore := d.mode.onePart || d.mode.isMend
	return !idle || writesOneStore || refusedWithProblems
}

// totals returns the numbers of the rewind of a single store, with the problems of the plan, the
// store and the loss in one list. `reset` of one store prints these at the top level of its JSON.
func (d *driver) totals() *agent.Totals {
	r := d.result
	rewind := agent.Rewind{ToTS: r.Plan.ToTS, ToTime: r.Plan.ToTime,
		Unapplied: []agent.RegionLine{}}
	problems := slices.Clone(r.Plan.Problems)
	for _, m := range d.members { // at most one
		if m.Result.Rewind != nil {
			rewind = *m.Result.Rewind
		}
		rewind.RepairID, rewind.PlanID = m.Result.RepairID, m.Result.RepairID
		rewind.UndoDir = m.Result.UndoDir
		problems = append(problems, m.Result.Problems...)
	}
	if r.Loss != nil {
		problems = append(problems, r.Loss.Listed...)
	}
	rewind.Problems = withoutDuplicates(problems) // a store reports some problems twice
	rewind.State, rewind.Seconds = r.State, r.Seconds
	return (*agent.Totals)(&rewind)
}

func withoutDuplicates(problems []problem.Record) []problem.Record {
	unique := []problem.Record{}
	for _, p := range problems {
		if !slices.ContainsFunc(unique, p.Same) {
			unique = append(unique, p)
		}
	}
	return unique
}
