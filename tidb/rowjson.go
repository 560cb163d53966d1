package tidb

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"slices"
	"strings"
	"unicode/utf8"
)

// This file gives a row of a table its form in JSON, for diff and for receipts.

// JSONRow is a JSON object with the values of a row, sorted by the names of their columns. It is
// encoded at once, because a map is too slow for millions of rows.
type JSONRow = json.RawMessage

// NewJSONRow returns the row with these values; nil if values is nil.
func NewJSONRow(columns []*Column, values []Value) JSONRow {
	if values == nil {
		return nil
	}
	return NewJSONEncoder(columns).Append(nil, values)
}

// JSONEncoder encodes many rows with the same columns.
type JSONEncoder []field

// field is one column of an Encoder. name is its name in JSON, with the colon.
type field struct {
	name   []byte
	column int
}

// NewJSONEncoder returns the encoder for some columns.
func NewJSONEncoder(columns []*Column) JSONEncoder {
	e := make(JSONEncoder, len(columns))
	for i, c := range columns {
		e[i] = field{append(AppendJSONString(nil, []byte(c.Name)), ':'), i}
	}
	slices.SortFunc(e,
		func(a, b field) int { return cmp.Compare(columns[a.column].Name, columns[b.column].Name) })
	return e
}

// Append appends the Row with these values, which are in the order of the columns.
func (e JSONEncoder) Append(b []byte, values []Value) []byte {
	b = append(b, '{')
	for n, f := range e {
		if n > 0 {
			b = append(b, ',')
		}
		b = appendValue(append(b, f.name...), values[f.column])
	}
	return append(b, '}')
}

// appendValue appends null, a string, or {"hex": …}. A number is a string, because readers of JSON
// round a BIGINT or a DECIMAL. A text is hex if it is no UTF-8, which latin1 allows.
func appendValue(b []byte, v Value) []byte {
	switch {
	case v.Form == Null:
		return append(b, "null"...)
	case v.Form != Binary && isPlain(v.Data):
		return appendQuoted(b, v.Data)
	case v.Form == Binary || !utf8.Valid(v.Data):
		return append(AppendJSONHex(append(b, `{"hex":`...), v.Data), '}')
	}
	return AppendJSONString(b, v.Data)
}

// AppendJSONString appends s as json.Marshal would encode that string.
func AppendJSONString(b, s []byte) []byte {
	if isPlain(s) {
		return appendQuoted(b, s)
	}
	quoted, _ := json.Marshal(string(s)) // no string fails
	return append(b, quoted...)
}

func appendQuoted(b, s []byte) []byte { return append(append(append(b, '"'), s...), '"') }

// isPlain tells whether s is ASCII, and json.Marshal would escape none of it.
func isPlain(s []byte) bool {
	var special byte
	for ; len(s) >= 4; s = s[4:] {
		special |= isSpecial[s[0]] | isSpecial[s[1]] | isSpecial[s[2]] | isSpecial[s[3]]
	}
	for _, c := range s {
		special |= isSpecial[c]
	}
	return special == 0
}

// isSpecial is 0 for the bytes that isPlain accepts, and 1 for the others.
var isSpecial = func() (table [256]byte) {
	for c := range table {
		if c < ' ' || c > '~' || strings.ContainsRune(`"\<>&`, rune(c)) {
			table[c] = 1
		}
	}
	return table
}()

// AppendJSONHex appends a JSON string with s in upper-case hex. Half of a deleted-rows file is hex,
// so this converts four bytes at a time.
func AppendJSONHex(b, s []byte) []byte {
	from := len(b)
	b = slices.Grow(b, 2*len(s)+len(`""`))[:from+2*len(s)+len(`""`)]
	b[from], b[len(b)-1] = '"', '"'
	out := b[from+1:]
	for ; len(s) >= 4 && len(out) >= 8; s, out = s[4:], out[8:] {
		binary.LittleEndian.PutUint64(out, uint64(hexDigits[s[0]])|uint64(hexDigits[s[1]])<<16|
			uint64(hexDigits[s[2]])<<32|uint64(hexDigits[s[3]])<<48)
	}
	for i, c := range s {
		binary.LittleEndian.PutUint16(out[2*i:], hexDigits[c])
	}
	return b
}

// hexDigits has the two digits of each byte, the first one in the lower half.
var hexDigits = func() (table [256]uint16) {
	const digits = "0123456789ABCDEF"
	for c := range table {
		table[c] = uint16(digits[c>>4]) | uint16(digits[c&15])<<8
	}
	return table
}()
