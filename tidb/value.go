package tidb

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

var (
	errMisfit = errors.New("the stored value is not of the column's type")
	// With this error, the value is the text with a mark for each wrong byte.
	errNotText = errors.New("the stored text is not UTF-8")
)

// integerBits is the size of the integers of a type; 0 for other types.
var integerBits = [256]int{typeTiny: 8, typeShort: 16, typeInt24: 24, typeLong: 32,
	typeLonglong: 64}

// roundsTwice is the one FLOAT that its shortest text does not bring back: a server reads that text
// as a DOUBLE first.
const roundsTwice float32 = 7.038531e-26

// appendValue appends the text of a stored value.
func (t *FieldType) appendValue(dst []byte, d datum) (Form, []byte, error) {
	switch t.Tp {
	case typeTiny, typeShort, typeLong, typeInt24, typeLonglong:
		return t.appendInteger(dst, d)
	case typeYear:
		// A YEAR is 0, or from 1901 to 2155.
		isInteger := d.kind == kindInt || d.kind == kindUint
		inRange := 1901 <= d.i && d.i <= 2155
		isYear := d.i == 0 || inRange
		if !isInteger || !isYear {
			return Null, dst, errMisfit
		}
		// Pad to four digits: from CSV, a plain 0 would load as the year 2000.
		return Number, fmt.Appendf(dst, "%04d", d.i), nil
	case typeFloat, typeDouble:
		if d.kind != kindFloat || math.IsNaN(d.f) || math.IsInf(d.f, 0) {
			return Null, dst, errMisfit
		}
		bits := 64
		if t.Tp == typeFloat && float32(math.Abs(d.f)) != roundsTwice {
			bits = 32
		}
		format := byte('f')
		if abs := math.Abs(d.f); abs != 0 && (abs < 1e-5 || abs >= 1e15) {
			format = 'e'
		}
		return Number, strconv.AppendFloat(dst, d.f, format, -1, bits), nil
	case typeDecimal:
		if d.kind != kindDecimal {
			return Null, dst, errMisfit
		}
		return Number, append(dst, roundDecimal(d.text, int(t.Decimal))...), nil
	case typeDate, typeDatetime, typeTimestamp:
		if d.kind != kindUint {
			return Null, dst, errMisfit
		}
		dst, err := t.appendTime(dst, d.u)
		return Text, dst, err
	case typeTime:
		if d.kind != kindDuration && d.kind != kindInt {
			return Null, dst, errMisfit
		}
		return Text, append(dst, durationText(d.i, int(t.Decimal))...), nil
	case typeBit, typeEnum, typeSet:
		if d.kind != kindUint {
			return Null, dst, errMisfit
		}
		return t.appendBitEnumOrSet(dst, d.u)
	case typeJSON:
		if d.kind != kindJSON {
			return Null, dst, errMisfit
		}
		dst, err := appendJSON(dst, d.b)
		return Text, dst, err
	case typeVector:
		if d.kind != kindVector {
			return Null, dst, errMisfit
		}
		dst, err := appendVector(dst, d.b)
		return Text, dst, err
	}
	if d.kind != kindBytes {
		return Null, dst, errMisfit
	}
	if t.isText() {
		if !utf8.Valid(d.b) && t.Charset != "latin1" && t.Charset != "ascii" {
			return Text, append(dst, bytes.ToValidUTF8(d.b, []byte("\uFFFD"))...), errNotText
		}
		return Text, append(dst, d.b...), nil
	}
	if t.Tp == typeString {
		return Binary, append(dst, padWithZeros(d.b, int(t.Flen))...), nil
	}
	return Binary, append(dst, d.b...), nil
}

func (t *FieldType) appendInteger(dst []byte, d datum) (Form, []byte, error) {
	if d.kind != kindInt && d.kind != kindUint {
		return Null, dst, errMisfit
	}
	bits := integerBits[t.Tp]
	if t.has(flagUnsigned) {
		if bits < 64 && d.u>>bits != 0 {
			return Null, dst, errMisfit
		}
		return Number, strconv.AppendUint(dst, d.u, 10), nil
	}
	if d.kind == kindUint && d.u > math.MaxInt64 {
		return Null, dst, errMisfit
	}
	// A signed number fits if all bits from the type's sign bit upwards are equal.
	if bits < 64 && d.i>>(bits-1) != d.i>>63 {
		return Null, dst, errMisfit
	}
	return Number, strconv.AppendInt(dst, d.i, 10), nil
}

// appendBitEnumOrSet appends a BIT, an ENUM or a SET.
func (t *FieldType) appendBitEnumOrSet(dst []byte, u uint64) (Form, []byte, error) {
	switch t.Tp {
	case typeBit:
		n := int(t.Flen+7) / 8
		return Binary, append(dst, resizeBigEndian(binary.BigEndian.AppendUint64(nil, u), n)...),
			nil
	case typeEnum:
		if u > uint64(len(t.Elems)) {
			return Null, dst, fmt.Errorf("there is no element %d", u)
		}
		if u > 0 { // 0 is the empty string of a failed insert
			dst = append(dst, t.Elems[u-1]...)
		}
		return Text, dst, nil
	}
	if len(t.Elems) < 64 && u>>len(t.Elems) != 0 {
		return Null, dst, fmt.Errorf("the set has no elements %b", u)
	}
	var in []string
	for i, e := range t.Elems {
		if u>>i&1 == 1 {
			in = append(in, e)
		}
	}
	return Text, append(dst, strings.Join(in, ",")...), nil
}

// exceedsCharset tells whether a text has characters that ascii, or the utf8 of three bytes, lacks.
func (t *FieldType) exceedsCharset(text []byte) bool {
	const firstOfFourBytes = 0xF0
	switch t.Charset {
	case "ascii":
		return slices.Max(text) >= utf8.RuneSelf
	case "utf8":
		return slices.Max(text) >= firstOfFourBytes
	}
	return false
}

// numberOfEmptyText returns the number that TiDB stores for the empty text. isShared is true for an
// ENUM or a SET with an empty member. Then two values have that text: this member, and 0.
func (t *FieldType) numberOfEmptyText() (n uint64, isShared bool) {
	i := slices.Index(t.Elems, "")
	if t.Tp == typeEnum {
		return uint64(i + 1), i >= 0
	}
	return 0, t.Tp == typeSet && i >= 0
}

// appendTime appends a date and time from its packed form.
//
// Source: pingcap/tidb v8.5 pkg/types/time.go (FromPackedUint).
func (t *FieldType) appendTime(dst []byte, p uint64) ([]byte, error) {
	// From the lowest bit: microsecond (24 bits), second (6), minute (6), hour (5), day (5), and
	// year*13 + month.
	micro, p := p&(1<<24-1), p>>24
	second, minute, hour, p := p&63, p>>6&63, p>>12&31, p>>17
	day, p := p&31, p>>5
	month, year := p%13, p/13
	if year > 9999 || hour > 23 || minute > 59 || second > 59 || micro > 999999 {
		return dst, errors.New("the stored value is no time")
	}
	dst = append(appendDigits(dst, year, 4), '-')
	dst = appendDigits(append(appendDigits(dst, month, 2), '-'), day, 2)
	if t.Tp == typeDate {
		return dst, nil
	}
	dst = append(appendDigits(append(dst, ' '), hour, 2), ':')
	dst = appendDigits(append(appendDigits(dst, minute, 2), ':'), second, 2)
	dst = appendFraction(dst, micro, int(t.Decimal))
	if t.Tp == typeTimestamp && year > 0 {
		dst = append(dst, utc...)
	}
	return dst, nil
}

// utc ends the text of a TIMESTAMP. Without it, TiDB Lightning and IMPORT INTO would read the time
// in the zone of their cluster. MariaDB ignores it, and is told the zone before.
const utc = "+00:00"

// appendDigits appends the last width digits of n, at most nine.
func appendDigits(dst []byte, n uint64, width int) []byte {
	dst = append(dst, "000000000"[:width]...)
	for i := len(dst) - 1; n > 0 && i >= len(dst)-width; i-- {
		dst[i] += byte(n % 10)
		n /= 10
	}
	return dst
}

func appendFraction(dst []byte, micro uint64, digits int) []byte {
	if digits <= 0 {
		return dst
	}
	dst = appendDigits(append(dst, '.'), micro, 6)
	return dst[:len(dst)-6+min(digits, 6)]
}

func durationText(nanos int64, digits int) string {
	sign := ""
	if nanos < 0 {
		sign, nanos = "-", -nanos
	}
	micro := uint64(nanos) / 1000
	s := micro / 1e6
	text := fmt.Sprintf("%s%02d:%02d:%02d", sign, s/3600, s/60%60, s%60)
	return string(appendFraction([]byte(text), micro%1e6, digits))
}

func appendVector(dst, b []byte) ([]byte, error) {
	if len(b) < 4 || uint64(len(b)) != 4+4*uint64(binary.LittleEndian.Uint32(b)) {
		return dst, errors.New("the stored value is no vector")
	}
	dst = append(dst, '[')
	for i := 4; i < len(b); i += 4 {
		if i > 4 {
			dst = append(dst, ',')
		}
		f := math.Float32frombits(binary.LittleEndian.Uint32(b[i:]))
		dst = strconv.AppendFloat(dst, float64(f), 'g', -1, 32)
	}
	return append(dst, ']'), nil
}
