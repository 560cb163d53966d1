package tidb

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Changes says how the rows of a table differ in form from those of an earlier schema: other
// columns, other types, another name, or partitions with other rows. It returns nil if there is no
// such difference.
func (t *TableInfo) Changes(old *TableInfo) (out []string) {
	if t.Name != old.Name {
		out = append(out, fmt.Sprintf("%s was renamed to %s", old.Name, t.Name))
	}
	oldColumns, newColumns := old.visibleColumns(), t.visibleColumns()
	find := func(in []*Column, fits func(*Column) bool) *Column {
		if i := slices.IndexFunc(in, fits); i >= 0 {
			return in[i]
		}
		return nil
	}
	for _, o := range oldColumns {
		c := find(newColumns, func(c *Column) bool { return c.ID == o.ID })
		if c == nil { // a column gets another id if its rows are written again
			c = find(newColumns, func(c *Column) bool { return sameName(c.Name, o.Name) })
		}
		switch {
		case c == nil:
			out = append(out, fmt.Sprintf("column %s was dropped", o.Name))
		case c.ID != o.ID || c.Name != o.Name || c.Type.sqlType() != o.Type.sqlType() ||
			c.Generated != o.Generated:
			out = append(out, fmt.Sprintf("column %s %s became %s %s", o.Name, o.Type.sqlType(),
				c.Name, c.Type.sqlType()))
		}
	}
	for _, c := range newColumns {
		matches := func(o *Column) bool { return c.ID == o.ID || sameName(c.Name, o.Name) }
		if !slices.ContainsFunc(oldColumns, matches) {
			out = append(out, fmt.Sprintf("column %s was added", c.Name))
		}
	}
	if !slices.Equal(t.RowIDs(), old.RowIDs()) {
		out = append(out, "partitions were added, dropped, truncated or exchanged")
	}
	return out
}

// Alteration names the DDL that leads from one definition of a table to the next.
type Alteration struct {
	Action, Detail string
	// DroppedIDs have rows that belong to no table any more.
	DroppedIDs []int64
	// ChangesValues: rows or values are gone or converted, although no id was dropped.
	ChangesValues bool
}

// AlterTable is the Action of an Alteration that has no more exact one.
const AlterTable = "ALTER TABLE"

// Alteration compares t with its previous definition. live has the ids under which the tables of
// the same commit store their rows.
func (t *TableInfo) Alteration(old *TableInfo, live map[int64]bool) Alteration {
	before, after := old.RowIDs(), t.RowIDs()
	if slices.Equal(before, after) {
		// A column gets another id if TiDB converts its values.
		isGone := func(o *Column) bool {
			return (o.Generated == "" || o.Stored) && !slices.ContainsFunc(t.visibleColumns(),
				func(c *Column) bool { return c.ID == o.ID })
		}
		return Alteration{Action: AlterTable, Detail: strings.Join(t.Changes(old), ", "),
			ChangesValues: slices.ContainsFunc(old.visibleColumns(), isGone)}
	}
	left := slices.DeleteFunc(old.RowIDs(),
		func(id int64) bool { return slices.Contains(after, id) })
	p, names := cmp.Or(old.Partition, new(Partitioning)), []string{}
	for _, d := range p.Definitions {
		if slices.Contains(left, d.ID) {
			names = append(names, string(d.Name))
		}
	}
	a := Alteration{Action: "DROP PARTITION", Detail: strings.Join(names, ", "), DroppedIDs: left}
	switch {
	case len(left) == 0:
		a.Action = "ADD PARTITION"
	case live[left[0]]:
		a.Action, a.DroppedIDs, a.ChangesValues = "EXCHANGE PARTITION", nil, true
	case t.ID != old.ID:
		a.Action, a.Detail = "TRUNCATE TABLE", ""
	case len(p.Adding) > 0 && live[p.Adding[0].ID]: // TiDB has copied the rows
		a.Action, a.DroppedIDs = "REORGANIZE PARTITION", nil
	case len(before) == len(after):
		a.Action = "TRUNCATE PARTITION"
	}
	return a
}

// visibleColumns are the columns that clients see.
func (t *TableInfo) visibleColumns() (out []*Column) {
	for _, c := range t.Columns {
		if c.State == Public && !c.Hidden {
			out = append(out, c)
		}
	}
	return out
}

func sameName(a, b name) bool { return strings.EqualFold(string(a), string(b)) }

// HiddenKey tells whether rows are stored under a number that is in no column.
func (t *TableInfo) HiddenKey() bool { return !t.PKIsHandle && t.Primary() == nil }

// Enforced tells whether the server obeys the key. Before v6.6, TiDB only noted foreign keys.
func (f *ForeignKey) Enforced() bool {
	active := f.State == Public || f.State == stateNone
	return f.Version > 0 && active
}

// Changes tells whether an update or a deletion of a parent row changes its child rows.
func (f *ForeignKey) Changes() bool {
	const cascade, setNull, setDefault = 2, 3, 5 // indexes in referenceActions
	return slices.ContainsFunc([]int{f.OnDelete, f.OnUpdate}, func(on int) bool {
		return on == cascade || on == setNull || on == setDefault
	})
}
