package receipt

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"io"

	"github.com/tikv-repair/tikv-repair/cluster"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/internal/dataloss/price"
	"github.com/tikv-repair/tikv-repair/internal/schema/rowjson"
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

	// These are the same for the previous version. Before is null if the row did not exist.
	Before           rowjson.Row `json:"before,omitempty"`
	BeforeValue      *string     `json:"before_value,omitempty"`
	BeforeUnreadable bool        `json:"before_unreadable,omitempty"`

	// Handle repeats that of KeyDecoded as a string, because readers of JSON round large numbers.
	Handle *int64 `json:"handle,omitempty,string"`
	// Partial: the transaction is known to have more keys than the surviving stores have.
	Partial bool `json:"partial,omitempty"`
}

// Content describes the lines of one rewind.
type Content struct {
	T      mvcc.TS
	Schema price.Schema
	// Reported names the tables that Schema is missing: only a replica that lags may know them.
	Reported map[int64]plan.TableName
	// Partial has the start_ts of the transactions that are known to be partially committed.
	Partial map[mvcc.TS]bool
}

// WriteLines writes the versions of rows, and returns their number.
func (c Content) WriteLines(ctx context.Context, newer cluster.Newer, w io.Writer) (int64, error) {
	out := bufio.NewWriterSize(w, 64<<10)
	lw := &lineWriter{Content: c, out: json.NewEncoder(out), decoders: decoders{}}
	query := cluster.NewerOptions{Rows: true, Previous: true}
	if err := newer.Each(ctx, query, lw.add); err != nil {
		return lw.lines, err
	}
	err := cmp.Or(lw.writeHeld(nil), base.IO("write", "the deleted rows", out.Flush()))
	return lw.lines, err
}

// lineWriter turns versions into lines. They come by key, the newest first. So it holds each one
// until the next shows what the row was before.
type lineWriter struct {
	Content
	out      *json.Encoder
	lines    int64
	held     cluster.Row // none if its CommitTS is 0
	decoders decoders
}

func (w *lineWriter) add(v *cluster.NewerVersion) error {
	if err := w.writeHeld(&v.Row); err != nil || v.CommitTS <= w.T {
		return err
	}
	key, value := append(w.held.Key[:0], v.Key...), append(w.held.Value[:0], v.Value...)
	w.held = v.Row
	w.held.Key, w.held.Value = key, value
	return nil
}

// writeHeld writes the line of the held version, if there is one. next is nil at the end.
func (w *lineWriter) writeHeld(next *cluster.Row) error {
	v := &w.held
	if v.CommitTS == 0 {
		return nil
	}
	table := w.Schema.At(v.Key, v.CommitTS)
	l := w.describe(v, table)
	switch {
	case next == nil || next.Deleted || !bytes.Equal(next.Key, v.Key):
		l.Before = rowjson.Row("null")
	case next.Err != nil:
		l.BeforeUnreadable = true
	default:
		l.BeforeValue, l.Before = new(text.Hex(next.Value)), w.decoders.decode(table, next)
	}
	w.lines++
	v.CommitTS = 0
	return base.IO("write", "the deleted rows", w.out.Encode(&l))
}

// describe returns the line of a version, without the previous row. table may be nil.
func (w *lineWriter) describe(v *cluster.Row, table *price.Definition) line {
	key := mvcc.DescribeUserKey(v.Key)
	l := line{CommitTS: v.CommitTS, CommitTime: v.CommitTS.RFC3339(), Transaction: v.StartTS,
		Table: key.Space(), Change: "put", Key: text.Hex(v.Key), KeyDecoded: key,
		Handle: key.Handle, Partial: w.Partial[v.StartTS]}
	var name plan.TableName
	if table != nil {
		name = table.TableName
	} else if key.KeyspaceID == nil {
		name = w.Reported[key.TableID]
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
		l.Value, l.Row = new(text.Hex(v.Value)), w.decoders.decode(table, v)
	}
	return l
}

// decoders has a decoder of rows for each definition of a table.
type decoders map[*tidb.TableInfo]*tidb.Rows

// decode returns the columns of a row by name. It returns nil if table is nil, or if the version is
// no row of that table.
func (d decoders) decode(table *price.Definition, v *cluster.Row) rowjson.Row {
	if table == nil || mvcc.DescribeUserKey(v.Key).Kind != mvcc.KeyRow {
		return nil
	}
	if d[table.Info] == nil {
		d[table.Info] = tidb.NewRows(table.Info)
	}
	rows := d[table.Info]
	values, err := rows.Decode(v.Key, v.Value)
	if err != nil {
		return nil
	}
	return rowjson.New(rows.Columns, values)
}
