package tidb

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// This file writes the conditions with which SQL finds a row, and compares its values.

// Where returns the condition that finds a row by its key. Columns and values are those of Rows.
func (t *TableInfo) Where(columns []*Column, values []Value, key []byte) string {
	var parts []string
	for i, c := range columns {
		if c.InPrimaryKey() {
			parts = append(parts, c.Finds(values[i]))
		}
	}
	if len(parts) == 0 {
		return fmt.Sprint("_tidb_rowid=", HiddenID(key))
	}
	return strings.Join(parts, " AND ")
}

// Finds returns the condition that an index on the column can serve. It compares a text by its
// collation.
func (c *Column) Finds(v Value) string {
	if _, sharesText := c.Type.numberOfEmptyText(); sharesText || c.Type.Tp == typeFloat {
		return c.Equals(v)
	}
	if c.Type.Tp == typeBit {
		v = Value{Number, []byte(bitNumber(v))}
	}
	return Quote(string(c.Name)) + "=" + string(AppendSQL(nil, v))
}

// HiddenID returns the hidden number of a row whose table has no clustered primary key.
func HiddenID(key []byte) int64 {
	_, handle := SplitRow(key)
	return int64(binary.BigEndian.Uint64(handle) ^ 1<<63)
}

func bitNumber(v Value) string {
	return strconv.FormatUint(binary.BigEndian.Uint64(resizeBigEndian(v.Data, 8)), 10)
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

// IsText tells whether the values are strings with a collation.
func (c *Column) IsText() bool { return c.Type.isText() }

// IsJSON tells whether the column has that type.
func (c *Column) IsJSON() bool { return c.Type.Tp == typeJSON }

// IsFloat tells whether the column is a FLOAT or a DOUBLE.
func (c *Column) IsFloat() bool { return c.Type.Tp == typeFloat || c.Type.Tp == typeDouble }

// IsNumber tells whether SQL can add the values of the column.
func (c *Column) IsNumber() bool {
	return integerBits[c.Type.Tp] > 0 || c.Type.Tp == typeDecimal || c.Type.Tp == typeYear ||
		c.IsFloat()
}

// Mixes tells whether an UPDATE may assign v to the column through a CASE with other values. A CASE
// converts its results to one common type, which could change v.
func (c *Column) Mixes(v Value) bool {
	switch t := &c.Type; {
	case v.Form == Null || t.hasDate() || t.Tp == typeTime || c.IsNumber():
		return true
	case t.isText():
		return strings.HasPrefix(t.Charset, "utf8") && utf8.Valid(v.Data)
	case t.isString():
		return v.Form == Binary
	case t.hasMembers() || t.Tp == typeJSON:
		return v.Form == Text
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
		switch n, isShared := c.Type.numberOfEmptyText(); {
		case v.Form == Number:
			name += "+0"
		case isShared && len(v.Data) == 0:
			name, value = name+"+0", fmt.Sprint(n)
		case isShared && c.Type.Tp == typeSet: // MySQL does not show the empty member
			for member := range strings.SplitSeq(string(v.Data), ",") {
				n |= 1 << uint(slices.Index(c.Type.Elems, member))
			}
			name, value = name+"+0", fmt.Sprint(n)
		}
	case typeBit:
		name, value = name+"+0", bitNumber(v)
	case typeJSON: // as JSON, 1 equals 1.0; as a text, a date equals a string
		return c.MeansJSON(v) + " AND " + c.ShowsJSON(v)
	}
	return name + "<=>" + value
}

// MeansJSON returns the condition that a JSON column equals a value by the rules of JSON.
func (c *Column) MeansJSON(v Value) string { return Quote(string(c.Name)) + "<=>" + asJSON(v) }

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
	return "/*!50708 CAST(*/" + string(AppendSQL(nil, v)) + "/*!50708 AS JSON)*/"
}

// OnUpdateNow tells whether UPDATE sets the column to the present time, unless it names the column.
func (c *Column) OnUpdateNow() bool { return c.Type.has(flagOnUpdateNow) }

// InZone returns a TIMESTAMP as a local time without an offset, and other values unchanged. A nil
// zone is UTC.
func (c *Column) InZone(v Value, zone *time.Location) Value {
	if c.Type.Tp != typeTimestamp {
		return v
	}
	at, err := time.Parse(time.DateTime+"Z07:00", string(v.Data))
	if err != nil { // NULL, or the zero date
		return v
	}
	return Value{Text, at.In(cmp.Or(zone, time.UTC)).AppendFormat(nil, time.DateTime+".999999")}
}
