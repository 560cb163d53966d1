package tidb

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file gives a row of a table its form in JSON, for diff and for the deleted-rows file.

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
	// hasMembers is true for an ENUM and a SET.
	hasMembers bool
}

// NewJSONEncoder returns the encoder for some columns.
func NewJSONEncoder(columns []*Column) JSONEncoder {
	e := make(JSONEncoder, len(columns))
	for i, c := range columns {
		e[i] = field{append(AppendJSONString(nil, []byte(c.Name)), ':'), i, c.Type.hasMembers()}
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
		b = append(b, f.name...)
		if v := values[f.column]; f.hasMembers && v.Form == Number { // a string would be a member
			b = append(b, v.Data...)
		} else {
			b = appendValue(b, v)
		}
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

// AppendJSONHex appends a JSON string with s in upper-case hex.
func AppendJSONHex(b, s []byte) []byte { return append(mvcc.AppendHex(append(b, '"'), s), '"') }
