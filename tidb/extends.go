package tidb

import (
	"fmt"
	"slices"
	"strings"
)

// Extends tells whether each row of an earlier schema is still a row of t: under the same name, in
// the same partition, and with the same columns. t may have more of both.
func (t *TableInfo) Extends(old *TableInfo) bool {
	columns, ids := t.visibleColumns(), t.RowIDs()
	for _, o := range old.visibleColumns() {
		if !slices.ContainsFunc(columns, func(c *Column) bool {
			return c.ID == o.ID && c.Name == o.Name && c.Type.sqlType() == o.Type.sqlType()
		}) {
			return false
		}
	}
	return t.Name == old.Name &&
		!slices.ContainsFunc(old.RowIDs(), func(id int64) bool { return !slices.Contains(ids, id) })
}

// Parts returns a name for each public column, secondary index and partition. The names are the
// same in a stored definition, and in the answer to SHOW CREATE TABLE.
func (t *TableInfo) Parts() (all []string) {
	for _, c := range t.visibleColumns() {
		all = append(all, "column "+strings.ToLower(string(c.Name)))
	}
	for _, x := range t.Indexes {
		if x.State == Public && !x.Primary {
			all = append(all, "index "+strings.ToLower(string(x.Name)))
		}
	}
	for i := range t.RowIDs() {
		all = append(all, fmt.Sprint("partition ", i))
	}
	return all
}
