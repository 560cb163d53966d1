package rowsql

import (
	"bytes"
	"slices"

	"github.com/tikv-repair/tikv-repair/tidb"
)

// Row has a value for each of Table.Columns, with the caveats that the decoder has found in them.
// The zero value is the absence of a row.
type Row struct {
	Values  []tidb.Value
	Caveats []tidb.Caveat
}

// Exists is false for the absence of a row.
func (r Row) Exists() bool { return r.Values != nil }

// Has tells whether the value of a column has a caveat.
func (r Row) Has(column *tidb.Column, kind tidb.CaveatKind) bool {
	return len(r.Caveats) > 0 && slices.Contains(r.Caveats, column.Caveat(kind))
}

// Change is a write to one row. An insert has no From, and a delete has no To.
type Change struct {
	From, To Row
	// Key is the user key under which TiDB stores the row. Only the SameCluster needs it.
	Key []byte
}

// Differs tells whether a column has different values in two rows. Equal texts do not prove equal
// values: an ENUM can have the number 0 and the member '0', JSON shows a BLOB as a string, and a
// default can be the date of each read. One row then has a caveat.
func (t *Table) Differs(a, b Row, column int) bool {
	for _, kind := range []tidb.CaveatKind{tidb.EmptyMember, tidb.OpaqueJSON, tidb.MovingDate} {
		if a.Has(t.Columns[column], kind) != b.Has(t.Columns[column], kind) {
			return true
		}
	}
	x, y := a.Values[column], b.Values[column]
	return (x.Form == tidb.Null) != (y.Form == tidb.Null) || !bytes.Equal(x.Data, y.Data)
}

// Changed returns the writable columns that an update changes; nil for an insert or a delete.
func (t *Table) Changed(c Change) (columns []int) {
	if !c.From.Exists() || !c.To.Exists() {
		return nil
	}
	for _, i := range t.Writable {
		if t.Differs(c.From, c.To, i) {
			columns = append(columns, i)
		}
	}
	return columns
}

// TouchesUnique tells whether an update of some columns can move a unique value. Two such updates
// may fail in either order, as in a swap. So the caller can delete their rows, and insert them
// again: they are then "moved" rows.
func (t *Table) TouchesUnique(changed []int) bool {
	return slices.ContainsFunc(changed, func(i int) bool { return t.feedsUnique[i] })
}

// Step is one kind of statement.
type Step uint8

// The steps.
const (
	Deleting Step = iota
	Updating
	Inserting
)

// Steps is the order in which each unique value is free before a row takes it. A step must end for
// all rows before the next one begins. The order of the rows within a step does not matter.
var Steps = []Step{Deleting, Updating, Inserting}

// Needs tells whether a change has a statement in a step.
func (c Change) Needs(s Step, isMoved bool) bool {
	isUpdate := c.From.Exists() && c.To.Exists() && !isMoved
	switch s {
	case Deleting:
		return c.From.Exists() && !isUpdate
	case Inserting:
		return c.To.Exists() && !isUpdate
	}
	return isUpdate
}
