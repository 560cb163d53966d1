package tidb

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"unicode/utf8"
)

// Fits tests whether a stored row can belong to the table t. If the schema is lost, this matches
// the operator's CREATE TABLE statements with the rows in the stores.
//
// It returns an error if the key has another form, if a value does not fit its column, or if the
// row has a column that t lacks. Otherwise it returns the number of columns that the row stores.
// Rows from before an ADD COLUMN have fewer than t.
func (t *TableInfo) Fits(key, value []byte) (columns int, err error) {
	r := NewRows(t)
	values, err := r.Decode(key, value)
	if err != nil {
		return 0, err
	}
	// The handle identifies the row in its key. It is an int64, unless the table is clustered by
	// another kind of primary key (a common handle).
	const integerSize = 8
	_, handle := SplitRow(key)
	hasIntegerHandle, needsIntegerHandle := len(handle) == integerSize, !t.IsCommonHandle
	if hasIntegerHandle != needsIntegerHandle {
		return 0, errors.New("the key has another form")
	}
	ids := r.row.columns() // r.row is the row that Decode has just read
	for i, c := range r.Columns {
		if values[i].Form == Null && c.Type.has(flagNotNull) {
			return 0, &Misfit{string(c.Name), errors.New("the value is NULL")}
		}
		// Flen is the declared length, as in VARCHAR(20).
		if c.Type.isString() && c.Type.Flen > 0 &&
			int64(utf8.RuneCount(values[i].Data)) > c.Type.Flen {
			return 0, &Misfit{string(c.Name), errors.New("the value is too long")}
		}
	}
	for _, id := range ids {
		i := slices.IndexFunc(t.Columns, func(c *Column) bool { return c.ID == id })
		if i < 0 {
			return 0, fmt.Errorf("the table has no column %d", id)
		}
		// TiDB stores a primary key that is the handle only in the key, not in the value.
		if c := t.Columns[i]; t.PKIsHandle && c.Type.has(flagPrimary) {
			return 0, &Misfit{string(c.Name), errors.New("it is not in the key")}
		}
	}
	return len(ids), nil
}

// columns are the ids of all columns that the row has.
func (r *storedRow) columns() (ids []int64) {
	if r.old != nil { // the old row format
		return slices.Collect(maps.Keys(r.old))
	}
	for i := range r.notNull + r.nulls {
		ids = append(ids, r.id(i))
	}
	return ids
}
