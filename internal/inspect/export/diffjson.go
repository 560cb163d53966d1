package export

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/mvcc"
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
// nil, it prints keys and values. After AddOtherKeys, those follow the tables. The document ends
// with the doubts of Judge.
func PrintChangesJSON(ctx context.Context, from, to *Cluster, tables []*Table,
	w io.Writer) (all []*Changes, err error) {
	out := bufio.NewWriter(w)
	fmt.Fprintf(out, `{"from_ts":"%s","from_time":%q,"to_ts":"%s","to_time":%q,"changes":[`, from.T,
		from.T.RFC3339(), to.T, to.T.RFC3339())
	all, err = diffAsJSON(ctx, from, to, tables, &changeList{out: out, separator: "\n"})
	if err == nil { // after an error, the output must not look complete
		err = endChanges(ctx, to, tables, out)
	}
	flushErr := errs.IO("write", "the output", out.Flush())
	return all, errors.Join(err, flushErr)
}

func endChanges(ctx context.Context, c *Cluster, tables []*Table, out *bufio.Writer) error {
	v, err := c.Judge(ctx, tables)
	if err != nil {
		return err
	}
	doubts, err := json.Marshal(v.Doubts)
	fmt.Fprintf(out, "\n],\"incomplete\":%s}\n", doubts)
	return err
}

// diffAsJSON adds the rows that differ to list, and returns the counts of each table. After an
// error, it returns the counts so far.
func diffAsJSON(ctx context.Context, from, to *Cluster, tables []*Table,
	list *changeList) ([]*Changes, error) {
	var all []*Changes
	for _, t := range tables {
		columns := tidb.NewRows(t.Info).Columns
		add := func(what Change, values [2][]tidb.Value, key []byte) error {
			return list.add(what, t, key, tidb.NewJSONRow(columns, values[earlier]),
				tidb.NewJSONRow(columns, values[later]))
		}
		counts, err := diff(ctx, from, to, t, add)
		all = append(all, counts)
		if err != nil {
			return all, err
		}
	}
	if tables != nil && to.otherKeys == nil {
		return all, nil
	}
	counts := &Changes{}
	add := func(what Change, was, now *cluster.Row) error {
		return list.add(what, nil, cmp.Or(now, was).Key, hexValue(was), hexValue(now))
	}
	err := to.eachChange(ctx, from, nil, counts, add)
	return append(all, counts), err
}

// changeList writes the elements of the JSON array "changes".
type changeList struct {
	out       *bufio.Writer
	separator string // comes before the next element
}

var changeNames = [...]string{Added: "added", Changed: "changed", Deleted: "deleted"}

// add writes one change. t is nil for a key that is read without tables.
func (l *changeList) add(what Change, t *Table, key []byte, before, after any) error {
	table, describe := "", mvcc.DescribeUserKey
	if t != nil {
		table, describe = t.Name(), t.Info.DescribeKey
	}
	b, err := json.Marshal(changedRow{changeNames[what], table, humanize.Hex(key), describe(key),
		before, after})
	if err != nil {
		return errs.IO("write", "the output", err)
	}
	_, err = l.out.WriteString(l.separator + string(b))
	l.separator = ",\n"
	return errs.IO("write", "the output", err)
}

func hexValue(r *cluster.Row) any {
	if r == nil {
		return nil
	}
	return humanize.Hex(r.Value)
}
