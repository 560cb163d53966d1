package decide

import (
	"fmt"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
)

func (pl *planner) collectedQuestion(at mvcc.TS) *plan.Question {
	return plan.AskCollected.Pose(fmt.Sprintf("collected-%s", at), pl.StoreIDs(),
		"whether GC has deleted versions since "+at.String(), plan.TimeQuery{At: at})
}

// safePoint asks the stores what GC has deleted, if they may have been cut off from it. It
// returns true if they may have deleted versions that were visible at T.
func (pl *planner) safePoint() (collected bool) {
	if !pl.CutOff(pl.opt.ToTS) {
		return false
	}
	q := pl.collectedQuestion(pl.opt.ToTS)
	if !pl.answeredBy(q) {
		pl.ask[q.ID] = q
		return false
	}
	p := &problem.SafePointAboveT{T: pl.opt.ToTS, Trace: problem.GCNone}
	p.SafePoint, _, _ = pl.SafePoint()
	for _, a := range pl.Answers(q.ID) {
		trace := plan.AskCollected.Value(a).Trace
		if trace != problem.GCNone && (p.Trace == problem.GCNone || p.Trace == trace) {
			p.Trace, p.Stores = trace, append(p.Stores, a.StoreID)
		}
	}
	if p.SafePoint > p.T {
		pl.problem(p)
	} else if p.Trace != problem.GCNone {
		pl.problem(&problem.UnknownSafePoint{})
	}
	return p.SafePoint > p.T && p.Trace != problem.GCNone
}
