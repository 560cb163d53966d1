package tidb

import (
	"encoding/hex"
	"strings"
	"unicode/utf8"
)

// This file writes names and values, for SQL and for CSV.

// Quote puts a name into backticks.
func Quote(name string) string { return "`" + strings.ReplaceAll(name, "`", "``") + "`" }

func quoteAll(names []name) string {
	var out []string
	for _, n := range names {
		out = append(out, Quote(string(n)))
	}
	return strings.Join(out, ", ")
}

// quoteText puts a text into quotes.
func quoteText(s string) string { return string(AppendSQL(nil, Value{Text, []byte(s)})) }

// AppendSQL appends a value as a literal of SQL.
func AppendSQL(dst []byte, v Value) []byte {
	switch v.Form {
	case Null:
		return append(dst, "NULL"...)
	case Number, Expression:
		return append(dst, v.Data...)
	case Binary:
		return appendHex(dst, v.Data)
	}
	if !utf8.Valid(v.Data) { // latin1 may have any bytes
		return appendHex(dst, v.Data)
	}
	return append(appendEscaped(append(dst, '\''), v.Data, &sqlEscapes), '\'')
}

var (
	sqlEscapes = [256]byte{0: '0', '\n': 'n', '\r': 'r', 0x1a: 'Z', '\'': '\'', '"': '"',
		'\\': '\\'}
	csvEscapes = [256]byte{0: '0', '\n': 'n', '\r': 'r', '"': '"', '\\': '\\'}
)

// appendEscaped appends b. If escapes[c] is not 0, it writes a backslash and escapes[c] in place of
// the byte c.
func appendEscaped(dst, b []byte, escapes *[256]byte) []byte {
	from := 0
	for i, c := range b {
		if e := escapes[c]; e != 0 {
			dst = append(append(dst, b[from:i]...), '\\', e)
			from = i + 1
		}
	}
	return append(dst, b[from:]...)
}

func appendHex(dst, b []byte) []byte {
	return append(hex.AppendEncode(append(dst, "x'"...), b), '\'')
}

// AppendCSV appends a value as TiDB Lightning reads it by default.
func AppendCSV(dst []byte, v Value) []byte {
	switch v.Form {
	case Null:
		return append(dst, `\N`...)
	case Number:
		return append(dst, v.Data...)
	}
	return append(appendEscaped(append(dst, '"'), v.Data, &csvEscapes), '"')
}
