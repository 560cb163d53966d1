package export

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/tikv-repair/tikv-repair/cluster"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// changedRow is an element of the JSON form of a diff.
type changedRow struct {
	Change     string       `json:"change"`
	Table      string       `json:"table,omitempty"`
	Key        string       `json:"key"`
	KeyDecoded mvcc.KeyInfo `json:"key_decoded"`
	// Before and After have the columns of a table, or else the stored value in hex. They are null
	// if the row does not exist at that time, or does not fit its table.
	Before any `json:"before"`
	After  any `json:"after"`
}

// PrintChangesJSON prints the rows that differ as one JSON document, a row a line. If tables is
// nil, it prints keys and values.
func PrintChangesJSON(ctx context.Context, from, to *Cluster, tables []*Table,
	w io.Writer) (all []*Changes, err error) {
	out, sep := bufio.NewWriter(w), "\n"
	fmt.Fprintf(out, `{"from_ts":"%s","from_time":%q,"to_ts":"%s","to_time":%q,"changes":[`, from.T,
		from.T.RFC3339(), to.T, to.T.RFC3339())
	put := func(what Change, table string, key []byte, before, after any) error {
		b, err := json.Marshal(changedRow{[]string{"added", "changed", "deleted"}[what], table,
			text.Hex(key), mvcc.DescribeUserKey(key), before, after})
		if err == nil {
			_, err = out.WriteString(sep + string(b))
		}
		sep = ",\n"
		return base.IO("write", "the output", err)
	}
	if tables == nil {
		all = append(all, &Changes{})
		err = to.eachChange(ctx, from, nil, false, all[0], func(what Change,
			was, now *cluster.Row) error {
			return put(what, "", cmp.Or(now, was).Key, hexValue(was), hexValue(now))
		})
	}
	for _, t := range tables {
		columns := tidb.NewRows(t.Info).Columns
		var c *Changes
		c, err = Diff(ctx, from, to, t, false, func(what Change, v [2][]tidb.Value,
			key []byte) error {
			return put(what, t.Name(), key, byColumn(columns, v[0]), byColumn(columns, v[1]))
		})
		all = append(all, c)
		if err != nil {
			break
		}
	}
	if err == nil { // after an error, the output must not look complete
		out.WriteString("\n]}\n")
	}
	return all, errors.Join(err, base.IO("write", "the output", out.Flush()))
}

func hexValue(r *cluster.Row) any {
	if r == nil {
		return nil
	}
	return text.Hex(r.Value)
}

// byColumn returns the values of a row by name. Numbers are strings, because readers of JSON round
// a BIGINT or a DECIMAL.
func byColumn(columns []*tidb.Column, values []tidb.Value) map[string]any {
	if values == nil {
		return nil
	}
	row := map[string]any{}
	for i, c := range columns {
		var v any
		switch values[i].Form {
		case tidb.Number, tidb.Text:
			v = string(values[i].Data)
		case tidb.Binary:
			v = map[string]string{"hex": text.Hex(values[i].Data)}
		}
		row[string(c.Name)] = v
	}
	return row
}
