package lossanalysis

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/planner/decide"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// This file checks whether GC has deleted versions that a rewind to T needs. Normally, the GC safe
// point decides, and package clusterinfo reports it if it is above T or unknown.
//
// But the safe point does not always tell. For example, the surviving stores lost contact with PD
// at 10:00, and PD later raised the safe point to 11:00. A rewind to 9:59 may still be safe. So the
// planner asks the stores whether their files have traces of a GC since T.

// checkGC adds to the loss statement the rows that were visible at T, and that GC may have
// deleted. It returns true if there may be such rows.
//
// false is no proof of safety: the stores may have yet to answer. The plan then has the question.
func (la *Analysis) checkGC() (mayHaveDeleted bool) {
	// If a rewind has no safe point that is up to date, ask for the one in mysql.tidb. Package
	// clusterinfo reads the answer in the next run of the planner.
	if la.needsSavedSafePoint() {
		la.askVariablesTable(decide.AnswerNeeded)
	}
	tracesDecide := la.CutOff(la.Opt.ToTS)
	switch {
	case tracesDecide:
		// The safe point is above T or unknown, but GC may never have passed T on these stores.
		// The plan waits for the traces. The severity of the problem depends on them, so the
		// problem is reported here.
		found := la.noteTracedLosses(decide.AnswerNeeded)
		if found == nil {
			return false
		}
		la.addSafePointProblem(found)
		return found.trace != problem.GCNone
	case la.rewindsWithUnsureSafePoint():
		// Package clusterinfo has reported the problem. The traces only add losses.
		found := la.noteTracedLosses(decide.AnswerOptional)
		return found != nil && found.trace != problem.GCNone
	case la.filesRefuteSavedSafePoint():
		la.notes.AddProblem(&problem.UnknownSafePoint{})
		return true
	default:
		// If the last repair has found that GC may have deleted rows (Collected), that still holds.
		return slices.ContainsFunc(la.Reports.Stores, func(s *report.StoreReport) bool {
			return s.Earlier != nil && s.Earlier.Collected
		})
	}
}

func (la *Analysis) needsSavedSafePoint() bool {
	_, _, known := la.StatedSafePoint()
	return la.Rewinds() && (!known || la.HasOldPD())
}

// askSafePointForGarbage asks for the safe point in mysql.tidb, to tell which dropped tables are
// garbage. PD does not suffice for that: TiDB destroys them before it tells PD the new safe point.
func (la *Analysis) askSafePointForGarbage() {
	if !la.needsSavedSafePoint() {
		la.askVariablesTable(decide.AnswerOptional)
	}
}

// askVariablesTable asks for the safe point in mysql.tidb. The answer to an optional question is
// only a lower bound.
func (la *Analysis) askVariablesTable(needed bool) {
	for id, t := range la.Reports.Tables {
		if t.DB != "mysql" || t.Name != tidb.VariablesTable {
			continue
		}
		spans := []keyrange.Span{keyrange.RowSpan(id)}
		kept, current := la.KeptRows(spans)
		current = current && needed
		ranges := la.RangesOf(spans[0].Start, spans[0].End)
		for i := range ranges {
			current = current && la.ProvenCompleteUntil(&ranges[i]) == mvcc.MaxTS
		}
		askKept(la, report.AskSafePoint, spans, needed, "the GC safe point in mysql.tidb",
			func(rows report.KeptRows) report.SafePointQuery {
				return report.SafePointQuery{At: la.Opt.ToTS, KeptRows: rows,
					Current: current && len(kept) == 1}
			})
	}
}

// filesRefuteSavedSafePoint tells whether GC has destroyed rows of T, although mysql.tidb is the
// only source of the safe point, and permits the rewind. Another client than TiDB may drive GC. The
// function adds these rows to the loss statement.
func (la *Analysis) filesRefuteSavedSafePoint() bool {
	_, _, stated := la.StatedSafePoint()
	safePoint, _, _ := la.SafePoint()
	if stated || !la.Rewinds() || safePoint > la.Opt.ToTS {
		return false
	}
	found := la.noteTracedLosses(decide.AnswerOptional)
	return found != nil && found.lostData != ""
}

// rewindsWithUnsureSafePoint tells whether the safe point permits the rewind, but is only a lower
// bound: GC may have gone further.
func (la *Analysis) rewindsWithUnsureSafePoint() bool {
	safePoint, _, exact := la.SafePoint()
	// An old directory of PD may have missed later runs of GC.
	onlyLowerBound := !exact || la.HasOldPD()
	return onlyLowerBound && safePoint <= la.Opt.ToTS && la.Rewinds()
}

// gcFinding sums up the search of all stores for traces of GC.
type gcFinding struct {
	trace    problem.GCTrace // the strongest one
	stores   []uint64        // the stores with that trace
	lostData string          // names the affected tables, indexes or keys; "" if there are none
}

// noteTracedLosses asks the stores for traces of GC, and adds the losses that follow from them. It
// returns nil if the stores have yet to answer.
func (la *Analysis) noteTracedLosses(needed bool) *gcFinding {
	question := la.gcTracesQuestion(la.Opt.ToTS)
	// The schema at T tells which tables and indexes the affected keys belong to.
	schema := la.askSchema(la.Opt.ToTS, decide.AnswerOptional)
	if !la.Ask(la.notes, question, needed) {
		return nil
	}
	gc := la.newGCCheck(la.Answers(question.ID), schema)
	lostData := gc.addLosses()
	trace, stores := gc.worstTrace()
	if trace != problem.GCNone {
		la.doubtRowsFromLagging()
	}
	return &gcFinding{trace: trace, stores: stores, lostData: lostData}
}

func (la *Analysis) gcTracesQuestion(at mvcc.TS) *report.Request {
	return report.AskCollected.Pose(fmt.Sprintf("collected-%s", at), la.StoreIDs(),
		"whether GC has deleted versions since "+at.String(), report.TimeQuery{At: at})
}

// doubtRowsFromLagging adds a possible loss where the plan copies rows from a replica that lags.
// Such a row may have been deleted before T, by a log entry that this replica has missed. GC may
// have removed the deletion from all other replicas, so the row would come back unnoticed.
func (la *Analysis) doubtRowsFromLagging() {
	for _, keys := range la.FromLagging {
		la.notes.Lose(keys, plan.FatePossible, replicastate.LossGaps)
	}
}

// addSafePointProblem reports a safe point that is above T or unknown. An unknown one is a problem
// only if the files show a trace of GC, or rows may be missing. SafePointAboveT has the severity
// Error in just these cases, so its Severity serves as the test.
func (la *Analysis) addSafePointProblem(found *gcFinding) {
	safePoint, _, _ := la.SafePoint()
	aboveT := &problem.SafePointAboveT{T: la.Opt.ToTS, SafePoint: safePoint,
		Data: found.lostData, Trace: found.trace, Stores: found.stores}
	if safePoint > la.Opt.ToTS {
		la.notes.AddProblem(aboveT)
	} else if aboveT.Severity() == problem.Error {
		la.notes.AddProblem(&problem.UnknownSafePoint{})
	}
}

// worstTrace returns the strongest trace of GC, and the stores that have it.
func (gc *gcCheck) worstTrace() (worst problem.GCTrace, stores []uint64) {
	worst = problem.GCNone
	for _, store := range gc.StoreIDs() {
		switch trace := gc.traces[store]; {
		case traceStrength(trace) > traceStrength(worst):
			worst, stores = trace, []uint64{store}
		case trace == worst && trace != problem.GCNone:
			stores = append(stores, store)
		}
	}
	return worst, stores
}

func traceStrength(trace problem.GCTrace) int {
	switch {
	case trace == problem.GCDestroyed: // entire key ranges are deleted
		return 3
	case trace.Seen(): // the files show possible work of GC
		return 2
	case trace != problem.GCNone: // GC cannot be ruled out
		return 1
	}
	return 0
}
