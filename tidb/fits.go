package tidb

import (
	"errors"
	"fmt"
	"slices"
	"unicode/utf8"
)

// Fits returns an error if a row cannot belong to the table: the key has another form, a value does
// not fit its column, or the row has a column that the table lacks. columns is how many columns the
// row has: rows from before ADD COLUMN have fewer.
func (t *TableInfo) Fits(key, value []byte) (columns int, err error) {
	r := NewRows(t)
	values, err := r.Decode(key, value)
	if err != nil {
		return 0, err
	}
	const integerSize = 8
	_, handle := SplitRow(key)
	hasIntegerHandle, needsIntegerHandle := len(handle) == integerSize, !t.IsCommonHandle
	if hasIntegerHandle != needsIntegerHandle {
		return 0, errors.New("the key has another form")
	}
	ids := r.row.columns()
	for i, c := range r.Columns {
		if values[i].Form == Null && c.Type.has(flagNotNull) {
			return 0, &Misfit{string(c.Name), errors.New("the value is NULL")}
		}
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
		for id := range r.old {
			ids = append(ids, id)
		}
		return ids
	}
	for i := range r.notNull + r.nulls {
		ids = append(ids, r.id(i))
	}
	return ids
}
