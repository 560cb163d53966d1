package tidb

import (
	"fmt"
	"math/big"
	"strconv"
	"strings"
)

// absentValue is the value of a column that a row lacks, because the column was added later. The
// schema has the default nearly as it was typed, and TiDB converts it to the column's type at each
// read.
//
// Source: pingcap/tidb v8.5 pkg/ddl/add_column.go (getDefaultValue), pkg/table/column.go.
func (c *Column) absentValue() Value {
	t := &c.Type
	if t.Tp == typeBit {
		// Only nil means NULL. An empty slice is the default 0.
		if c.OriginDefaultBit == nil {
			return Value{}
		}
		return Value{Binary, resizeBigEndian(c.OriginDefaultBit, int(t.Flen+7)/8)}
	}
	s, ok := c.OriginDefault.(string)
	if !ok {
		return Value{}
	}
	form := Text
	switch t.Tp {
	case typeTiny, typeShort, typeLong, typeInt24, typeLonglong, typeFloat, typeDouble:
		form = Number
	case typeYear:
		form, s = Number, fourDigitYear(s)
	case typeDecimal:
		form, s = Number, scaledDecimal(s, int(t.Decimal))
	case typeDatetime, typeTimestamp, typeTime:
		if strings.Contains(s, ":") && !strings.Contains(s, ".") {
			s = string(appendFraction([]byte(s), 0, int(t.Decimal)))
		}
		// From column version 1 on, TiDB stores the default of a TIMESTAMP in UTC. The zero date
		// has no zone.
		if t.Tp == typeTimestamp && c.Version > 0 && !strings.HasPrefix(s, "0000") {
			s += utc
		}
	case typeString:
		if !t.isText() {
			return Value{Binary, padWithZeros([]byte(s), int(t.Flen))}
		}
		s = strings.TrimRight(s, " ")
	}
	if t.isString() && !t.isText() {
		form = Binary
	}
	return Value{form, []byte(s)}
}

// defaultsToToday tells whether the column was added with DEFAULT (CURRENT_DATE). Unlike all other
// functions, TiDB has stored this one by its name, and evaluates it at each read of an older row.
func (c *Column) defaultsToToday() bool {
	return c.Type.hasDate() && c.OriginDefault == "CURRENT_DATE"
}

// midnightOf returns the beginning of a day as a value of the column.
func (c *Column) midnightOf(day string) Value {
	if c.Type.Tp == typeDate {
		return Value{Text, []byte(day)}
	}
	text := appendFraction([]byte(day+" 00:00:00"), 0, int(c.Type.Decimal))
	if c.Type.Tp == typeTimestamp {
		text = append(text, utc...)
	}
	return Value{Text, text}
}

// fourDigitYear adds the century to a year of one or two digits. As a text, 0 is the year 2000.
func fourDigitYear(s string) string {
	year, err := strconv.ParseUint(s, 10, 16)
	switch {
	case err != nil || len(s) > 2:
		return s
	case year < 70:
		return fmt.Sprint(2000 + year)
	}
	return fmt.Sprint(1900 + year)
}

// maxScale is the most digits that a DECIMAL has after the point.
const maxScale = 30

// scaledDecimal writes a number in any notation with scale digits after the point.
func scaledDecimal(s string, scale int) string {
	n, ok := new(big.Rat).SetString(strings.TrimSpace(s))
	if !ok || scale < 0 || scale > maxScale {
		return s
	}
	s = n.FloatString(scale) // rounds half away from zero, as TiDB does
	if strings.Trim(s, "-0.") == "" {
		return strings.TrimPrefix(s, "-")
	}
	return s
}
