package export

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/tidb"
	"github.com/tikv-repair/tikv-repair/tidb/rowsql"
)

// Change is how a row differs between two times.
type Change uint8

// The changes, in the order in which statements must take them back: a new row may hold a unique
// value that an old one needs.
const (
	Added Change = iota
	Changed
	Deleted
)

// changeSigns begin the lines of a diff for people.
var changeSigns = [...]byte{Added: '+', Changed: '~', Deleted: '-'}

// The two sides of a change: the indexes of the row at the earlier and at the later time.
const (
	earlier = 0
	later   = 1
)

// The values of the argument strict, which says what to do with a value that cannot be read.
const (
	failOnDamage   = true
	tolerateDamage = false
)

// Changes counts the rows of one table that differ.
type Changes struct {
	Added, Changed, Deleted int64
	Unfit                   int64 // rows that do not fit the schema: they are compared as they are
}

func (n *Changes) add(what Change) {
	*[...]*int64{Added: &n.Added, Changed: &n.Changed, Deleted: &n.Deleted}[what]++
}

// eachChange calls fn for the selected edits that have an effect, and counts them in n. See
// eachEdit.
func (c *Cluster) eachChange(ctx context.Context, from *Cluster, tables []*Table, n *Changes,
	fn func(what Change, was, now *cluster.Row) error) error {
	return c.eachEdit(ctx, from, tables, tolerateDamage, func(e edit) error {
		what, ok := e.change()
		if !ok {
			return nil
		}
		n.add(what)
		return fn(what, e.was, e.now)
	})
}

// diff finds the rows of a table that differ between from and to: two views of the same stores. It
// calls fn with the values at both times, in the order of tidb.Rows.Columns, and the key. t has the
// schema of the later view. If a column was added between the two times, its earlier value is its
// default. Call Tables on both views first.
func diff(ctx context.Context, from, to *Cluster, t *Table,
	fn func(what Change, values [2][]tidb.Value, key []byte) error) (*Changes, error) {
	n, decoders := &Changes{}, newDecoders(from, to, t, tidb.NewRows)
	defer func() { to.noteUnfit(t, n.Unfit) }()
	return n, to.eachChange(ctx, from, []*Table{t}, n, func(what Change, was,
		now *cluster.Row) error {
		var values [2][]tidb.Value
		for i, r := range []*cluster.Row{was, now} {
			if r == nil {
				continue
			}
			var err error
			if values[i], err = decoders[i].Decode(r.Key, r.Value); err != nil {
				n.Unfit++
				values[i] = nil // a default is not what the row had
			}
		}
		return fn(what, values, cmp.Or(now, was).Key)
	})
}

// newDecoders returns the decoders for the earlier and the later rows of a table.
func newDecoders(from, to *Cluster, t *Table,
	newRows func(*tidb.TableInfo) *tidb.Rows) [2]*tidb.Rows {
	before := t.Info
	if old := from.tables[t.Info.ID]; old != nil {
		before = t.Info.Before(old.Info)
	}
	decoders := [2]*tidb.Rows{newRows(before), newRows(t.Info)}
	for _, rows := range decoders {
		rows.Today = to.today()
	}
	return decoders
}

// PrintChanges prints the rows that differ, for people.
func PrintChanges(ctx context.Context, from, to *Cluster, t *Table, w io.Writer) (*Changes, error) {
	out := bufio.NewWriter(w)
	columns := tidb.NewRows(t.Info).Columns
	c, err := diff(ctx, from, to, t, func(what Change, v [2][]tidb.Value,
		key []byte) error {
		// v has the row at the earlier and at the later time. A side is nil if the row does not
		// exist then, or does not decode.
		shown := v[later]
		if what == Deleted {
			shown = v[earlier]
		}
		fmt.Fprintf(out, "%c %s", changeSigns[what], t.Name())
		lacksOldValues := what == Changed && v[earlier] == nil
		switch {
		case shown == nil || lacksOldValues:
			fmt.Fprintf(out, ": %s does not decode", t.Info.DescribeKey(key))
		case what == Changed:
			fmt.Fprintf(out, ", %s:", t.where(columns, shown, key))
			for i, c := range columns {
				if was, now := v[earlier][i], v[later][i]; !isSameValue(was, now) {
					// Package fmt would hold more copies of large values.
					for _, text := range []string{" ", string(c.Name), " ", rowsql.Literal(was),
						" -> ", rowsql.Literal(now)} {
						out.WriteString(text)
					}
				}
			}
		default:
			out.WriteString(": " + columnsText(columns, shown, nil))
		}
		return out.WriteByte('\n')
	})
	return c, errors.Join(err, errs.IO("write", "the output", out.Flush()))
}

// where names a row by its primary key.
func (t *Table) where(columns []*tidb.Column, values []tidb.Value, key []byte) string {
	return strings.ReplaceAll(t.Info.Where(columns, values, key), "`", "")
}

// columnsText returns the columns with their values, except those in omit.
func columnsText(columns []*tidb.Column, values []tidb.Value, omit []bool) string {
	var parts []string
	for i, c := range columns {
		if omit == nil || !omit[i] {
			parts = append(parts, string(c.Name)+"="+rowsql.Literal(values[i]))
		}
	}
	return strings.Join(parts, " ")
}

// Versions names a row, and returns the columns of each of its stored values. If there are several
// values, these are only the columns that differ. The text of a value that is nil, or that does not
// decode, is "".
func (t *Table) Versions(key []byte, stored [][]byte) (row string, texts []string) {
	columns := tidb.NewRows(t.Info).Columns
	var all, decoded [][]tidb.Value // all has nil where decoded has no element
	for _, b := range stored {
		values, err := tidb.NewRows(t.Info).Decode(key, b)
		if b == nil || err != nil {
			values = nil
		} else if values != nil {
			decoded = append(decoded, values)
		}
		all = append(all, values)
	}
	if len(decoded) > 0 {
		row = t.where(columns, decoded[0], key)
	}
	// equal marks the columns in which all values agree. With a single value it marks none.
	equal := make([]bool, len(columns))
	if len(decoded) > 1 {
		for i := range equal {
			differs := func(other []tidb.Value) bool {
				return !isSameValue(decoded[0][i], other[i])
			}
			equal[i] = !slices.ContainsFunc(decoded[1:], differs)
		}
	}
	texts = make([]string, len(all))
	for i, values := range all {
		if values != nil {
			texts[i] = columnsText(columns, values, equal)
		}
	}
	return row, texts
}

// isSameValue tells whether both values are NULL, or have the same text. It ignores other
// differences of Form, which come from a change of the column's type.
func isSameValue(a, b tidb.Value) bool {
	return (a.Form == tidb.Null) == (b.Form == tidb.Null) && bytes.Equal(a.Data, b.Data)
}
