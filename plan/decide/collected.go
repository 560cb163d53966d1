package decide

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
)

// This file checks whether GC has deleted versions that a rewind to T needs. A store shows that by
// traces in its files. dropped.go then names the rows.

func (rv *review) collectedQuestion(at mvcc.TS) *plan.Question {
	return plan.AskCollected.Pose(fmt.Sprintf("collected-%s", at), rv.StoreIDs(),
		"whether GC has deleted versions since "+at.String(), plan.TimeQuery{At: at})
}

// checkGC asks the stores what GC has deleted since T, unless the GC safe point is known to be at
// or below T. It adds the rows that are gone to the loss statement. It returns true if GC may have
// deleted versions that were visible at T.
func (rv *review) checkGC() (collected bool) {
	// cutOff: the stores may have stopped before GC reached them, so only their files can tell.
	at, cutOff := rv.opt.ToTS, rv.CutOff(rv.opt.ToTS)
	sp, _, known := rv.SafePoint()
	known = known && !rv.HasOldPD()
	// Without cutOff, a higher safe point is fatal, and an unknown one is a problem already.
	if !cutOff && (known || sp > at || !rv.rewinds() || !rv.HasActivity()) {
		// An earlier rewind may have left that doubt.
		return slices.ContainsFunc(rv.reports.Stores, func(s *plan.StoreReport) bool {
			return s.Earlier != nil && s.Earlier.Collected
		})
	}
	q := rv.collectedQuestion(at)
	schema := rv.askSchema(at, false)
	if !rv.isAnswered(q) {
		rv.notes.pose(q, cutOff)
		return false
	}
	g := rv.newGCCheck(rv.Answers(q.ID), schema)
	p := &problem.SafePointAboveT{T: at, SafePoint: sp, Data: g.addLosses()}
	p.Trace, p.Stores = g.worstTrace()
	switch {
	case !cutOff:
	case sp > at:
		rv.notes.addProblem(p)
	case p.Severity() == problem.Error:
		rv.notes.addProblem(&problem.UnknownSafePoint{})
	}
	if p.Trace == problem.GCNone {
		return false
	}
	// The entries that a replica has missed may have deleted its rows before T. GC leaves no sign
	// of that in the others.
	for _, keys := range rv.effects.fromLagging {
		rv.notes.lose(keys, plan.FatePossible, plan.LossGaps)
	}
	return true
}

// worstTrace returns the trace that says most, and the stores that have it.
func (g *gcCheck) worstTrace() (worst problem.GCTrace, stores []uint64) {
	rank := func(t problem.GCTrace) int {
		return plan.Btoi(t != problem.GCNone) + plan.Btoi(t.Seen()) +
			plan.Btoi(t == problem.GCDestroyed)
	}
	worst = problem.GCNone
	for _, store := range g.StoreIDs() {
		switch t := g.traces[store]; {
		case rank(t) > rank(worst):
			worst, stores = t, []uint64{store}
		case t == worst && t != problem.GCNone:
			stores = append(stores, store)
		}
	}
	return worst, stores
}
