package tidb

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
	"slices"
	"strconv"
	"strings"
)

// ResultSum is a checksum of the stored generated columns that depend on the writer's session. Of
// computes it from stored rows, and Query lets a server compute it from a loaded table.
//
// The sum of a row is the CRC-32 of these columns in hex, with commas between them. An integer
// primary key comes with them, so that rows cannot swap their results. ResultSum is for one
// goroutine.
type ResultSum struct {
	table *TableInfo
	rows  *Rows
	text  []byte // scratch space
}

// NewResultSum returns nil if a table has no such columns. unchecked has those that the sum omits,
// because TiDB and TiKV print their values in different ways.
func NewResultSum(t *TableInfo) (_ *ResultSum, unchecked []*Column) {
	var results []*Column
	for _, c := range NewProbe(t).Stored {
		if c.Type.Tp == typeJSON || c.Type.Tp == typeVector {
			unchecked = append(unchecked, c)
		} else {
			results = append(results, c)
		}
	}
	if len(results) == 0 {
		return nil, unchecked
	}
	return &ResultSum{table: t, rows: newRows(t, func(c *Column) bool {
		return slices.Contains(results, c) || t.PKIsHandle && c.InPrimaryKey()
	})}, unchecked
}

// floatWindow and floatScale cut the bits from 2^-30 to 2^19 out of a FLOAT or DOUBLE. Each step of
// that is exact, whereas servers differ in the digits that they print.
const floatWindow, floatScale = 1 << 20, 1 << 30

// Of returns the sum of one row. The sum of a table is that of its rows.
func (s *ResultSum) Of(key, value []byte) uint64 {
	values, _ := s.rows.Decode(key, value) // the dump reports a row that does not decode
	s.text = s.text[:0]
	for i, v := range values {
		if i > 0 {
			s.text = append(s.text, ',')
		}
		if v.Form == Null {
			s.text = append(s.text, 'N')
		} else if data := summedText(s.rows.Columns[i], v.Data); len(data) > 0 {
			s.text = fmt.Appendf(s.text, "%X", data)
		}
	}
	return uint64(crc32.ChecksumIEEE(s.text))
}

// summedText returns the bytes that summedExpression gives for a value.
func summedText(c *Column, data []byte) []byte {
	switch c.Type.Tp {
	case typeFloat, typeDouble:
		bits := 64
		if c.Type.Tp == typeFloat {
			bits = 32
		}
		f, _ := strconv.ParseFloat(string(data), bits)
		return strconv.AppendInt(nil, int64(math.Floor(math.Mod(f, floatWindow)*floatScale)), 10)
	case typeBit:
		return strconv.AppendUint(nil, binary.BigEndian.Uint64(resizeBigEndian(data, 8)), 10)
	case typeTimestamp:
		return bytes.TrimSuffix(data, []byte(utc))
	case typeYear:
		year, _ := strconv.Atoi(string(data))
		return strconv.AppendInt(nil, int64(year), 10)
	}
	return data
}

// summedExpression returns the SQL for the text of a column. "+0" removes the zeros of ZEROFILL.
func summedExpression(c *Column) string {
	name := Quote(string(c.Name))
	switch tp := c.Type.Tp; {
	case tp == typeFloat || tp == typeDouble:
		return fmt.Sprintf("CAST(CAST(FLOOR(MOD(%s,%d)*%d) AS SIGNED) AS CHAR)", name, floatWindow,
			floatScale)
	case integerBits[tp] > 0 || tp == typeDecimal || tp == typeBit || tp == typeYear:
		return "CAST(" + name + "+0 AS CHAR)"
	case c.Type.isString() && !c.Type.isText():
		return name
	}
	return "CAST(" + name + " AS CHAR)"
}

// Query returns the SELECT of the table's sum. Its session must have UTC and utf8mb4.
func (s *ResultSum) Query() string {
	var parts []string
	for _, c := range s.rows.Columns {
		parts = append(parts, "IFNULL(HEX("+summedExpression(c)+"),'N')")
	}
	return fmt.Sprintf("SELECT IFNULL(SUM(CRC32(CONCAT_WS(',',%s))),0) FROM %s",
		strings.Join(parts, ","), Quote(string(s.table.Name)))
}
