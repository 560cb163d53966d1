package export

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tidb"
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

// Changes counts the rows of one table that differ.
type Changes struct {
	Table                   *Table
	Added, Changed, Deleted int64
	Unfit                   int64 // rows that do not fit the schema: they are compared as they are
	Gaps                    []Gap
}

// side is one of the two times.
type side struct {
	rows  *scan.Rows
	more  bool
	value []byte
	whole bool // a value that cannot be read ends the comparison
}

func (s *side) next() (err error) {
	if s.more = s.rows.Next(); !s.more {
		return s.rows.Err()
	}
	if s.value, err = s.rows.Value(); base.Unreadable(err) && !s.whole {
		return nil // it does not decode either, and is counted then
	}
	return err
}

// differ finds the rows that differ.
type differ struct {
	c      *Changes
	whole  bool
	others map[string]bool // keys to leave out
	found  func(what Change, a, b *side) error
}

func (c *Changes) count(what Change) {
	switch what {
	case Added:
		c.Added++
	case Changed:
		c.Changed++
	case Deleted:
		c.Deleted++
	}
}

// Diff finds the rows of a table that differ between from and to: two views of the same stores. It
// calls fn with the values at both times, in the order of tidb.Rows.Columns, and the key. The table
// is that of to, so a column that was added since has its default before. Tables must have been
// called for both. If whole is set, damage is an error, and not counted as Unfit.
func Diff(ctx context.Context, from, to *Cluster, t *Table, whole bool, m *scan.Meter,
	fn func(what Change, values [2][]tidb.Value, key []byte) error) (*Changes, error) {
	before := t.Info
	if old := from.tables[t.Info.ID]; old != nil {
		before = t.Info.Before(old.Info)
	}
	decoders := [2]*tidb.Rows{tidb.NewRows(before), tidb.NewRows(t.Info)}
	d := &differ{c: &Changes{Table: t}, whole: whole, others: to.others}
	d.found = func(what Change, a, b *side) error {
		var values [2][]tidb.Value
		var key []byte
		for i, s := range []*side{a, b} {
			if s == nil {
				continue
			}
			var err error
			key = s.rows.UserKey()
			if values[i], err = decoders[i].Decode(key, s.value); err != nil {
				d.c.Unfit++
				values[i] = nil // a default is not what the row had
			}
		}
		return fn(what, values, key)
	}
	chunks, gaps, err := to.rows(t, 1<<62)
	if err != nil {
		return nil, err
	}
	d.c.Gaps = gaps
	for _, k := range chunks {
		old := chunk{view: from.viewLike(to, k.view), slice: k.slice}
		if err := d.chunk(ctx, old, k, m); err != nil {
			return nil, err
		}
	}
	return d.c, nil
}

// viewLike returns the view of c on the same store as a view of another cluster.
func (c *Cluster) viewLike(other *Cluster, v *scan.View) *scan.View {
	for i := range other.views {
		if other.views[i] == v {
			return c.views[i]
		}
	}
	return nil
}

func (d *differ) chunk(ctx context.Context, from, to chunk, m *scan.Meter) (err error) {
	var sides [2]*side
	for i, k := range []chunk{from, to} {
		rows, e := k.view.SliceRows([]scan.Slice{k.slice})
		if e != nil {
			return errors.Join(err, e)
		}
		defer func() {
			if e := rows.Close(); err == nil {
				err = e
			}
		}()
		rows.Watch(ctx, m)
		m = nil // the second one reads the same tables
		sides[i] = &side{rows: rows, whole: d.whole}
		if err := sides[i].next(); err != nil {
			return err
		}
	}
	for a, b := sides[0], sides[1]; a.more || b.more; {
		order := 0
		switch {
		case !a.more:
			order = 1
		case !b.more:
			order = -1
		default:
			order = bytes.Compare(a.rows.UserKey(), b.rows.UserKey())
		}
		if order == 0 && !bytes.Equal(a.value, b.value) {
			err = d.row(Changed, a, b)
		} else if order < 0 {
			err = d.row(Deleted, a, nil)
		} else if order > 0 {
			err = d.row(Added, nil, b)
		}
		if order <= 0 {
			err = errors.Join(err, a.next())
		}
		if order >= 0 {
			err = errors.Join(err, b.next())
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (d *differ) row(what Change, a, b *side) error {
	s := b
	if s == nil {
		s = a
	}
	if d.others[string(s.rows.UserKey())] {
		return nil
	}
	d.c.count(what)
	return d.found(what, a, b)
}

// PrintChanges prints the rows that differ, for people.
func PrintChanges(ctx context.Context, from, to *Cluster, t *Table, m *scan.Meter,
	w io.Writer) (*Changes, error) {
	out := bufio.NewWriter(w)
	columns := tidb.NewRows(t.Info).Columns
	text := func(v tidb.Value) string { return string(tidb.AppendSQL(nil, v)) }
	c, err := Diff(ctx, from, to, t, false, m, func(what Change, v [2][]tidb.Value,
		key []byte) error {
		now := v[1]
		if what == Deleted {
			now = v[0]
		}
		fmt.Fprintf(out, "%c %s", "+~-"[what], t.Name())
		switch {
		case now == nil || what == Changed && v[0] == nil:
			fmt.Fprintf(out, ": %s does not decode", mvcc.DescribeUserKey(key))
		case what == Changed:
			fmt.Fprintf(out, ", %s:", t.where(columns, now, key))
			for i, c := range columns {
				if !same(v[0][i], now[i]) {
					fmt.Fprintf(out, " %s %s -> %s", c.Name, text(v[0][i]), text(now[i]))
				}
			}
		default:
			out.WriteString(": " + columnsText(columns, now, nil))
		}
		return out.WriteByte('\n')
	})
	return c, errors.Join(err, base.IO("write", "the output", out.Flush()))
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
			parts = append(parts, string(c.Name)+"="+string(tidb.AppendSQL(nil, values[i])))
		}
	}
	return strings.Join(parts, " ")
}

// Versions names a row, and returns the columns of each of its stored values. If there are several
// values, these are only the columns that differ. The text of a value that is nil, or that does not
// decode, is "".
func (t *Table) Versions(key []byte, stored [][]byte) (row string, texts []string) {
	var all [][]tidb.Value
	columns := tidb.NewRows(t.Info).Columns
	equal := make([]bool, len(columns))
	var first []tidb.Value
	n := 0 // values that decode
	for _, b := range stored {
		values, err := tidb.NewRows(t.Info).Decode(key, b)
		if b == nil || err != nil {
			values = nil
		}
		if all = append(all, values); values == nil {
			continue
		}
		if n++; n == 1 {
			first, row = values, t.where(columns, values, key)
			continue
		}
		for i := range equal {
			equal[i] = (n == 2 || equal[i]) && same(first[i], values[i])
		}
	}
	for _, values := range all {
		text := ""
		if values != nil {
			text = columnsText(columns, values, equal)
		}
		texts = append(texts, text)
	}
	return row, texts
}

// same compares the texts. The forms differ if the type of the column has changed.
func same(a, b tidb.Value) bool {
	return (a.Form == tidb.Null) == (b.Form == tidb.Null) && bytes.Equal(a.Data, b.Data)
}
