package clusterinfo

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// GC may have deleted the versions that a rewind to a T below the GC safe point needs. The
// operator, the stores and PD can each state a safe point. This file combines their statements.

// SafePoint is StatedSafePoint, together with the one that TiDB has saved in mysql.tidb, if the
// planner has asked for that.
func (f *Info) SafePoint() (sp mvcc.TS, source string, known bool) {
	sp, source, known = f.StatedSafePoint()
	if saved := f.savedSafePoint; saved.TS > sp || saved.Sure && !known {
		return max(sp, saved.TS), "from the table mysql.tidb", known || saved.Sure
	}
	return sp, source, known
}

// findSavedSafePoint sets f.savedSafePoint to the highest one in the answers.
func (f *Info) findSavedSafePoint() {
	for _, saved := range report.AskSafePoint.Values(f.input.Answers) {
		f.savedSafePoint = report.SavedSafePoint{TS: max(f.savedSafePoint.TS, saved.TS),
			Sure: f.savedSafePoint.Sure || saved.Sure}
	}
}

// StatedSafePoint returns the highest safe point that the operator, the stores or PD state, and who
// states it. If known is false, sp is only a lower bound: GC may have gone further. known is true
// if the operator or a store states a safe point, or if PD is sure that it has lost no later one.
// If GC never ran, sp is 0, and known is true.
func (f *Info) StatedSafePoint() (sp mvcc.TS, source string, known bool) {
	note := func(ts mvcc.TS, sure bool, from string) {
		firstSure := source == "" && sure
		if firstSure || ts > sp {
			source = from
		}
		sp, known = max(sp, ts), known || sure
	}
	note(f.options.SafePoint, f.operatorStatesSafePoint(), "stated with --safe-point")
	for _, s := range f.input.Stores {
		note(s.SafePoint, s.SafePoint != 0, "stated with --safe-point of collect")
	}
	for _, p := range f.input.PD {
		isLatest := p.SafePoint != 0 && !p.SafePointUnsure
		note(p.SafePoint, p.GCNeverRan || isLatest, p.SafePointSource)
	}
	return sp, source, known
}

func (f *Info) operatorStatesSafePoint() bool {
	return f.options.SafePoint != 0 || f.options.GCNeverRan
}

// LowestSafePoint returns the lowest GC safe point that the operator, the stores or PD state. No
// reader needs the data of an earlier time. exact is true if the safe point is known, and all
// sources agree on it.
func (f *Info) LowestSafePoint() (sp mvcc.TS, exact bool) {
	highest, _, known := f.StatedSafePoint()
	sp = highest
	if f.operatorStatesSafePoint() {
		sp = min(sp, f.options.SafePoint)
	}
	for _, s := range f.input.Stores {
		if s.SafePoint != 0 {
			sp = min(sp, s.SafePoint)
		}
	}
	for _, p := range f.input.PD {
		if p.SafePoint != 0 || p.GCNeverRan {
			// LocksResolved is the lowest safe point that PD is sure of. It is 0 in a cluster with
			// keyspaces, because a keyspace can have its own GC that never ran.
			sp = min(sp, p.LocksResolved)
		}
	}
	return sp, known && sp == highest
}

// ReachedSafePoint returns a time that GC has certainly reached; 0 if there is none. TiDB refuses
// each read, and each FLASHBACK TABLE, below the safe point in mysql.tidb.
func (f *Info) ReachedSafePoint() mvcc.TS {
	stated, _ := f.LowestSafePoint()
	return max(stated, f.savedSafePoint.TS)
}

// HasSavedSafePoint tells whether an answer has the safe point of mysql.tidb.
func (f *Info) HasSavedSafePoint() bool { return f.savedSafePoint.TS != 0 }

// MayBeCollected tells whether the GC safe point may be above a time: it is above, it is not known,
// or only an old directory of PD states it.
func (f *Info) MayBeCollected(t mvcc.TS) bool {
	sp, _, known := f.SafePoint()
	return sp > t || !known || f.HasOldPD()
}

// HasOldPD tells whether the safe point may be out of date. That is so if a store has commits after
// the last timestamp of a PD directory, and the options state no safe point.
func (f *Info) HasOldPD() bool {
	return !f.operatorStatesSafePoint() &&
		slices.ContainsFunc(f.input.PD, func(p *report.PDReport) bool {
			return slices.ContainsFunc(f.input.Stores, p.IsBehind)
		})
}

// CutOff tells whether the planner searches the files of the stores for traces of GC, instead of
// refusing a rewind to t because of the safe point.
//
// The name comes from the typical case: the stores were cut off from their cluster at 10:00, and PD
// has later raised the safe point to 11:00. GC may never have run on them with that safe point.
func (f *Info) CutOff(t mvcc.TS) bool {
	if t == 0 {
		return false
	}
	plannerChoosesT, storesAreLost := f.options.Consistent, len(f.options.FailedStores) > 0
	sp, _, known := f.SafePoint()
	if sp > t {
		return plannerChoosesT || storesAreLost
	}
	return plannerChoosesT && !known
}
