package rowsql

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/tidb"
)

// ForeignKey is a reference from the columns of one table to those of another.
type ForeignKey struct {
	// Child and Parent are results of QuoteTable.
	Child, Parent string
	// Columns are in the child, and Refers in the parent.
	Columns, Refers []string
}

// HasChild tells whether t is the child of the key. TiDB ignores the case of names.
func (f *ForeignKey) HasChild(t *Table) bool { return strings.EqualFold(f.Child, t.name) }

// HasParent tells whether t is the parent of the key.
func (f *ForeignKey) HasParent(t *Table) bool { return strings.EqualFold(f.Parent, t.name) }

// Named returns the position of each of some columns; -1 for one that t.Columns does not have.
func (t *Table) Named(names []string) (positions []int) {
	for _, name := range names {
		positions = append(positions, slices.IndexFunc(t.Columns,
			func(c *tidb.Column) bool { return strings.EqualFold(string(c.Name), name) }))
	}
	return positions
}

// IsNew tells whether a row may have values in some columns that another version of it has not.
// Those columns are results of Named. NULL is no such value, because it references nothing.
func (t *Table) IsNew(r, other Row, columns []int) bool {
	isNull := func(i int) bool { return i >= 0 && r.Values[i].Form == tidb.Null }
	differs := func(i int) bool { return i < 0 || t.Differs(r, other, i) }
	return r.Exists() && !slices.ContainsFunc(columns, isNull) &&
		(!other.Exists() || slices.ContainsFunc(columns, differs))
}

// Watch adds the conditions for the children that a change of t can leave without their parent: the
// written row itself, and those that reference a removed value. See Orphans.
func (f *ForeignKey) Watch(t *Table, c Change, children *Conditions) {
	if f.HasChild(t) && t.IsNew(c.To, c.From, t.Named(f.Columns)) {
		children.Add(t.Source(c.Key), t.Finds(c.To, c.Key))
	}
	if !f.HasParent(t) {
		return
	}
	refers := t.Named(f.Refers)
	if !t.IsNew(c.From, c.To, refers) {
		return
	}
	var parts []string
	for n, i := range refers {
		if i >= 0 {
			parts = append(parts, tidb.Quote(f.Columns[n])+"="+Literal(t.Value(c.From, i)))
		}
	}
	if parts == nil { // generated columns: any child may be meant
		parts = []string{"TRUE"}
	}
	children.Add(f.Child, strings.Join(parts, " AND "))
}

// Orphans returns the query that counts those of some children whose parent is missing.
func (f *ForeignKey) Orphans(source, where string) string {
	var notNull, joinOn []string
	for i, name := range f.Columns {
		column := "c." + tidb.Quote(name)
		notNull = append(notNull, column+" IS NOT NULL")
		joinOn = append(joinOn, "p."+tidb.Quote(f.Refers[i])+"="+column)
	}
	return Count(source+" AS c", fmt.Sprintf("(%s) AND %s AND NOT EXISTS (SELECT 1 FROM %s AS p "+
		"WHERE %s)", where, strings.Join(notNull, " AND "), f.Parent,
		strings.Join(joinOn, " AND ")))
}
