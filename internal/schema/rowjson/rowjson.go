// Package rowjson gives a row of a table its form in JSON, for diff and for receipts.
package rowjson

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/tikv-repair/tikv-repair/tidb"
)

// Row is a JSON object with the values of a row, sorted by the names of their columns. It is
// encoded at once, because a map is too slow for millions of rows.
type Row = json.RawMessage

// New returns the row with these values; nil if values is nil.
func New(columns []*tidb.Column, values []tidb.Value) Row {
	if values == nil {
		return nil
	}
	order, size := make([]int, len(columns)), len("{}")
	for i, c := range columns {
		order[i], size = i, size+len(c.Name)+len(values[i].Data)+len(`"":null,`)
	}
	slices.SortFunc(order,
		func(i, j int) int { return cmp.Compare(columns[i].Name, columns[j].Name) })
	row := append(make(Row, 0, size), '{')
	for n, i := range order {
		if n > 0 {
			row = append(row, ',')
		}
		row = append(appendString(row, []byte(columns[i].Name)), ':')
		row = appendValue(row, values[i])
	}
	return append(row, '}')
}

// appendValue appends null, a string, or {"hex": …}. A number is a string, because readers of JSON
// round a BIGINT or a DECIMAL. A text is hex if it is no UTF-8, which latin1 allows.
func appendValue(b []byte, v tidb.Value) []byte {
	switch {
	case v.Form == tidb.Null:
		return append(b, "null"...)
	case v.Form == tidb.Binary || !utf8.Valid(v.Data):
		return fmt.Appendf(b, `{"hex":"%X"}`, v.Data)
	}
	return appendString(b, v.Data)
}

// appendString appends s as json.Marshal would.
func appendString(b, s []byte) []byte {
	if slices.ContainsFunc(s, mayNeedEscape) {
		quoted, _ := json.Marshal(string(s)) // no string fails
		return append(b, quoted...)
	}
	return append(append(append(b, '"'), s...), '"')
}

func mayNeedEscape(c byte) bool {
	return c < ' ' || c > '~' || c == '"' || c == '\\' || c == '<' || c == '>' || c == '&'
}
