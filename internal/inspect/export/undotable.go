package export

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
	"github.com/tikv-repair/tikv-repair/tidb/rowsql"
)

// This file reads the changes that an Undo takes back.

// tableUndo has the facts from which the statements for one table are made. All lists of ints are
// positions in Columns, which are those that a stored row has.
type tableUndo struct {
	*rowsql.Table
	// stored is the definition at the time of the changes, and table is the newest one. If the
	// table is gone, both are the same.
	stored, table *Table
	isGone        bool
	evolution     tidb.Evolution
	decoders      [2]*tidb.Rows

	// compared are the writable columns, and the stored results that depend on the session. inputs
	// are the columns from which these follow.
	compared, inputs []int
	// added are the columns that are newer than the changes. They are not among the compared ones.
	added []int
	// linked are the columns that are restored only together: the inputs, the primary key, and
	// foreign keys of several columns. The script has no check for a mix of old and new there.
	linked []int
	// slots has the position of each column, but the linked ones and their results share one.
	slots []int

	probe *tidb.Probe
	// unprobedIndexes would need the probe, but had no entries at the time of the changes.
	unprobedIndexes []*tidb.Index
	keepNewer       bool
	// mayShareKeys is true if only its partition identifies a row, and --schema cannot name that.
	// A row is then found by all its values, in a statement of its own.
	mayShareKeys bool
	// incompleteIndex is one in which Undo.writeProbe has not found the entry of a row; nil: none.
	incompleteIndex *tidb.Index

	// Undo.prepare sets the other fields, in one pass over the table's changes.

	// count has all rows that differ, including those that cannot be taken back.
	count *Changes
	rows  [3]int64 // by Change: those that the statements take back
	// moved counts the rows whose change touches a unique key. The script deletes and inserts these
	// rows instead of updating them, so that rows can swap values.
	moved int64
	// restoredKeys finds each row that gets its earlier values back. It is filled only if the
	// primary key is not clustered: then an added row can have the same primary key.
	restoredKeys map[string]bool
	// probedIndexes are the indexes of the probe in which the script writes entries.
	probedIndexes []*tidb.Index
	// inexact are the caveats of the values that the script cannot write as they were.
	inexact caveats
	// blockedRows counts the changes with blockers.
	blockedRows int64
	blockers    blockers
	obstacle    string   // the first result of findObstacle
	notes       []string // warnings
	// cache has all undoable changes, and cacheSize their approximate bytes. cache is nil if they
	// exceed maxCacheSize.
	cache     []change
	cacheSize int
}

// change leads from a row at the later time to the row that the script restores.
type change struct {
	rowsql.Change
	// changed are the writable columns that differ, if both sides have the row.
	changed []int
	// inputsAt is a time at which the row had the tableUndo.inputs of To.
	inputsAt mvcc.TS
	blockers blockers
}

// maxCacheSize is how many bytes of changes are kept for each table. Above it, they are read again
// for each kind of statement.
const maxCacheSize = 32 << 20

func (u *Undo) newTableUndo(stored *Table) *tableUndo {
	newest := u.newest[stored.Info.ID]
	t := cmp.Or(newest, stored)
	x := &tableUndo{stored: stored, table: t, isGone: newest == nil, keepNewer: u.KeepNewer,
		probe: tidb.NewProbe(t.Info), restoredKeys: map[string]bool{}, cache: []change{},
		decoders: newDecoders(u.From, u.To, stored, tidb.NewStoredRows)}
	if t != stored {
		x.evolution = t.Info.Since(stored.Info)
		x.decoders[earlier] = tidb.NewStoredRows(x.evolution.Reader)
		x.decoders[later] = tidb.NewStoredRows(x.evolution.Reader)
		x.skipNewIndexes()
	}
	columns := tidb.NewStoredRows(t.Info)
	columns.Zone = u.To.zoneFor(t)
	for _, rows := range x.decoders {
		rows.ForSQL, rows.Zone, rows.Today = true, columns.Zone, u.To.today()
	}
	x.Table = rowsql.NewTable(t.DB.Name, t.Info, columns, rowsql.SameCluster)
	x.mayShareKeys = u.To.schemaGiven && t.Info.HiddenKey() && len(t.Info.RowIDs()) > 1
	x.groupColumns(u.foreignKeys)
	return x
}

// groupColumns fills the lists of columns.
func (x *tableUndo) groupColumns(foreignKeys []*foreignKey) {
	x.added, x.inputs = x.Positions(x.evolution.Added), x.Positions(x.probe.Inputs)
	together := slices.Concat(x.inputs, x.Key)
	for _, f := range foreignKeys {
		if len(f.Columns) > 1 && f.HasChild(x.Table) {
			together = append(together, x.Named(f.Columns)...)
		}
		if len(f.Columns) > 1 && f.HasParent(x.Table) {
			together = append(together, x.Named(f.Refers)...)
		}
	}
	shared := -1
	for i, c := range x.Columns {
		isResult := slices.Contains(x.probe.Stored, c)
		if (c.Generated == "" || isResult) && !slices.Contains(x.added, i) {
			x.compared = append(x.compared, i)
		}
		x.slots = append(x.slots, i)
		if isResult || slices.Contains(together, i) {
			if shared < 0 {
				shared = i
			}
			x.slots[i] = shared
		}
		if c.Generated == "" && slices.Contains(together, i) {
			x.linked = append(x.linked, i)
		}
	}
}

// prepare reads the changes of a table, counts them, and caches them if they fit in memory. It
// refuses a change that the script cannot take back safely.
func (u *Undo) prepare(ctx context.Context, t *Table) (x *tableUndo, err error) {
	x = u.newTableUndo(t)
	keyedByHandle := t.Info.PKIsHandle || t.Info.IsCommonHandle || t.Info.HiddenKey()
	x.count, err = u.readChanges(ctx, x, func(c change) error {
		if x.obstacle = cmp.Or(x.obstacle, x.findObstacle(c)); x.obstacle != "" {
			return nil
		}
		if c.blockers != nil {
			x.blockedRows++
			x.blockers.add(c.blockers...)
		}
		if !c.isUndoable() {
			return nil
		}
		x.rows[c.what()]++
		if x.isMoved(c) {
			x.moved++
		}
		if c.To.Exists() && !keyedByHandle {
			x.restoredKeys[x.Finds(c.To, c.Key)] = true
		}
		if x.cacheSize += c.size(); x.cacheSize > maxCacheSize {
			x.cache = nil
		} else {
			c.Key, c.From, c.To = bytes.Clone(c.Key), cloneRow(c.From), cloneRow(c.To)
			x.cache = append(x.cache, c)
		}
		for _, index := range x.touchedIndexes(c) {
			if !slices.Contains(x.probedIndexes, index) {
				x.probedIndexes = append(x.probedIndexes, index)
			}
		}
		x.noteInexact(c)
		return x.checkTimes(c)
	})
	if err != nil {
		return nil, err
	}
	for _, index := range x.probedIndexes {
		if err := u.checkEntriesKnown(x, index); err != nil {
			return nil, err
		}
	}
	u.noteNewestSchema(x)
	u.noteBlockers(x)
	u.To.noteOpaqueJSON(x.table, x.inexact)
	return x, nil
}

// written returns the columns to which the script gives a value for c.
func (x *tableUndo) written(c change) []int {
	if c.Needs(rowsql.Inserting, x.isMoved(c)) {
		return x.Writable
	}
	return c.changed
}

// noteInexact adds the caveats of the values that the script writes for c to x.inexact.
func (x *tableUndo) noteInexact(c change) {
	for _, i := range x.written(c) {
		for _, kind := range []tidb.CaveatKind{tidb.OpaqueJSON, tidb.MovingDate} {
			if c.To.Has(x.Columns[i], kind) {
				x.inexact.add(x.Columns[i].Caveat(kind))
			}
		}
	}
}

// checkTimes refuses a row with a TIMESTAMP that a statement in x.Zone would shift.
func (x *tableUndo) checkTimes(c change) error {
	for _, caveat := range slices.Concat(c.To.Caveats, c.From.Caveats) {
		if caveat.Kind == tidb.RepeatedHour {
			return &errs.Error{Class: errs.ErrUsage, Op: "make the statements",
				Reason: x.table.describe(caveat, "a time is in an hour that "+
					rowsql.ZoneName(x.Zone)+" has twice, and would be shifted"),
				Advice: hint.Say("pass the writer's zone as an offset: `--time-zone +00:00`")}
		}
	}
	return nil
}

// eachChange calls fn for each undoable change of a table, from the cache or from the stores.
func (u *Undo) eachChange(ctx context.Context, x *tableUndo, fn func(change)) error {
	return u.eachChangeUntilError(ctx, x, func(c change) error { fn(c); return nil })
}

func (u *Undo) eachChangeUntilError(ctx context.Context, x *tableUndo,
	fn func(change) error) error {
	if x.cache == nil {
		_, err := u.readChanges(ctx, x, func(c change) error {
			if !c.isUndoable() {
				return nil
			}
			return fn(c)
		})
		return err
	}
	for _, c := range x.cache {
		if err := fn(c); err != nil {
			return err
		}
	}
	return nil
}

// what returns the change that c takes back.
func (c change) what() Change {
	switch {
	case !c.To.Exists():
		return Added
	case !c.From.Exists():
		return Deleted
	}
	return Changed
}

// isUndoable tells whether the script has a statement for c. It has none if only a dropped column
// has changed, or if newer values stay.
func (c change) isUndoable() bool { return c.From.Exists() != c.To.Exists() || len(c.changed) > 0 }

// size returns the approximate bytes of c.
func (c change) size() int {
	const changeOverhead, valueOverhead = 200, 32
	size := changeOverhead + len(c.Key)
	for _, r := range [...]rowsql.Row{c.From, c.To} {
		for _, v := range r.Values {
			size += valueOverhead + len(v.Data)
		}
	}
	return size
}

// cloneRow returns a copy that shares no bytes with the decoder.
func cloneRow(r rowsql.Row) rowsql.Row {
	r = rowsql.Row{Values: slices.Clone(r.Values), Caveats: slices.Clone(r.Caveats)}
	for i, v := range r.Values {
		r.Values[i].Data = bytes.Clone(v.Data)
	}
	return r
}

// isMoved tells whether c is an update that may touch a unique key.
func (x *tableUndo) isMoved(c change) bool { return x.TouchesUnique(c.changed) }

// mayMerge tells whether a changed row may end with a mix of earlier and newer values. A moved row
// with another primary key may not: once other rows have moved back, its keys can be theirs.
func (x *tableUndo) mayMerge(c change) bool {
	return x.keepNewer && c.what() == Changed && !x.mayShareKeys &&
		(!x.isMoved(c) || x.Finds(c.To, c.Key) == x.Finds(c.From, c.Key))
}
