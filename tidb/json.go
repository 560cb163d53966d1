package tidb

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"unicode/utf8"
)

// TiDB's binary JSON is a type byte and a value. Numbers are little endian. Offsets of an object or
// an array count from the first byte after its type.
//
// Source: pingcap/tidb v8.5 pkg/types/json_binary.go.
const (
	jsonObject    = 0x01
	jsonArray     = 0x03
	jsonLiteral   = 0x04
	jsonInt       = 0x09
	jsonUint      = 0x0a
	jsonDouble    = 0x0b
	jsonString    = 0x0c
	jsonOpaque    = 0x0d
	jsonDate      = 0x0e
	jsonDatetime  = 0x0f
	jsonTimestamp = 0x10
	jsonTime      = 0x11
)

// maxJSONDepth is the depth that TiDB accepts.
const maxJSONDepth = 100

var errJSON = errors.New("the JSON value does not decode")

// jsonSize returns the length of a JSON value without its type byte.
func jsonSize(kind byte, v []byte) (int, error) {
	n := -1
	switch kind {
	case jsonObject, jsonArray:
		// A container begins with its count and its total size, 4 bytes each. The size includes
		// them.
		if len(v) >= 8 && binary.LittleEndian.Uint32(v[4:]) >= 8 {
			n = int(binary.LittleEndian.Uint32(v[4:]))
		}
	case jsonLiteral:
		n = 1
	case jsonInt, jsonUint, jsonDouble, jsonDate, jsonDatetime, jsonTimestamp:
		n = 8
	case jsonTime:
		n = 12
	case jsonString, jsonOpaque:
		// A varint has the length. In an opaque value, a byte with the MySQL type comes before it.
		skip := 0
		if kind == jsonOpaque {
			skip = 1
		}
		if len(v) > skip {
			size, k := binary.Uvarint(v[skip:])
			if k > 0 && size <= uint64(len(v)) {
				n = skip + k + int(size)
			}
		}
	}
	if n < 0 || n > len(v) {
		return 0, errJSON
	}
	return n, nil
}

// jsonText appends the text of JSON values. Damaged offsets can make a value contain itself, so the
// text and the depth have a limit.
type jsonText struct {
	limit int
	// lostType is set when the text of a scalar does not show its type.
	lostType bool
}

// appendJSON appends the text of a JSON value with its type byte.
func appendJSON(dst, b []byte) ([]byte, error) { return new(jsonText).append(dst, b) }

func (t *jsonText) append(dst, b []byte) ([]byte, error) {
	if len(b) == 0 {
		return dst, errShort
	}
	t.limit = len(dst) + 32*len(b) // a small value can have a long text
	return t.appendValue(dst, b[0], b[1:], 0)
}

func (t *jsonText) appendValue(dst []byte, kind byte, v []byte, depth int) ([]byte, error) {
	n, err := jsonSize(kind, v)
	if err != nil || depth > maxJSONDepth || len(dst) > t.limit {
		return dst, errJSON
	}
	v = v[:n]
	t.lostType = t.lostType || losesType(kind, v)
	number := func() uint64 { return binary.LittleEndian.Uint64(v) }
	switch kind {
	case jsonObject, jsonArray:
		return t.appendContainer(dst, v, kind == jsonObject, depth)
	case jsonLiteral:
		if v[0] > 2 {
			return dst, errJSON
		}
		return append(dst, [...]string{"null", "true", "false"}[v[0]]...), nil
	case jsonInt:
		return strconv.AppendInt(dst, int64(number()), 10), nil
	case jsonUint:
		return strconv.AppendUint(dst, number(), 10), nil
	case jsonDouble:
		return appendJSONDouble(dst, math.Float64frombits(number()))
	case jsonString:
		_, k := binary.Uvarint(v)
		return appendJSONString(dst, v[k:]), nil
	case jsonOpaque:
		_, k := binary.Uvarint(v[1:])
		return fmt.Appendf(dst, `"base64:type%d:%s"`, v[0],
			base64.StdEncoding.EncodeToString(v[1+k:])), nil
	case jsonDate, jsonDatetime, jsonTimestamp:
		// The bit fields are, from the top: year, month, day, hour, minute, second, microsecond.
		u := number()
		dst = fmt.Appendf(dst, `"%04d-%02d-%02d`, u>>50, u>>46&15, u>>41&31)
		if kind != jsonDate {
			dst = fmt.Appendf(dst, " %02d:%02d:%02d.%06d", u>>36&31, u>>30&63, u>>24&63,
				u>>4&(1<<20-1))
		}
		return append(dst, '"'), nil
	}
	return fmt.Appendf(dst, `"%s"`, durationText(int64(number()), 6)), nil
}

// jsonElement is one element of an array or an object. value may have more bytes after its end.
type jsonElement struct {
	key   []byte // in an object
	kind  byte
	value []byte
}

// jsonElementAt returns the element i of a container.
//
// Count and size take 4 bytes each. An object then has 6 bytes for each key: offset and length.
// Each value has 5 bytes: its type, and its offset or the literal itself.
func jsonElementAt(v []byte, object bool, i int) (e jsonElement, err error) {
	count := int(binary.LittleEndian.Uint32(v))
	keys, values := 8, 8
	if object {
		values += 6 * count
	}
	if count > len(v) || values+5*count > len(v) {
		return e, errJSON
	}
	if object {
		at := int(binary.LittleEndian.Uint32(v[keys+6*i:]))
		size := int(binary.LittleEndian.Uint16(v[keys+6*i+4:]))
		if at+size > len(v) {
			return e, errJSON
		}
		e.key = v[at : at+size]
	}
	entry := v[values+5*i:][:5]
	e.kind, e.value = entry[0], entry[1:2]
	if e.kind != jsonLiteral {
		at := int(binary.LittleEndian.Uint32(entry[1:]))
		if at > len(v) {
			return e, errJSON
		}
		e.value = v[at:]
	}
	return e, nil
}

// appendContainer appends an object or an array.
func (t *jsonText) appendContainer(dst, v []byte, object bool, depth int) ([]byte, error) {
	open, end := byte('['), byte(']')
	if object {
		open, end = '{', '}'
	}
	dst = append(dst, open)
	for i := range int(binary.LittleEndian.Uint32(v)) {
		e, err := jsonElementAt(v, object, i)
		if err != nil {
			return dst, err
		}
		if i > 0 {
			dst = append(dst, ", "...)
		}
		if object {
			dst = append(appendJSONString(dst, e.key), ": "...)
		}
		if dst, err = t.appendValue(dst, e.kind, e.value, depth+1); err != nil {
			return dst, err
		}
	}
	return append(dst, end), nil
}

// appendJSONDouble appends a point to a number without a fraction. Otherwise it would be an integer
// when it is read again.
func appendJSONDouble(dst []byte, f float64) ([]byte, error) {
	if math.IsNaN(f) || math.IsInf(f, 0) {
		return dst, errJSON
	}
	format := byte('f')
	if abs := math.Abs(f); abs != 0 && (abs < 1e-6 || abs >= 1e21) {
		format = 'e'
	}
	s := strconv.FormatFloat(f, format, -1, 64)
	if !strings.ContainsAny(s, ".e") {
		s += ".0"
	}
	return append(dst, s...), nil
}

func appendJSONString(dst, s []byte) []byte {
	const hexDigits = "0123456789abcdef"
	dst = append(dst, '"')
	for len(s) > 0 {
		c := s[0]
		switch {
		case c == '"' || c == '\\':
			dst = append(dst, '\\', c)
		case c == '\n':
			dst = append(dst, `\n`...)
		case c == '\r':
			dst = append(dst, `\r`...)
		case c == '\t':
			dst = append(dst, `\t`...)
		case c < ' ':
			dst = append(dst, `\u00`...)
			dst = append(dst, hexDigits[c>>4], hexDigits[c&15])
		case c >= utf8.RuneSelf:
			r, n := utf8.DecodeRune(s)
			dst = utf8.AppendRune(dst, r) // U+FFFD for what is not UTF-8
			s = s[n:]
			continue
		default:
			dst = append(dst, c)
		}
		s = s[1:]
	}
	return append(dst, '"')
}
