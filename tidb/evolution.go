package tidb

import "slices"

// Evolution relates the columns of a table to those of an older definition, by their ids.
type Evolution struct {
	// Reader is the newer definition, for decoding rows of the older one: it allows the same NULLs.
	Reader *TableInfo
	// Added are columns of the newer definition, and Dropped are columns of the older one. Neither
	// has generated columns. If TiDB rewrites the rows for another type, the column is in both.
	Added, Dropped []*Column
	// Narrowed are the columns whose new type may change an old value. Required are those that
	// have become NOT NULL.
	Narrowed, Required []*Column
	// HasOtherKey is true if the primary key has other columns.
	HasOtherKey bool
}

// Since compares t with an older definition of the same table.
func (t *TableInfo) Since(old *TableInfo) Evolution {
	reader := *t
	reader.Columns = slices.Clone(t.Columns)
	e := Evolution{Reader: &reader}
	left := NewRows(old).Columns
	for _, c := range NewRows(t).Columns {
		at := slices.IndexFunc(left, func(o *Column) bool { return o.ID == c.ID })
		if at < 0 {
			e.Added, e.HasOtherKey = append(e.Added, c), e.HasOtherKey || c.InPrimaryKey()
			continue
		}
		o := left[at]
		left = slices.Delete(left, at, at+1)
		e.HasOtherKey = e.HasOtherKey || c.InPrimaryKey() != o.InPrimaryKey()
		if !c.Type.includes(&o.Type) {
			e.Narrowed = append(e.Narrowed, c)
		}
		if c.Type.has(flagNotNull) && !o.Type.has(flagNotNull) {
			nullable := *c
			nullable.Type.Flag &^= flagNotNull
			reader.Columns[slices.Index(t.Columns, c)] = &nullable
			e.Required = append(e.Required, c)
		}
	}
	e.Dropped = left
	e.HasOtherKey = e.HasOtherKey || slices.ContainsFunc(left, (*Column).InPrimaryKey)
	return e
}

// includes tells whether t is known to keep each value of another type.
func (t *FieldType) includes(o *FieldType) bool {
	switch {
	case t.has(flagUnsigned) != o.has(flagUnsigned):
		return false
	case integerBits[o.Tp] > 0:
		return integerBits[t.Tp] >= integerBits[o.Tp]
	case t.isString() && o.isString():
		// CHAR removes spaces at the end, and BINARY adds zeros.
		padsAlike := t.Tp != typeString || o.Tp == typeString && (t.isText() || t.Flen == o.Flen)
		return padsAlike && t.Flen >= o.Flen &&
			(t.Charset == o.Charset || t.Charset == "utf8mb4" && o.isText())
	case len(o.Elems) > 0:
		return t.Tp == o.Tp && slices.Equal(t.Elems[:min(len(t.Elems), len(o.Elems))], o.Elems)
	}
	return t.Tp == o.Tp && t.Flen >= o.Flen && t.Decimal == o.Decimal
}
