package tidb

import (
	"slices"
	"strings"
)

// UniqueKey is the primary key of a table, or a unique index.
type UniqueKey struct {
	Columns []*Column
	// Inputs are the ordinary columns from which the values of the key follow.
	Inputs    []*Column
	IsPrimary bool
	// IsNotNull is true if each row has a value of the key.
	IsNotNull bool
	// IsComputed is true if the key has a generated column, or only the prefix of a column.
	IsComputed bool
}

// UniqueKeys returns the unique keys, the primary one first. An index counts while it is built,
// because TiDB already enforces it.
func (t *TableInfo) UniqueKeys() (all []UniqueKey) {
	if t.PKIsHandle {
		if c := t.firstKeyColumn(); c != nil {
			all = append(all, UniqueKey{Columns: []*Column{c}, Inputs: []*Column{c},
				IsPrimary: true, IsNotNull: true})
		}
	}
	for _, x := range t.Indexes {
		if !x.Unique && !x.Primary {
			continue
		}
		k := UniqueKey{Columns: t.columnsOf(x), IsPrimary: x == t.Primary(), IsNotNull: true}
		for i, c := range k.Columns {
			k.Inputs = append(k.Inputs, t.inputsOf(c)...)
			k.IsNotNull = k.IsNotNull && c.Type.has(flagNotNull)
			k.IsComputed = k.IsComputed || c.Generated != "" || x.Columns[i].Length > 0
		}
		if k.IsPrimary {
			all = slices.Insert(all, 0, k)
		} else {
			all = append(all, k)
		}
	}
	return all
}

// inputsOf returns a column itself, or the ordinary columns from which a generated one follows.
func (t *TableInfo) inputsOf(c *Column) []*Column {
	if c.Generated == "" {
		return []*Column{c}
	}
	used := t.termsOf(c.Generated).columns
	return slices.DeleteFunc(slices.Clone(t.Columns),
		func(c *Column) bool { return !used[c] || c.Generated != "" })
}

// IsIndexed tells whether a public index has a column.
func (t *TableInfo) IsIndexed(c *Column) bool { return len(t.indexesWith(c)) > 0 }

// ChecksJSON tells whether a text must be valid JSON. MariaDB defines its type JSON in this way.
func (t *TableInfo) ChecksJSON(c *Column) bool {
	return c.IsText() && slices.ContainsFunc(t.Checks, func(k *Check) bool {
		return strings.EqualFold(k.Expr, "json_valid("+Quote(string(c.Name))+")")
	})
}
