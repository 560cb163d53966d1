package lossanalysis

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/plan/planner/decide"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb/catalog"
)

// This file finds the dropped tables whose keys no reader can reach any more. The planner then
// runs again without the gaps in these keys.

// findDroppedWithGaps returns the keys of the dropped tables in which a store has reported gaps. It
// returns nil while the stores have yet to send the schema.
func (la *Analysis) findDroppedWithGaps() []keyrange.Span {
	if la.ReportsGaps {
		la.askSafePointForGarbage()
	}
	return keyrange.Union(slices.Concat(la.findDropped(la.GapTables.Unreadable,
		la.ReachedSafePoint()),
		la.findDropped(la.GapTables.LackingValues, la.ExplainedByGCUntil())))
}

// findDroppedInLogs returns the keys of the dropped tables to which the raft logs write. GC does
// not wait for a replica to apply its log. So a rewind can apply a commit whose value GC has
// destroyed, although the store has reported no gap.
func (la *Analysis) findDroppedInLogs() []keyrange.Span {
	live := la.schemas[la.LastTS()].LiveTables()
	if !la.Rewinds() || len(live) == 0 {
		return nil
	}
	undefined := map[int64]bool{}
	for _, a := range la.Reports.Activity {
		for _, t := range a.Tables {
			if _, isLive := live[t.Table]; !isLive && t.Table != 0 {
				undefined[t.Table] = true
			}
		}
	}
	return la.findDropped(undefined, la.ReachedSafePoint())
}

// mayBeDropped tells whether TiDB's schema does not define a table. GC may then have destroyed its
// keys, and no reader misses them.
func (la *Analysis) mayBeDropped(table int64) bool {
	_, isDefined := la.Reports.Tables[table]
	return table != 0 && !isDefined && len(la.Reports.Tables) > 0
}

// findDropped returns the keys of those of some tables that were dropped before a safe point.
func (la *Analysis) findDropped(tables map[int64]bool,
	safePoint mvcc.TS) (dropped []keyrange.Span) {
	// If GC may have passed T, the schema may lack a table that existed then.
	if len(tables) == 0 || safePoint == 0 || la.LastTS() < la.CollectedUntil() {
		return nil
	}
	// A table can be created after the safe point, and RECOVER TABLE brings an old id back.
	old, last := la.askSchema(safePoint, decide.AnswerOptional), la.askSchema(la.LastTS(),
		decide.AnswerOptional)
	live, answered := la.askIDsInJobs()
	if old == nil || last == nil || old.Partial || last.Partial || !answered {
		return nil
	}
	live = append(live, last.DroppedAfter(safePoint)...)
	for _, t := range slices.Concat(old.Tables, last.Tables) {
		live = append(live, t.LiveIDs()...)
	}
	slices.Sort(live)
	for id := range tables {
		if _, isLive := slices.BinarySearch(live, id); !isLive && id <= old.NextGlobalID {
			dropped = append(dropped, keyrange.TableSpan(id))
		}
	}
	return keyrange.Union(dropped)
}

// askIDsInJobs returns the ids that the open DDL jobs mention. A job whose row is lost never runs.
func (la *Analysis) askIDsInJobs() (ids []int64, answered bool) {
	if len(la.Reports.Tables) == 0 {
		return nil, true
	}
	var spans []keyrange.Span
	for _, keys := range catalog.JobRanges() {
		spans = append(spans, keyrange.SpanOfUserKeys(keys[0], keys[1]))
	}
	parts, _, answered := askKept(la, report.AskSchema, spans, decide.AnswerOptional,
		"the open DDL jobs",
		func(rows report.KeptRows) report.SchemaQuery {
			return report.SchemaQuery{At: la.LastTS(), KeptRows: rows}
		})
	return report.JoinSchemas(parts).JobIDs, answered
}

// findRecoverable returns the ids of the dropped tables that GC has not reached. It asks for the
// schema only if replicas differ. Otherwise it takes the one that an earlier step has read, if any.
func (la *Analysis) findRecoverable() []int64 {
	schema := la.schemas[la.LastTS()]
	if len(la.Opt.Examination.Differences) > 0 {
		schema = la.askSchema(la.LastTS(), decide.AnswerOptional)
	}
	if stated, _, _ := la.StatedSafePoint(); len(schema.DroppedAfter(stated)) > 0 {
		la.askSafePointForGarbage()
	}
	return schema.DroppedAfter(la.ExplainedByGCUntil())
}
