package export

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// This file reads the changes that an Undo takes back.

// tableUndo has the facts from which the statements for one table are made.
type tableUndo struct {
	*Table
	// columns are those that a stored row has. All lists of ints are positions in columns.
	columns []*tidb.Column
	// writable are the columns that are not generated. compared also has the stored results that
	// depend on the session, and inputs are the columns from which these follow.
	writable, compared, inputs []int
	// linked are the columns that KeepNewer restores only together: the inputs, the primary key,
	// and foreign keys of several columns. The script has no check for a mix of old and new there.
	linked []int
	// unique has the columns that are part of a unique key.
	unique   map[*tidb.Column]bool
	computed bool // a unique key has a generated column

	probe          *tidb.Probe
	zone           *time.Location // in which the script writes the table; nil: UTC
	needsPartition bool
	keepNewer      bool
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
	// restoredKeys has the keyCondition of each row that gets its earlier values back. It is filled
	// only if the primary key is not clustered: then an added row can have the same primary key.
	restoredKeys map[string]bool
	// probedIndexes are the indexes of the probe in which the script writes entries.
	probedIndexes []*tidb.Index
	// inexact are the caveats of the values that the script cannot write as they were.
	inexact caveats
	// cache has all undoable changes, and cacheSize their approximate bytes. cache is nil if they
	// exceed maxCacheSize.
	cache     []change
	cacheSize int
}

// change is one row that differs between the two times.
type change struct {
	what Change
	// values has the row on both sides, with the indexes earlier and later. A side is nil
	// if the row does not exist then, or does not decode.
	values  [2][]tidb.Value
	caveats [2][]tidb.Caveat
	// changed are the writable columns that differ, if both sides have the row.
	changed []int
	// key is the user key of the row.
	key []byte
}

// maxCacheSize is how many bytes of changes are kept for each table. Above it, they are read again
// for each kind of statement.
const maxCacheSize = 32 << 20

func (u *Undo) newTableUndo(t *Table) *tableUndo {
	x := &tableUndo{Table: t, columns: tidb.NewStoredRows(t.Info).Columns,
		probe: tidb.NewProbe(t.Info), zone: u.To.zoneFor(t), keepNewer: u.KeepNewer,
		needsPartition: t.Info.NeedsPartition(), restoredKeys: map[string]bool{}, cache: []change{}}
	x.mayShareKeys = u.To.schemaGiven && t.Info.HiddenKey() && len(t.Info.RowIDs()) > 1
	x.unique, x.computed = t.Info.Unique()
	for i, c := range x.columns {
		if c.Generated == "" || slices.Contains(x.probe.Stored, c) {
			x.compared = append(x.compared, i)
		}
		if c.Generated != "" {
			continue
		}
		x.writable = append(x.writable, i)
		isInput := slices.Contains(x.probe.Inputs, c)
		if isInput {
			x.inputs = append(x.inputs, i)
		}
		links := func(f *foreignKey) bool { return len(f.columns) > 1 && f.has(t, c) }
		if isInput || c.InPrimaryKey() || slices.ContainsFunc(u.foreignKeys, links) {
			x.linked = append(x.linked, i)
		}
	}
	return x
}

// prepare reads the changes of a table, counts them, and caches them if they fit in memory. It
// refuses a change that the script cannot take back safely.
func (u *Undo) prepare(ctx context.Context, t *Table) (x *tableUndo, err error) {
	x = u.newTableUndo(t)
	keyedByHandle := t.Info.PKIsHandle || t.Info.IsCommonHandle || t.Info.HiddenKey()
	x.count, err = u.readChanges(ctx, x, func(c change) error {
		x.rows[c.what]++
		if x.isMoved(c) {
			x.moved++
		}
		if c.what != Added && !keyedByHandle {
			x.restoredKeys[x.keyCondition(c, earlier)] = true
		}
		if x.cacheSize += c.size(); x.cacheSize > maxCacheSize {
			x.cache = nil
		} else {
			x.cache = append(x.cache, c.clone())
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
	return x, nil
}

// noteInexact adds the caveats of the values that the script writes for c to x.inexact.
func (x *tableUndo) noteInexact(c change) {
	written := x.writable
	if c.what == Changed && !x.isMoved(c) {
		written = c.changed
	}
	for _, i := range written {
		for _, kind := range []tidb.CaveatKind{tidb.OpaqueJSON, tidb.ForeignText, tidb.MovingDate} {
			if c.has(earlier, x.columns[i], kind) {
				x.inexact.add(x.columns[i].Caveat(kind))
			}
		}
	}
}

// checkTimes refuses a row with a TIMESTAMP that a statement in x.zone would shift.
func (x *tableUndo) checkTimes(c change) error {
	for _, caveat := range slices.Concat(c.caveats[:]...) {
		if caveat.Kind == tidb.RepeatedHour {
			return &errs.Error{Class: errs.ErrUsage, Op: "make the statements",
				Reason: x.describe(caveat, "a time is in an hour that "+zoneName(x.zone)+
					" has twice, and would be shifted"),
				Advice: hint.Say("pass the writer's zone as an offset: `--time-zone +00:00`")}
		}
	}
	return nil
}

// readChanges calls fn for each undoable change of a table, from the stores.
func (u *Undo) readChanges(ctx context.Context, x *tableUndo,
	fn func(change) error) (*Changes, error) {
	decoders := newDecoders(u.From, u.To, x.Table, tidb.NewStoredRows)
	for _, rows := range decoders {
		rows.ForSQL, rows.Zone = true, x.zone
	}
	return diffRows(ctx, u.From, u.To, x.Table, failOnDamage, decoders, func(what Change,
		values [2][]tidb.Value, key []byte) error {
		c := change{what: what, values: values, key: key}
		for side, rows := range decoders {
			if values[side] != nil {
				c.caveats[side] = slices.Clone(rows.Caveats)
			}
		}
		c.changed = x.changedColumns(c)
		if !c.isUndoable() {
			return nil
		}
		return fn(c)
	})
}

// eachChange calls fn for each undoable change of a table, from the cache or from the stores.
func (u *Undo) eachChange(ctx context.Context, x *tableUndo, fn func(change)) error {
	return u.eachChangeUntilError(ctx, x, func(c change) error { fn(c); return nil })
}

func (u *Undo) eachChangeUntilError(ctx context.Context, x *tableUndo,
	fn func(change) error) error {
	if x.cache == nil {
		_, err := u.readChanges(ctx, x, fn)
		return err
	}
	for _, c := range x.cache {
		if err := fn(c); err != nil {
			return err
		}
	}
	return nil
}

func (x *tableUndo) changedColumns(c change) (out []int) {
	if c.values[earlier] == nil || c.values[later] == nil {
		return nil
	}
	for _, i := range x.writable {
		if c.differs(i, x.columns[i]) {
			out = append(out, i)
		}
	}
	return out
}

// differs tells whether the column at position i has different values on the two sides. Equal texts
// do not prove equal values: an ENUM can have the number 0 and the member '0', JSON shows a BLOB
// as a string, and a default can be the date of each read. One side then has a caveat.
func (c change) differs(i int, column *tidb.Column) bool {
	for _, kind := range []tidb.CaveatKind{tidb.EmptyMember, tidb.OpaqueJSON, tidb.MovingDate} {
		if c.has(earlier, column, kind) != c.has(later, column, kind) {
			return true
		}
	}
	return !isSameValue(c.values[earlier][i], c.values[later][i])
}

// isUndoable tells whether the script takes a change back. The row must decode at each time at
// which it exists. A changed row must also differ in a column; it does not if only a dropped column
// has changed.
func (c change) isUndoable() bool {
	switch c.what {
	case Added:
		return c.values[later] != nil
	case Deleted:
		return c.values[earlier] != nil
	}
	return len(c.changed) > 0
}

// has tells whether the value of a column has a caveat on one side.
func (c change) has(side int, column *tidb.Column, kind tidb.CaveatKind) bool {
	return len(c.caveats[side]) > 0 && slices.Contains(c.caveats[side], column.Caveat(kind))
}

// size returns the approximate bytes of c.
func (c change) size() int {
	const changeOverhead, valueOverhead = 160, 32
	size := changeOverhead + len(c.key)
	for _, values := range c.values {
		for _, v := range values {
			size += valueOverhead + len(v.Data)
		}
	}
	return size
}

// clone returns a copy of c that shares no bytes with the decoders.
func (c change) clone() change {
	c.key = bytes.Clone(c.key)
	for i, values := range c.values {
		c.values[i] = nil
		for _, v := range values {
			c.values[i] = append(c.values[i], tidb.Value{Form: v.Form, Data: bytes.Clone(v.Data)})
		}
	}
	return c
}

// isMoved tells whether c is an update that may touch a unique key.
func (x *tableUndo) isMoved(c change) bool {
	return slices.ContainsFunc(c.changed, func(i int) bool {
		return x.computed || x.unique[x.columns[i]]
	})
}

// mayMerge tells whether a changed row may end with a mix of earlier and newer values. A moved row
// with another primary key may not: once other rows have moved back, its keys can be theirs.
func (x *tableUndo) mayMerge(c change) bool {
	return x.keepNewer && c.what == Changed && !x.mayShareKeys &&
		(!x.isMoved(c) || x.keyCondition(c, earlier) == x.keyCondition(c, later))
}
