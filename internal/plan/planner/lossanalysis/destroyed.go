package lossanalysis

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/planner/decide"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// GC destroys the key range of a dropped table: it deletes entire SSTs, and writes RocksDB
// tombstones for the rest. Before a rewind to T, each store searches its files for such ranges.
// This file takes the answers, and assigns the ranges to the objects of the schema at T: the rows
// of a table, or an index. dropped.go then decides which of them are losses.
//
// Each store also has one trace, which sums up the signs of GC since T:
//   - GCNone: the store has searched its files, and found no sign.
//   - GCUnsearched, GCRestarted: there is no sign, but the search was incomplete.
//   - All others: there is a sign, and Seen is true. GCDestroyed means a destroyed range.

// destroyedPart is the part of a destroyed range in one object, or outside of all of them.
type destroyedPart struct {
	replicastate.Destroyed
	object *object // nil: outside
	// doubtful: no table of the schema at T has these keys, but that schema may be incomplete.
	doubtful bool
	// empty: it is certain that no row of T is left here. markEmpty sets it.
	empty bool
}

// newGCCheck takes the traces of GC and the destroyed ranges from the answers of the stores. schema
// is the schema at T, and may be nil.
func (la *Analysis) newGCCheck(answers []*report.Answer, schema *report.Schema) *gcCheck {
	gc := &gcCheck{Analysis: la, schema: schema, objects: objectsOf(schema),
		traces: map[uint64]problem.GCTrace{}, gcMayHaveRun: map[uint64]bool{},
		mayHaveKeys: map[int64]bool{}}
	// The traces of all stores come first: they tell whether the schema can be trusted.
	for _, a := range answers {
		gc.addTrace(a.StoreID, report.AskCollected.Value(a))
	}
	for _, a := range answers {
		gc.addDestroyed(a.StoreID, report.AskCollected.Value(a).Destroyed)
	}
	return gc
}

// addTrace notes the trace that a store has reported. gcMayHaveRun and schemaInDoubt follow from
// these traces alone. They warn of deletions beyond the ranges that the stores can name.
func (gc *gcCheck) addTrace(store uint64, answer *replicastate.Collected) {
	trace := answer.Trace
	// Only --to-ts consistent relies on how long GC waits, unless GC is known to have passed T.
	safePoint, _, _ := gc.SafePoint()
	isHarmless := gc.Opt.Consistent && safePoint <= gc.Opt.ToTS
	if answer.EarlyCompaction && !isHarmless && trace != problem.GCRepaired {
		trace = problem.GCCompaction
	}
	gc.traces[store] = trace
	// Without a search, the lack of a trace proves nothing.
	if trace == problem.GCNone && !answer.Searched {
		gc.traces[store] = problem.GCUnsearched
	}
	gc.gcMayHaveRun[store] = gc.traces[store] != problem.GCNone
	gc.schemaInDoubt = gc.schemaInDoubt || trace.Seen()
}

// addDestroyed adds the ranges that a store may have destroyed after T.
func (gc *gcCheck) addDestroyed(store uint64, ranges []replicastate.Destroyed) {
	var parts []destroyedPart
	for _, d := range ranges {
		if !gc.wasDestroyedBeforeT(d) {
			parts = append(parts, gc.keptParts(store, d)...)
		}
	}
	gc.destroyed = append(gc.destroyed, parts...)
	// A destroyed part is a trace, too, if the store has shown no other.
	isSure := func(part destroyedPart) bool { return !part.doubtful }
	if slices.ContainsFunc(parts, isSure) && !gc.traces[store].Seen() {
		gc.traces[store] = problem.GCDestroyed
	}
}

// wasDestroyedBeforeT tells whether the range was certainly gone at T.
//
// d.Early says that the store had no record newer than T when it destroyed the range. That proves
// nothing on a store that lags: with T at 10:00, it may get its last write at 9:58, and destroy the
// range at 10:20. But without lost stores, no kept replica lags.
func (gc *gcCheck) wasDestroyedBeforeT(d replicastate.Destroyed) bool {
	return d.Early && len(gc.Opt.FailedStores) == 0
}

// keptParts returns the parts of a destroyed range in the replicas that the store keeps.
func (gc *gcCheck) keptParts(store uint64, d replicastate.Destroyed) (parts []destroyedPart) {
	isDeleted := func(x decide.AssignedRange) bool {
		return x.HasReplica() && gc.Deleted[x.Survivors.PeerOn(store)]
	}
	if slices.ContainsFunc(gc.RangesOf(d.Start, d.End), isDeleted) {
		d.Rows = 0 // they may all be in that replica, and another store may still have them
	}
	for _, kept := range gc.keptOn(store, d.Span) {
		d.Span = kept
		parts = append(parts, gc.cutByObject(d)...)
		d.Rows = 0 // the number is for the entire range, so only the first part carries it
	}
	return parts
}

// keptOn returns the parts of a span that a store still has after the plan.
func (gc *gcCheck) keptOn(store uint64, s keyrange.Span) (parts []keyrange.Span) {
	for _, x := range gc.RangesOf(s.Start, s.End) {
		part, ok := s.Cut(x.Start, x.End)
		if !ok || !x.HasReplica() {
			continue
		}
		p := x.Survivors.PeerOn(store)
		replicaStays := p != nil && !gc.Deleted[p]
		if x.Replica.StoreID == store || replicaStays {
			parts = append(parts, part)
		}
	}
	return keyrange.Union(parts)
}

// cutByObject cuts a destroyed range at the borders of the objects.
//
// It normally omits the keys of tables that the schema at T lacks. These were dropped before T or
// created after it, so they had no rows at T.
func (gc *gcCheck) cutByObject(d replicastate.Destroyed) (parts []destroyedPart) {
	add := func(s keyrange.Span, part destroyedPart) {
		part.Destroyed = d
		part.Span = s
		if len(parts) > 0 {
			part.Rows = 0 // as in keptParts
		}
		parts = append(parts, part)
	}
	withoutTable := []keyrange.Span{d.Span}
	objects := keyrange.Overlapping(gc.objects, d.Span)
	for i := range objects {
		o := &objects[i]
		s, _ := d.Cut(o.Start, o.End)
		add(s, destroyedPart{object: o})
		withoutTable = keyrange.Outside(withoutTable, []keyrange.Span{keyrange.TableSpan(o.id)})
	}
	for _, s := range withoutTable {
		switch {
		case !gc.schemaCovers(s):
			add(s, destroyedPart{doubtful: gc.schema != nil && keyrange.TableOf(s.Start) != 0})
		case gc.mayBeTableLostFromSchema(s):
			add(s, destroyedPart{doubtful: true})
		}
	}
	return parts
}

// mayBeTableLostFromSchema tells whether s may be a table that existed at T, although the schema at
// T lacks it. For that, s must lie in a single table, and GC may have changed the schema.
func (gc *gcCheck) mayBeTableLostFromSchema(s keyrange.Span) bool {
	return gc.schemaInDoubt && keyrange.TableOf(s.Start) == keyrange.TableOf(s.End)
}

// schemaCovers tells whether the schema can say if a span had rows at T. The schema must be fully
// known, and both ends of the span must be keys of tables.
func (gc *gcCheck) schemaCovers(s keyrange.Span) bool {
	return gc.schema != nil && !gc.schema.Partial &&
		keyrange.TableOf(s.Start) != 0 && keyrange.TableOf(s.End) != 0
}

// hidesRowsOfT tells whether tombstones certainly hide rows that were visible at T. Early
// tombstones may be from before or after T, so they prove no loss.
func (part destroyedPart) hidesRowsOfT() bool { return part.Rows > 0 && !part.Early }

// lostSSTsOfT tells whether SSTs with rows from before T were deleted.
//
// A store names the SSTs that its MANIFEST has deleted since the last flush or ingest before T.
// That includes a compaction with an empty output, which may have removed a dropped table. But SSTs
// above the last level may have had only deleted records (MaybeCompacted). So they count only for a
// dropped object.
func (part destroyedPart) lostSSTsOfT() bool {
	dropped := part.object != nil && part.object.dropped
	return part.OldSSTs && (!part.MaybeCompacted || dropped)
}
