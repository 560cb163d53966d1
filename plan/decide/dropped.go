package decide

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/loss"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// A rewind cannot bring back rows that GC has deleted. For example, T is 10:00, a table is dropped
// at 10:05, and GC deletes its keys at 10:20. After the rewind, the table exists again, but is
// empty. This file names such losses. A tombstone is here a deletion marker of RocksDB.

// gcCheck finds the rows that were visible at T, and that GC has deleted since. newGCCheck collects
// the key ranges in which the stores have found deletions. addLosses then asks which tables and
// indexes were dropped after T, and which still have keys at T.
//
// A table without rows may really have been empty at T, so a loss needs evidence. The loss is
// certain in three cases:
//
//   - Tombstones that were written after T hide rows of T.
//   - A table has rows, but one of its indexes is empty, or the reverse.
//   - SSTs from before T were deleted, and no row is left at their keys. They were on the last
//     level, or the table was dropped after T.
//
// Other deleted SSTs and tombstones are a possible loss. So is a table that was dropped after T, if
// a store with a trace of GC has none of its rows. A drop shows in a later schema, or in
// mysql.gc_delete_range and gc_delete_range_done.
//
// Deleted SSTs do not count if a flush from before T follows, if their replica has moved away, or
// if the schema at T has nothing there. A compaction with an empty output counts: it may have
// removed a dropped table.
type gcCheck struct {
	*review
	// newGCCheck sets the fields up to destroyed, from the answers. schema is that at T; nil: not
	// known.
	schema *plan.Schema
	// traces has the strongest sign of GC in the files of each store.
	traces        map[uint64]problem.GCTrace
	schemaInDoubt bool // a trace shows that GC may have changed the schema, too
	// gcMayHaveRun is true for a store that shows a trace of GC since T, or was not searched for
	// one. Its files need not show which keys GC has deleted, so destroyed can be incomplete.
	gcMayHaveRun map[uint64]bool
	objects      []object // of the schema at T, by key
	// destroyed are the keys that GC has deleted as ranges since T, on the replicas that stay.
	destroyed []destroyedPart
	// remains has the tables and partitions with a row or an index entry at T, or maybe with one.
	// seek sets it.
	remains map[int64]bool
	// names are those of the objects with a finding. add appends to it.
	names []string
}

// object is what DROP and TRUNCATE delete: the rows of a table or a partition, or one index there.
type object struct {
	plan.Span
	id    int64 // of the table or the partition in its keys
	table *plan.SchemaTable
	index *plan.SchemaIndex // nil: the rows

	// dropped: a later schema lacks it, or TiDB has given its keys to GC. markDropped sets it.
	dropped bool
	// Whether it has keys at T. Both are false until seek has got its answers.
	filled, empty bool
}

// destroyedPart is the part of a plan.Destroyed in one object, or outside of all of them.
type destroyedPart struct {
	plan.Destroyed
	object *object // nil: outside
	// doubtful: no table of the schema at T has these keys, but GC may have deleted its schema.
	doubtful bool
}

// newGCCheck takes the traces of GC and the deleted key ranges from the answers of the stores to
// plan.AskCollected. schema is the schema at T, and may be nil.
func (rv *review) newGCCheck(answers []*plan.Answer, schema *plan.Schema) *gcCheck {
	gc := &gcCheck{review: rv, traces: map[uint64]problem.GCTrace{},
		gcMayHaveRun: map[uint64]bool{},
		schema:       schema, objects: objectsOf(schema), remains: map[int64]bool{}}
	// Note each store's trace of GC. Without a search, the lack of a trace proves nothing.
	for _, a := range answers {
		collected := plan.AskCollected.Value(a)
		gc.traces[a.StoreID] = collected.Trace
		if collected.Trace == problem.GCNone && !collected.Searched {
			gc.traces[a.StoreID] = problem.GCUnsearched
		}
		gc.gcMayHaveRun[a.StoreID] = gc.traces[a.StoreID] != problem.GCNone
		gc.schemaInDoubt = gc.schemaInDoubt || collected.Trace.Seen()
	}
	// Collect the ranges that were destroyed in replicas which the plan keeps.
	for _, a := range answers {
		firstOfStore := len(gc.destroyed)
		for _, d := range plan.AskCollected.Value(a).Destroyed {
			// An Early deletion comes before the store's first record after T. It can still be
			// later than T, but only if the store has lagged. Without lost stores, no kept replica
			// lags, so the deletion was before T.
			if d.Early && len(rv.opt.FailedStores) == 0 {
				continue
			}
			kept := gc.keptOn(a.StoreID, d.Span)
			for _, part := range kept {
				d.Span = part
				gc.addDestroyedByObject(d)
				// Only the first part counts the rows.
				d.Rows = 0
			}
		}
		// A destroyed part is a trace, too, if the store has shown no other.
		counts := func(d destroyedPart) bool { return !d.doubtful }
		if slices.ContainsFunc(gc.destroyed[firstOfStore:], counts) &&
			!gc.traces[a.StoreID].Seen() {
			gc.traces[a.StoreID] = problem.GCDestroyed
		}
	}
	return gc
}

// objectsOf returns the objects that clients see, sorted by key.
func objectsOf(s *plan.Schema) (out []object) {
	if s == nil {
		return nil
	}
	for i := range s.Tables {
		t := &s.Tables[i]
		if !t.Public || t.NoRows {
			continue
		}
		for _, id := range t.RowIDs() {
			out = append(out, object{Span: plan.RowSpan(id), id: id, table: t})
		}
		for k := range t.Indexes {
			x, ids := &t.Indexes[k], t.RowIDs()
			if !x.Public {
				continue
			} else if x.Global {
				ids = []int64{t.ID}
			}
			for _, id := range ids {
				out = append(out, object{Span: plan.IndexSpan(id, x.ID), id: id, table: t,
					index: x})
			}
		}
	}
	slices.SortFunc(out, func(a, b object) int { return bytes.Compare(a.Start, b.Start) })
	return out
}

// keptOn returns the parts of a span that a store still has after the plan.
func (gc *gcCheck) keptOn(store uint64, s plan.Span) (parts []plan.Span) {
	for _, x := range gc.keys.piecesOf(s.Start, s.End) {
		part, ok := s.Cut(x.start, x.end)
		if !ok || !x.hasReplica() {
			continue
		}
		p := x.group.peerOn(store)
		replicaStays := p != nil && !gc.effects.destroyed[p]
		if x.replica.StoreID == store || replicaStays {
			parts = append(parts, part)
		}
	}
	return plan.Union(parts)
}

// addDestroyedByObject cuts the destroyed range d at the borders of the objects, and appends the
// parts to gc.destroyed.
//
// It normally ignores the keys of tables that the schema at T lacks. These were dropped before T or
// created after it, so they had no rows at T. It keeps such keys if the schema is not fully known,
// or if GC may have changed the schema itself.
func (gc *gcCheck) addDestroyedByObject(d plan.Destroyed) {
	// Only the first part counts the rows.
	add := func(s plan.Span, part destroyedPart) {
		part.Destroyed = d
		part.Span = s
		gc.destroyed = append(gc.destroyed, part)
		d.Rows = 0
	}
	others := []plan.Span{d.Span}
	i := sort.Search(len(gc.objects), func(i int) bool {
		return plan.StartBeforeEnd(d.Start, gc.objects[i].End)
	})
	for ; i < len(gc.objects) && plan.StartBeforeEnd(gc.objects[i].Start, d.End); i++ {
		o := &gc.objects[i]
		s, _ := d.Cut(o.Start, o.End)
		add(s, destroyedPart{object: o})
		others = plan.Outside(others, []plan.Span{plan.TableSpan(o.id)})
	}
	for _, s := range others {
		switch {
		case gc.schema == nil || gc.schema.Partial,
			plan.TableOf(s.Start) == 0, plan.TableOf(s.End) == 0:
			// The schema cannot tell whether these keys had rows at T.
			add(s, destroyedPart{})
		case gc.schemaInDoubt && plan.TableOf(s.Start) == plan.TableOf(s.End):
			// GC may have deleted this table from the schema at T, so the part is doubtful.
			add(s, destroyedPart{doubtful: true})
		}
	}
}

// addLosses adds the rows that GC has deleted, or may have deleted, to the loss statement. It
// returns a short list of the affected tables, indexes or keys for a message; "" if there are none.
func (gc *gcCheck) addLosses() string {
	if len(gc.destroyed) == 0 &&
		!slices.Contains(slices.Collect(maps.Values(gc.gcMayHaveRun)), true) {
		return ""
	}
	gc.markDropped()
	left := gc.seek()
	gc.compareIndexes()
	// Each destroyed part is at least a possible loss. left has its first remaining row at T.
	for i, d := range gc.destroyed {
		gone := left != nil && !left[i].Found() && !left[i].Unsure
		dropped := d.object != nil && d.object.dropped
		m := plan.Missing{Fate: plan.FatePossible}
		switch {
		case d.doubtful, gc.joinsIn(d.Span):
			// The keys may have had no table at T, or other replicas may bring the rows.
		case d.Rows > 0 && !d.Early:
			// Tombstones from after T hide rows of T.
			m.Fate, m.Rows = plan.FateLost, d.Rows
		case gone && d.OldSSTs && (!d.MaybeCompacted || dropped):
			// SSTs from before T were deleted, and no row is left. If they may have had only
			// deleted records (MaybeCompacted), the loss is certain only for a dropped object.
			m.Fate = plan.FateLost
		}
		gc.add(d.Span, d.object, m)
	}
	gc.addEmptiedTables()
	slices.Sort(gc.names)
	gc.names = slices.Compact(gc.names)
	if most := 5; len(gc.names) > most {
		gc.names = append(gc.names[:most], text.Plural(len(gc.names)-most, "other", "others"))
	}
	return strings.Join(gc.names, ", ")
}

// joinsIn tells whether a kept replica in a span takes rows from others.
func (gc *gcCheck) joinsIn(s plan.Span) bool {
	return slices.ContainsFunc(gc.keys.piecesOf(s.Start, s.End),
		func(x piece) bool { return x.hasReplica() && gc.effects.joins[x.group] })
}

// tidbGCLife is the shortest tidb_gc_life_time.
const tidbGCLife = 10 * time.Minute

// markDropped marks the objects that were dropped or truncated before the GC safe point.
func (gc *gcCheck) markDropped() {
	// until is the latest time that GC can have reached. Lost stores may have had later commits, so
	// the GC life time limits it only if no store is lost.
	until := gc.newestCommit()
	if sp, _, known := gc.SafePoint(); known {
		until = min(until, sp)
	} else if len(gc.opt.FailedStores) == 0 {
		const endOfMillisecond = false
		until = mvcc.FromTime(until.Time().Add(-tidbGCLife), endOfMillisecond)
	}
	if gc.schema == nil {
		return
	}
	// The first sign of a drop: TiDB has given the keys to GC.
	ranges := gc.askDeleteRanges(until)
	for i := range gc.objects {
		gc.objects[i].dropped = plan.HasSpan(ranges, gc.objects[i].Start, gc.objects[i].End)
	}
	// The second sign: the schema at until no longer has the object.
	if until <= gc.opt.ToTS {
		return
	}
	later := gc.askSchema(until, answerOptional)
	if later == nil || later.Partial {
		return
	}
	stays := map[string]bool{}
	for _, o := range objectsOf(later) {
		stays[string(o.Start)] = true
	}
	for i := range gc.objects {
		o := &gc.objects[i]
		o.dropped = o.dropped || !stays[string(o.Start)]
	}
}

// askDeleteRanges returns the key ranges of the tables and indexes that were dropped after T, and
// that GC may have deleted. These are the drops up to until, and later ones that GC lists as done.
//
// It also adds a possible loss for a dropped table that the schema at T lacks, although its id is
// old enough. GC may have deleted that table from the schema.
func (gc *gcCheck) askDeleteRanges(until mvcc.TS) (ranges []plan.Span) {
	// TiDB lists the ranges in two system tables: one for those that wait, and one for those done.
	var lists []plan.Span
	var doneTable int64
	for id, t := range gc.reports.Tables {
		if t.DB == "mysql" && t.Name == tidb.DoneDeleteRangeTable {
			lists, doneTable = append(lists, plan.RowSpan(id)), id
		} else if t.DB == "mysql" && t.Name == tidb.DeleteRangeTable {
			lists = append(lists, plan.RowSpan(id))
		}
	}
	// Read both tables from the kept replicas, and use the answers that have arrived so far.
	answers, _, _ := askKept(gc.review, plan.AskDeleteRanges, lists, answerOptional,
		"which tables and indexes TiDB has dropped",
		func(q plan.KeptRows) plan.KeptRows { return q })
	known := map[int64]bool{}
	for _, t := range gc.schema.Tables {
		for _, id := range append(t.RowIDs(), t.ID) {
			known[id] = true
		}
	}
	for _, a := range answers {
		for _, r := range a.Ranges {
			notYetDeleted := r.TS > until && r.List != doneTable
			if r.TS <= gc.opt.ToTS || notYetDeleted {
				continue
			}
			ranges = append(ranges, r.Span)
			// NextGlobalID is the last id that TiDB had given out at T; 0 if unknown.
			id, last := plan.TableOf(r.Start), gc.schema.NextGlobalID
			oldEnough := last == 0 || id <= last
			if gc.schemaInDoubt && id != 0 && !known[id] && oldEnough {
				gc.add(plan.TableSpan(id), nil, plan.Missing{Fate: plan.FatePossible})
			}
		}
	}
	return plan.Union(ranges)
}

// askFirstRows returns the first row of each span at T; nil if the stores have yet to answer.
// A result is Unsure if the span may have other rows, also if a part of it has no known replica.
func (gc *gcCheck) askFirstRows(spans []plan.Span) []plan.Edges {
	found := gc.askEdges(plan.Seek{At: gc.opt.ToTS, OnlyFirst: true}, spans,
		"whether tables and indexes have rows at "+gc.opt.ToTS.String(), answerOptional)
	for i := range found {
		found[i].Unsure = found[i].Unsure || slices.ContainsFunc(
			gc.keys.piecesOf(spans[i].Start, spans[i].End), func(x piece) bool {
				return !x.hasReplica()
			})
	}
	return found
}

// seek asks the stores which objects have keys at T, and notes that in gc.objects and gc.remains.
// Element i of the result has the first remaining row of gc.destroyed[i]. The result is nil if the
// stores have yet to answer.
func (gc *gcCheck) seek() []plan.Edges {
	var spans []plan.Span
	for _, d := range gc.destroyed {
		spans = append(spans, d.Span)
	}
	for _, o := range gc.objects {
		spans = append(spans, o.Span)
	}
	found := gc.askFirstRows(spans)
	if found == nil {
		return nil
	}
	for i := range gc.objects {
		o, e := &gc.objects[i], found[len(gc.destroyed)+i]
		o.filled, o.empty = e.Found(), !e.Found() && !e.Unsure
		gc.remains[o.id] = gc.remains[o.id] || !o.empty
	}
	return found
}

// compareIndexes adds a loss if a table and its indexes contradict each other at T. Either the
// table has rows and an index is empty, or an index has entries and the table is empty.
func (gc *gcCheck) compareIndexes() {
	hasRows, hasEntries, rowsDropped := map[int64]bool{}, map[int64]bool{}, map[int64]bool{}
	for _, o := range gc.objects {
		if o.index == nil && o.dropped {
			rowsDropped[o.id] = true
		}
		if o.filled && o.index == nil {
			hasRows[o.id], hasRows[o.table.ID] = true, true // the second is for global indexes
		} else if o.filled {
			hasEntries[o.id] = true
		}
	}
	for i := range gc.objects {
		o := &gc.objects[i]
		switch {
		case !o.empty:
		case o.index == nil && hasEntries[o.id], o.index != nil && hasRows[o.id] && !o.index.Sparse:
			// Each index entry needs a row. Each row needs an entry, unless the index is sparse.
			gc.add(o.Span, o, plan.Missing{Fate: plan.FateLost})
		case o.index != nil && hasRows[o.id] && o.dropped && !rowsDropped[o.id]:
			// A sparse index may have been empty at T. But it was dropped, so GC may have emptied
			// it.
			gc.add(o.Span, o, plan.Missing{Fate: plan.FatePossible})
		}
	}
}

// addEmptiedTables adds a possible loss for each dropped table of which a store has no row at T, if
// GC may have run on that store. Each store deletes its share of a dropped table by itself, so the
// rows of other stores prove nothing.
func (gc *gcCheck) addEmptiedTables() {
	type part struct {
		*object
		store uint64
	}
	var parts []part
	var spans []plan.Span
	for i := range gc.objects {
		o := &gc.objects[i]
		if !o.dropped || o.index != nil {
			continue
		}
		for _, x := range gc.keys.piecesOf(o.Start, o.End) {
			if s, ok := o.Cut(x.start, x.end); ok && x.hasReplica() &&
				gc.gcMayHaveRun[x.replica.StoreID] {
				parts, spans = append(parts, part{o, x.replica.StoreID}), append(spans, s)
			}
		}
	}
	found, filled := gc.askFirstRows(spans), map[part]bool{}
	for i, e := range found {
		filled[parts[i]] = filled[parts[i]] || e.Found()
	}
	for i := range found {
		if !filled[parts[i]] {
			gc.add(spans[i], parts[i].object, plan.Missing{Fate: plan.FatePossible})
		}
	}
}

// add adds the loss m of the keys s to the loss statement. o is the object that has these keys; nil
// if the schema at T has none. If o is empty at T, the loss covers all of o.
func (gc *gcCheck) add(s plan.Span, o *object, m plan.Missing) {
	m.Cause, m.Until = plan.LossCollected, gc.opt.ToTS
	f, index := loss.Finding{Span: s, Missing: m}, ""
	if o != nil {
		f.Name = o.table.FullName()
		for _, p := range o.table.Partitions {
			if p.ID == o.id {
				f.Name += " partition " + p.Name
			}
		}
		if o.empty {
			f.Span = o.Span
		}
		// If neither rows nor index entries remain, name the entire table or partition.
		globalIndex := o.index != nil && o.index.Global
		if o.empty && !gc.remains[o.id] && !globalIndex {
			f.Span = plan.TableSpan(o.id)
		} else if o.index != nil {
			index = " index " + o.index.Name
		}
	} else if id := plan.TableOf(s.Start); id != 0 {
		f.Name = gc.reports.TableName(id)
	}
	gc.notes.losses = append(gc.notes.losses, f)
	gc.names = append(gc.names, cmp.Or(f.Name, loss.Keys(gc.Layout, s))+index)
}
