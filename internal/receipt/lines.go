package receipt

import (
	"bufio"
	"context"
	"encoding/json"
	"io"

	"github.com/tikv-repair/tikv-repair/cluster"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/internal/price"
	"github.com/tikv-repair/tikv-repair/internal/rowjson"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// line is one version in a receipt. docs/runbooks/deleted-rows.md explains the fields to users.
type line struct {
	CommitTS   mvcc.TS `json:"commit_ts"`
	CommitTime string  `json:"commit_time"`
	// Transaction is its start_ts.
	Transaction mvcc.TS `json:"transaction"`
	Table       string  `json:"table"`
	Partition   string  `json:"partition,omitempty"`
	Change      string  `json:"change"` // put, delete
	// Row is absent for a Delete, and if the value fits no schema.
	Row        rowjson.Row  `json:"row,omitempty"`
	Key        string       `json:"key"`
	KeyDecoded mvcc.KeyInfo `json:"key_decoded"`
	// Value has the stored bytes, also beside Row: a schema that lags does not know all columns.
	Value *string `json:"value,omitempty"`
	// Unreadable replaces Row and Value if damage has taken the value from all replicas.
	Unreadable bool `json:"unreadable,omitempty"`
}

// WriteLines writes the versions of rows, and returns their number. As in the price, reported names
// the tables that the schema lacks: only a replica that lags may still know them.
func WriteLines(ctx context.Context, newer cluster.Newer, schema price.Schema,
	reported map[int64]plan.TableName, w io.Writer) (n int64, err error) {
	out := bufio.NewWriterSize(w, 64<<10)
	lines := json.NewEncoder(out)
	d := describer{schema, reported, map[*tidb.TableInfo]*tidb.Rows{}}
	err = newer.Each(ctx, cluster.NewerOptions{Rows: true}, func(v *cluster.NewerVersion) error {
		n++
		return base.IO("write", "the deleted rows", lines.Encode(d.describe(&v.Row)))
	})
	if err != nil {
		return n, err
	}
	return n, base.IO("write", "the deleted rows", out.Flush())
}

// describer turns versions into lines.
type describer struct {
	schema   price.Schema
	reported map[int64]plan.TableName
	decoders map[*tidb.TableInfo]*tidb.Rows
}

// describe returns the line of a version. It is valid until the next call.
func (d describer) describe(v *cluster.Row) line {
	key := mvcc.DescribeUserKey(v.Key)
	l := line{CommitTS: v.CommitTS, CommitTime: v.CommitTS.RFC3339(), Transaction: v.StartTS,
		Table: key.Space(), Change: "put", Key: text.Hex(v.Key), KeyDecoded: key}
	table := d.schema.At(v.Key, v.CommitTS)
	var name plan.TableName
	if table != nil {
		name = table.TableName
	} else if key.KeyspaceID == nil {
		name = d.reported[key.TableID]
	}
	if name.Name != "" {
		l.Table, l.Partition = name.DB+"."+name.Name, name.Partition
	}
	switch {
	case v.Deleted:
		l.Change = "delete"
	case v.Err != nil:
		l.Unreadable = true
	default:
		l.Value = new(text.Hex(v.Value))
		if table != nil && key.Kind == mvcc.KeyRow {
			l.Row = d.decodeRow(table.Info, v)
		}
	}
	return l
}

// decodeRow returns the columns of a row by name; nil if the row does not fit its table.
func (d describer) decodeRow(table *tidb.TableInfo, v *cluster.Row) rowjson.Row {
	if d.decoders[table] == nil {
		d.decoders[table] = tidb.NewRows(table)
	}
	rows := d.decoders[table]
	values, err := rows.Decode(v.Key, v.Value)
	if err != nil {
		return nil
	}
	return rowjson.New(rows.Columns, values)
}
