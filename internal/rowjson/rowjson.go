// Package rowjson gives a row of a table its form in JSON, for diff and for receipts.
package rowjson

import (
	"encoding/json"
	"fmt"
	"unicode/utf8"

	"github.com/tikv-repair/tikv-repair/tidb"
)

// Row has the values of a row by the names of their columns.
type Row map[string]Value

// New returns the row with these values; nil if values is nil.
func New(columns []*tidb.Column, values []tidb.Value) Row {
	if values == nil {
		return nil
	}
	row := make(Row, len(values))
	for i, c := range columns {
		row[string(c.Name)] = Value(values[i])
	}
	return row
}

// Value is null, a string, or {"hex": …}. A number is a string, because readers of JSON round a
// BIGINT or a DECIMAL. A text is hex if it is no UTF-8, which latin1 allows.
type Value tidb.Value

// MarshalJSON implements json.Marshaler.
func (v Value) MarshalJSON() ([]byte, error) {
	switch {
	case v.Form == tidb.Null:
		return []byte("null"), nil
	case v.Form == tidb.Binary || !utf8.Valid(v.Data):
		return fmt.Appendf(nil, `{"hex":"%X"}`, v.Data), nil
	}
	return json.Marshal(string(v.Data))
}
