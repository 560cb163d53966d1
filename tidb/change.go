package tidb

import (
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

// Unique returns the columns whose values no two rows may share, alone or together. It leaves out
// the key under which rows are stored: that never changes. computed tells whether one of them
// follows from other columns.
func (t *TableInfo) Unique() (columns map[*Column]bool, computed bool) {
	columns = map[*Column]bool{}
	for _, x := range t.Indexes {
		clustered := x.Primary && t.IsCommonHandle
		if !x.Unique || clustered {
			continue
		}
		for _, p := range x.Columns {
			c := t.Columns[p.Offset]
			columns[c] = true
			computed = computed || c.Generated != ""
		}
	}
	return columns, computed
}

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
