package tidb

import (
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"
)

// This file writes the conditions with which SQL finds a row, and compares its values.

// Where returns the condition that finds a row by its key. Columns and values are those of Rows.
func (t *TableInfo) Where(columns []*Column, values []Value, key []byte) string {
	var parts []string
	for i, c := range columns {
		_, sharesText := c.Type.numberOfEmptyText()
		switch {
		case c.Type.has(flagPrimary) && (c.Type.Tp == typeFloat || sharesText):
			parts = append(parts, c.Equals(values[i]))
		case c.Type.has(flagPrimary):
			parts = append(parts, Quote(string(c.Name))+"="+string(AppendSQL(nil, values[i])))
		}
	}
	if len(parts) == 0 { // the hidden number of a row without a primary key
		_, handle := SplitRow(key)
		return fmt.Sprintf("_tidb_rowid=%d", int64(binary.BigEndian.Uint64(handle)^1<<63))
	}
	return strings.Join(parts, " AND ")
}

// PartitionOf returns the clause that names the partition of a row; "" if it has no name.
func (t *TableInfo) PartitionOf(key []byte) string {
	if t.Partition == nil {
		return ""
	}
	id, _ := SplitRow(key)
	for _, d := range t.Partition.Definitions {
		if d.ID == id && d.Name != "" {
			return " PARTITION (" + Quote(string(d.Name)) + ")"
		}
	}
	return ""
}

// NeedsPartition tells whether a statement must name the partition of its rows. After EXCHANGE
// PARTITION, rows of two partitions can have the same _tidb_rowid. And if the session has a say in
// the partition, the name keeps a row from going to another one.
func (t *TableInfo) NeedsPartition() bool {
	return t.HiddenKey() || t.hashesTimestamp() ||
		t.partitionTerms().hasColumn(func(c *Column) bool { return t.resultDependence(c) != "" })
}

// InPrimaryKey tells whether the column is a part of the primary key.
func (c *Column) InPrimaryKey() bool { return c.Type.has(flagPrimary) }

// Compares tells whether Equals adds something to Where. For a text in the primary key it does,
// because Where compares by the collation.
func (c *Column) Compares() bool { return !c.InPrimaryKey() || c.Type.isText() }

// Mixes tells whether an UPDATE may assign v to the column through a CASE with other values. A CASE
// converts its results to one common type, which could change v.
func (c *Column) Mixes(v Value) bool {
	switch c.Type.Tp {
	case typeTiny, typeShort, typeInt24, typeLong, typeLonglong, typeDecimal, typeDate,
		typeDatetime, typeTimestamp:
		return true
	case typeVarchar, typeVarString, typeString, typeTinyBlob, typeMediumBlob, typeLongBlob,
		typeBlob:
		return strings.HasPrefix(c.Type.Charset, "utf8") && utf8.Valid(v.Data)
	}
	return false
}

// Equals returns the condition that the column has exactly this value.
func (c *Column) Equals(v Value) string {
	name, value := Quote(string(c.Name)), string(AppendSQL(nil, v))
	if v.Form == Null {
		return name + "<=>" + value
	}
	switch c.Type.Tp {
	case typeFloat: // servers compare it as a double
		if f, err := strconv.ParseFloat(string(v.Data), 32); err == nil {
			value = strconv.FormatFloat(f, 'e', -1, 64)
		}
	case typeVarchar, typeVarString, typeString, typeTinyBlob, typeMediumBlob, typeLongBlob,
		typeBlob:
		if c.Type.isText() && !strings.HasPrefix(c.Type.Charset, "utf8") {
			value = "BINARY CONVERT(" + value + " USING " + c.Type.Charset + ")"
		}
		if c.Type.isText() { // a collation takes 'Ann' for 'ann'
			name = "BINARY " + name
		}
	case typeVector:
		value = "VEC_FROM_TEXT(" + value + ")"
	case typeEnum, typeSet:
		n, isShared := c.Type.numberOfEmptyText()
		if isShared && len(v.Data) == 0 {
			name, value = name+"+0", fmt.Sprint(n)
		} else if v.Form == Number {
			name += "+0"
		}
	case typeBit:
		name += "+0"
		value = strconv.FormatUint(binary.BigEndian.Uint64(resizeBigEndian(v.Data, 8)), 10)
	case typeJSON: // as JSON, 1 equals 1.0; as a text, a date equals a string
		return name + "<=>" + asJSON(v) + " AND " + c.ShowsJSON(v)
	}
	return name + "<=>" + value
}

// ShowsJSON returns the condition that a JSON column has the text of a value. It also holds for
// OpaqueJSON, for which Equals does not. TiKV prints JSON in its own way, but has no JSON_PRETTY.
func (c *Column) ShowsJSON(v Value) string {
	return "BINARY JSON_PRETTY(" + Quote(string(c.Name)) + ")<=>JSON_PRETTY(" + asJSON(v) + ")"
}

// asJSON returns a value with the type JSON. MariaDB skips the comments: its JSON is text.
func asJSON(v Value) string {
	if v.Form == Expression { // a subquery stays in TiDB: TiKV refuses some paths
		return "(SELECT " + string(v.Data) + ")"
	}
	return "/*!80000 CAST(*/" + string(AppendSQL(nil, v)) + "/*!80000 AS JSON)*/"
}

// OnUpdateNow tells whether UPDATE sets the column to the present time, unless it names the column.
func (c *Column) OnUpdateNow() bool { return c.Type.has(flagOnUpdateNow) }
