package lossanalysis

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/lossranges"
	"github.com/tikv-repair/tikv-repair/internal/plan/planner/decide"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// A rewind cannot bring back rows that GC has deleted. For example, T is 10:00, a table is dropped
// at 10:05, and GC destroys its key range at 10:20. After the rewind, the table exists again, but
// is empty. This file names such losses. TiDB "drops" a table, and GC later "destroys" its keys.
//
// A table without rows may really have been empty at T, so a loss needs evidence:
//   - The table and its indexes contradict each other.
//   - The files of a store show that the key range was destroyed (destroyed.go).
//   - The table was dropped after T (droppedobjects.go), and GC may have run on its store.

// gcCheck finds the rows that were visible at T, and that GC has deleted since.
type gcCheck struct {
	*Analysis
	schema *report.Schema // at T; nil if it is not known
	// objects are those of the schema, sorted by key. An object is the rows of one table or
	// partition, or one index of them.
	objects []object

	// traces has the strongest sign of GC in the files of each store.
	traces        map[uint64]problem.GCTrace
	schemaInDoubt bool // a trace shows that GC may have changed the schema, too
	// gcMayHaveRun is true for a store that shows a trace of GC since T, or was not searched for
	// one. Its files need not show which keys GC has deleted, so destroyed can be incomplete.
	gcMayHaveRun map[uint64]bool
	// destroyed are the keys that GC has deleted as ranges since T, on the replicas that stay.
	destroyed []destroyedPart

	// mayHaveKeys has the tables and partitions that may still have a row or an index entry at T.
	mayHaveKeys map[int64]bool
	// lostNames has a name for each loss so far.
	lostNames []string
}

// addLosses adds the rows that GC has deleted, or may have deleted, to the loss statement. It
// returns a short list of the affected tables, indexes or keys for a message; "" if there are none.
func (gc *gcCheck) addLosses() string {
	mayHaveRun := slices.Contains(slices.Collect(maps.Values(gc.gcMayHaveRun)), true)
	if len(gc.destroyed) == 0 && !mayHaveRun {
		return ""
	}
	gc.markDropped()
	gc.markEmpty()
	gc.addIndexContradictions()
	for _, part := range gc.destroyed {
		gc.addLoss(part.Span, part.object, gc.fateOf(part))
	}
	gc.addEmptiedTables()
	return shortListOf(gc.lostNames)
}

func shortListOf(names []string) string {
	const most = 5
	list := slices.Compact(slices.Sorted(slices.Values(names)))
	if len(list) > most {
		list = append(list[:most], humanize.Plural(len(list)-most, "other", "others"))
	}
	return strings.Join(list, ", ")
}

// markEmpty asks the stores which destroyed parts and which objects still have keys at T. It marks
// nothing while answers are missing.
func (gc *gcCheck) markEmpty() {
	var spans []keyrange.Span
	for _, part := range gc.destroyed {
		spans = append(spans, part.Span)
	}
	for _, o := range gc.objects {
		spans = append(spans, o.Span)
	}
	firstRows := gc.askFirstRows(spans)
	if firstRows == nil {
		return
	}
	ofParts, ofObjects := firstRows[:len(gc.destroyed)], firstRows[len(gc.destroyed):]
	for i, row := range ofParts {
		gc.destroyed[i].empty = !row.Found() && !row.Unsure
	}
	for i, row := range ofObjects {
		o := &gc.objects[i]
		o.filled, o.empty = row.Found(), !row.Found() && !row.Unsure
		if !o.empty {
			gc.mayHaveKeys[o.id] = true
		}
	}
}

// askFirstRows returns the first row of each span at T; nil if the stores have yet to answer.
// A result is Unsure if the span may have other rows, also if a part of it has no known replica.
func (gc *gcCheck) askFirstRows(spans []keyrange.Span) []replicastate.Edges {
	found := gc.AskEdges(gc.notes, replicastate.Seek{At: gc.Opt.ToTS, OnlyFirst: true}, spans, nil,
		"whether tables and indexes have rows at "+gc.Opt.ToTS.String(), decide.AnswerOptional)
	for i := range found {
		found[i].Unsure = found[i].Unsure || slices.ContainsFunc(
			gc.RangesOf(spans[i].Start, spans[i].End), func(x decide.AssignedRange) bool {
				return !x.HasReplica()
			})
	}
	return found
}

// addIndexContradictions adds a loss if a table and its indexes contradict each other at T. Either
// the table has rows and an index is empty, or an index has entries and the table is empty.
func (gc *gcCheck) addIndexContradictions() {
	hasRows, hasEntries, rowsDropped := map[int64]bool{}, map[int64]bool{}, map[int64]bool{}
	for _, o := range gc.objects {
		if o.isRows() && o.dropped {
			rowsDropped[o.id] = true
		}
		if o.filled && o.isRows() {
			hasRows[o.id], hasRows[o.table.ID] = true, true // the second is for global indexes
		} else if o.filled {
			hasEntries[o.id] = true
		}
	}
	for i := range gc.objects {
		o := &gc.objects[i]
		lacksRows := o.empty && o.isRows() && hasEntries[o.id]
		lacksEntries := o.empty && !o.isRows() && hasRows[o.id]
		switch {
		case lacksRows, lacksEntries && !o.index.Sparse:
			// Each index entry needs a row. Each row needs an entry, unless the index is sparse.
			gc.addLoss(o.Span, o, plan.MissingWrites{Fate: plan.FateLost})
		case lacksEntries && o.dropped && !rowsDropped[o.id]:
			// A sparse index may have been empty at T. But it was dropped, so GC may have emptied
			// it.
			gc.addLoss(o.Span, o, plan.MissingWrites{Fate: plan.FatePossible})
		}
	}
}

// fateOf tells whether a destroyed part is a certain loss, or only a possible one.
func (gc *gcCheck) fateOf(part destroyedPart) plan.MissingWrites {
	switch {
	case part.doubtful, gc.joinsIn(part.Span):
		// The keys may have had no table at T, or other replicas may bring the rows.
		return plan.MissingWrites{Fate: plan.FatePossible}
	case part.hidesRowsOfT():
		return plan.MissingWrites{Fate: plan.FateLost, Rows: part.Rows}
	case part.empty && part.lostSSTsOfT():
		return plan.MissingWrites{Fate: plan.FateLost}
	}
	return plan.MissingWrites{Fate: plan.FatePossible}
}

// joinsIn tells whether a kept replica in a span takes rows from others.
func (gc *gcCheck) joinsIn(s keyrange.Span) bool {
	return slices.ContainsFunc(gc.RangesOf(s.Start, s.End),
		func(x decide.AssignedRange) bool { return x.HasReplica() && gc.Joins[x.Survivors] })
}

// addEmptiedTables adds a possible loss for each dropped table of which a store has no row at T, if
// GC may have run on that store. Each store deletes its share of a dropped table by itself, so the
// rows of other stores prove nothing.
func (gc *gcCheck) addEmptiedTables() {
	spans, owners := gc.droppedRowsExposedToGC()
	firstRows := gc.askFirstRows(spans)
	hasRows := map[objectOnStore]bool{}
	for i, row := range firstRows {
		if row.Found() {
			hasRows[owners[i]] = true
		}
	}
	for i := range firstRows {
		if !hasRows[owners[i]] {
			gc.addLoss(spans[i], owners[i].object, plan.MissingWrites{Fate: plan.FatePossible})
		}
	}
}

type objectOnStore struct {
	object *object
	store  uint64
}

// droppedRowsExposedToGC returns the spans of dropped tables whose kept replica is on a store where
// GC may have run. spans[i] belongs to owners[i].
func (gc *gcCheck) droppedRowsExposedToGC() (spans []keyrange.Span, owners []objectOnStore) {
	for i := range gc.objects {
		o := &gc.objects[i]
		if !o.dropped || !o.isRows() {
			continue
		}
		for _, x := range gc.RangesOf(o.Start, o.End) {
			span, overlaps := o.Cut(x.Start, x.End)
			if overlaps && x.HasReplica() && gc.gcMayHaveRun[x.Replica.StoreID] {
				spans = append(spans, span)
				owners = append(owners, objectOnStore{o, x.Replica.StoreID})
			}
		}
	}
	return spans, owners
}

// addLoss adds keys to the loss statement. o is the object that has these keys; nil if the schema
// at T has none.
func (gc *gcCheck) addLoss(keys keyrange.Span, o *object, missing plan.MissingWrites) {
	missing.Cause, missing.Until = replicastate.LossCollected, gc.Opt.ToTS
	table := gc.tableNameOf(keys, o)
	extent, indexSuffix := gc.extentOfLoss(keys, o)
	// Without a schema, a destroyed range can cover several tables. Not each of them has lost rows.
	isShared := o == nil && missing.Fate == plan.FateLost && extent.ManyTables()
	gc.notes.Losses = append(gc.notes.Losses,
		lossranges.Finding{Span: extent, MissingWrites: missing, Naming: table, Shared: isShared})
	gc.lostNames = append(gc.lostNames,
		cmp.Or(table.Name, lossranges.Keys(gc.Layout, keys))+indexSuffix)
}

func (gc *gcCheck) tableNameOf(keys keyrange.Span, o *object) loss.Naming {
	if o != nil {
		return o.tableName()
	}
	if id := keyrange.TableOf(keys.Start); id != 0 {
		return loss.NameOf(gc.Reports.Tables, id)
	}
	return loss.Naming{}
}

// extentOfLoss widens lost keys to their object, if that is empty at T. If the loss is within an
// index, indexSuffix names it.
func (gc *gcCheck) extentOfLoss(keys keyrange.Span, o *object) (extent keyrange.Span,
	indexSuffix string) {
	switch {
	case o == nil:
		return keys, ""
	case !o.empty:
		return keys, o.indexSuffix()
	case gc.mayHaveKeys[o.id] || o.index != nil && o.index.Global:
		return o.Span, o.indexSuffix()
	}
	// Neither rows nor index entries remain, so the loss is the entire table or partition.
	return keyrange.TableSpan(o.id), ""
}
