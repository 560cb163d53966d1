package lossanalysis

import (
	"bytes"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/planner/decide"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// This file lists the tables and indexes that existed at T, and finds those that TiDB has dropped
// or truncated since. GC may have deleted their keys, and a rewind cannot bring these back.

// object is what DROP and TRUNCATE delete: the rows of a table or a partition, or one index there.
type object struct {
	keyrange.Span
	id    int64 // of the table or the partition in its keys
	table *report.SchemaTable
	index *report.SchemaIndex // nil: the rows

	// dropped: a later schema lacks it, or TiDB has given its keys to GC. markDropped sets it.
	dropped bool
	// Whether it has keys at T. Both are false until markEmpty has got its answers, and
	// if an answer is unsure.
	filled, empty bool
}

// markDropped marks the objects that were dropped after T, and early enough for GC to delete them.
// A drop shows in TiDB's lists of ranges for GC, or in a later schema.
func (gc *gcCheck) markDropped() {
	if gc.schema == nil {
		return
	}
	gcLimit := gc.latestPossibleSafePoint()
	drops := gc.askDrops(gcLimit)
	gc.addTablesLostFromSchema(drops)
	droppedKeys := keyrange.Union(drops)
	for i := range gc.objects {
		o := &gc.objects[i]
		o.dropped = keyrange.HasSpan(droppedKeys, o.Start, o.End)
	}
	if gcLimit > gc.Opt.ToTS {
		gc.markDroppedFromSchema(gcLimit)
	}
}

// tidbGCLife is the shortest tidb_gc_life_time.
const tidbGCLife = 10 * time.Minute

// latestPossibleSafePoint returns the latest time that GC can have reached.
func (gc *gcCheck) latestPossibleSafePoint() mvcc.TS {
	newest := gc.NewestCommit()
	if safePoint, _, known := gc.SafePoint(); known {
		return min(newest, safePoint)
	}
	if len(gc.Opt.FailedStores) > 0 {
		return newest // lost stores may have had later commits, so the GC life time is no limit
	}
	const endOfMillisecond = false
	return mvcc.FromTime(newest.Time().Add(-tidbGCLife), endOfMillisecond)
}

// askDrops returns the key ranges that were dropped after T, and that GC may have deleted. These
// are the drops up to gcLimit, and later ones that GC lists as done. It asks the kept replicas, and
// uses the answers that have arrived so far.
func (gc *gcCheck) askDrops(gcLimit mvcc.TS) (drops []keyrange.Span) {
	lists, doneTable := gc.deleteRangeTables()
	answers, _, _ := askKept(gc.Analysis, report.AskDeleteRanges, lists, decide.AnswerOptional,
		"which tables and indexes TiDB has dropped",
		func(q report.KeptRows) report.KeptRows { return q })
	for _, a := range answers {
		for _, drop := range a.Ranges {
			// List is the id of the system table that has recorded the drop.
			mayBeDeleted := drop.TS <= gcLimit || drop.List == doneTable
			if drop.TS > gc.Opt.ToTS && mayBeDeleted {
				drops = append(drops, drop.Span)
			}
		}
	}
	return drops
}

// deleteRangeTables returns the keys of mysql.gc_delete_range, which lists the ranges that wait for
// GC, and of mysql.gc_delete_range_done. doneTable is the id of the second.
func (gc *gcCheck) deleteRangeTables() (lists []keyrange.Span, doneTable int64) {
	for id, t := range gc.Reports.Tables {
		if t.DB == "mysql" && t.Name == tidb.DoneDeleteRangeTable {
			lists, doneTable = append(lists, keyrange.RowSpan(id)), id
		} else if t.DB == "mysql" && t.Name == tidb.DeleteRangeTable {
			lists = append(lists, keyrange.RowSpan(id))
		}
	}
	return lists, doneTable
}

// addTablesLostFromSchema adds a possible loss for each dropped table that the schema at T lacks,
// although its id is old enough. GC may have deleted that table from the schema.
func (gc *gcCheck) addTablesLostFromSchema(drops []keyrange.Span) {
	if !gc.schemaInDoubt {
		return
	}
	inSchema := map[int64]bool{}
	for _, t := range gc.schema.Tables {
		for _, id := range append(t.RowIDs(), t.ID) {
			inSchema[id] = true
		}
	}
	lastIDAtT := gc.schema.NextGlobalID // despite its name, the last id given out; 0 if unknown
	for _, drop := range drops {
		id := keyrange.TableOf(drop.Start)
		oldEnough := lastIDAtT == 0 || id <= lastIDAtT
		if id != 0 && !inSchema[id] && oldEnough {
			gc.addLoss(keyrange.TableSpan(id), nil, plan.MissingWrites{Fate: plan.FatePossible})
		}
	}
}

// markDroppedFromSchema marks the objects that the schema at laterTS no longer has.
func (gc *gcCheck) markDroppedFromSchema(laterTS mvcc.TS) {
	later := gc.askSchema(laterTS, decide.AnswerOptional)
	if later == nil || later.Partial {
		return
	}
	stays := map[string]bool{}
	for _, o := range objectsOf(later) {
		stays[string(o.Start)] = true
	}
	for i := range gc.objects {
		if o := &gc.objects[i]; !stays[string(o.Start)] {
			o.dropped = true
		}
	}
}

// objectsOf returns the objects that clients see, sorted by key.
func objectsOf(s *report.Schema) (out []object) {
	if s == nil {
		return nil
	}
	for i := range s.Tables {
		t := &s.Tables[i]
		if !t.Public || t.NoRows {
			continue
		}
		for _, id := range t.RowIDs() {
			out = append(out, object{Span: keyrange.RowSpan(id), id: id, table: t})
		}
		for k := range t.Indexes {
			x, ids := &t.Indexes[k], t.RowIDs()
			if !x.Public {
				continue
			} else if x.Global {
				ids = []int64{t.ID}
			}
			for _, id := range ids {
				out = append(out, object{Span: keyrange.IndexSpan(id, x.ID), id: id, table: t,
					index: x})
			}
		}
	}
	slices.SortFunc(out, func(a, b object) int { return bytes.Compare(a.Start, b.Start) })
	return out
}

func (o *object) isRows() bool { return o.index == nil }

// tableName names the table of the object, and its partition if it has one.
func (o *object) tableName() loss.Naming {
	name := report.TableName{DB: o.table.DB, Name: o.table.Name}
	for _, p := range o.table.Partitions {
		if p.ID == o.id {
			name.Partition = p.Name
		}
	}
	return loss.NameOf(map[int64]report.TableName{o.id: name}, o.id)
}

// indexSuffix returns the words that follow tableName to name an index; "" for rows.
func (o *object) indexSuffix() string {
	if o.isRows() {
		return ""
	}
	return " index " + o.index.Name
}
