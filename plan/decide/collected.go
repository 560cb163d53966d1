package decide

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
)

// This file checks whether GC has deleted versions that a rewind to T needs. The GC safe point does
// not always tell. For example, the surviving stores lost contact with PD at 10:00, and PD later
// raised the safe point to 11:00. A rewind to 9:59 may still be safe. So the planner asks the
// stores whether their files have traces of a GC since T.

func (rv *review) gcTracesQuestion(at mvcc.TS) *plan.Question {
	return plan.AskCollected.Pose(fmt.Sprintf("collected-%s", at), rv.StoreIDs(),
		"whether GC has deleted versions since "+at.String(), plan.TimeQuery{At: at})
}

// checkGC tells whether GC may have deleted versions that were visible at T. It adds the rows
// concerned to the loss statement. While answers are missing, it returns false.
//
// Normally, the GC safe point decides, and package cluster has reported it if it is above T or
// unknown. checkGC asks the stores for traces of GC in two cases only:
//   - The safe point speaks against T, but the stores may have been cut off from the cluster before
//     GC got that far (CutOff). Then the traces decide, and checkGC reports the problem.
//   - The plan rewinds, and no reliable safe point is known. Then the traces only add losses.
func (rv *review) checkGC() (collected bool) {
	// at is T; 0 without a rewind.
	at, cutOff := rv.opt.ToTS, rv.CutOff(rv.opt.ToTS)
	safePoint, _, known := rv.SafePoint()
	// An old directory of PD may have missed later runs of GC.
	known = known && !rv.HasOldPD()
	// Ask nothing outside of the two cases. Reports without activity come from an older release.
	tracesAddLosses := !known && safePoint <= at && rv.rewinds() && rv.HasActivity()
	if !cutOff && !tracesAddLosses {
		// If the last repair has found that GC may have deleted rows, that still holds.
		return slices.ContainsFunc(rv.reports.Stores, func(s *plan.StoreReport) bool {
			return s.Earlier != nil && s.Earlier.Collected
		})
	}
	q := rv.gcTracesQuestion(at)
	// The schema at T tells which tables and indexes the affected keys belong to.
	schema := rv.askSchema(at, answerOptional)
	if !rv.isAnswered(q) {
		waitForAnswer := cutOff
		rv.notes.pose(q, waitForAnswer)
		return false
	}
	gc := rv.newGCCheck(rv.Answers(q.ID), schema)
	lostData := gc.addLosses() // names the affected tables, indexes or keys; "" if there are none
	p := &problem.SafePointAboveT{T: at, SafePoint: safePoint, Data: lostData}
	p.Trace, p.Stores = gc.worstTrace()
	switch {
	case !cutOff:
		// Package cluster has reported the problem.
	case safePoint > at:
		rv.notes.addProblem(p)
	case p.Severity() == problem.Error:
		// The safe point is unknown, and the traces are strong enough for an error.
		rv.notes.addProblem(&problem.UnknownSafePoint{})
	}
	if p.Trace == problem.GCNone {
		return false
	}
	// At the keys of fromLagging, the plan copies rows from a replica that lags. Such a row may
	// have been deleted before T, by a log entry that this replica has missed. GC may have removed
	// the deletion from all other replicas, so the row would come back unnoticed.
	for _, keys := range rv.effects.fromLagging {
		rv.notes.lose(keys, plan.FatePossible, plan.LossGaps)
	}
	return true
}

// worstTrace returns the strongest trace of GC, and the stores that have it. From weak to strong:
// no trace, GC cannot be ruled out, the files show possible work of GC (Seen), and destroyed
// ranges.
func (gc *gcCheck) worstTrace() (worst problem.GCTrace, stores []uint64) {
	rank := func(t problem.GCTrace) int {
		return plan.Btoi(t != problem.GCNone) + plan.Btoi(t.Seen()) +
			plan.Btoi(t == problem.GCDestroyed)
	}
	worst = problem.GCNone
	for _, store := range gc.StoreIDs() {
		switch t := gc.traces[store]; {
		case rank(t) > rank(worst):
			worst, stores = t, []uint64{store}
		case t == worst && t != problem.GCNone:
			stores = append(stores, store)
		}
	}
	return worst, stores
}
