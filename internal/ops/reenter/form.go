package reenter

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/tikv-repair/tikv-repair/tidb"
	"github.com/tikv-repair/tikv-repair/tidb/rowsql"
)

// form is a table of the server, limited to the columns that some rows of the file have.
type form struct {
	*rowsql.Table
	of      *table
	decoder *tidb.Rows
	// added are the columns that only the server has.
	added []*tidb.Column

	// uniques are the unique keys, and computed are the inputs of those whose values only the
	// server can compute.
	uniques, computed []columnSet
	// referenced are the columns to which foreignKeys refer, and referencing those that refer.
	referenced, referencing []columnSet
	foreignKeys             []*rowsql.ForeignKey
}

// columnSet has positions in a form. Its scope is the same for the two sides of a foreign key.
type columnSet struct {
	scope   string
	columns []int
}

// findForm returns the form for a row of the file.
func (c *catalog) findForm(t *table, row gjson.Result) (*form, error) {
	var names []string
	row.ForEach(func(name, _ gjson.Result) bool { names = append(names, name.Str); return true })
	id := strings.Join(names, "\x00")
	if f := t.forms[id]; f != nil {
		return f, nil
	}
	decoder := tidb.NewNamedRows(t.info, names)
	decoder.ForSQL, decoder.Zone = true, rowsql.ZoneFor(t.info, c.zone)
	f := &form{Table: rowsql.NewTable(t.database, t.info, decoder, c.target), of: t,
		decoder: decoder}
	for _, name := range names {
		isNamed := func(c *tidb.Column) bool { return string(c.Name) == name }
		if !slices.ContainsFunc(f.Columns, isNamed) {
			return nil, mismatchf("%s has no column %s that can be written", t.name, name)
		}
	}
	for _, column := range tidb.NewRows(t.info).Columns {
		if !slices.Contains(f.Columns, column) {
			f.added = append(f.added, column)
		}
	}
	f.findKeys(c.foreignKeys)
	t.forms[id] = f
	return f, nil
}

func (f *form) findKeys(foreignKeys []*rowsql.ForeignKey) {
	add := func(sets *[]columnSet, set columnSet) {
		if set.columns != nil && !slices.Contains(set.columns, -1) {
			*sets = append(*sets, set)
		}
	}
	for i, k := range f.Info.UniqueKeys() {
		sets := &f.uniques
		if k.IsComputed {
			sets = &f.computed
		}
		add(sets, columnSet{fmt.Sprint(f.Name(), i), f.Positions(k.Inputs)})
	}
	for _, k := range foreignKeys {
		scope := strings.ToLower(fmt.Sprintf("%s %q", k.Parent, k.Refers))
		if k.HasParent(f.Table) {
			add(&f.referenced, columnSet{scope, f.Named(k.Refers)})
		}
		if k.HasChild(f.Table) {
			add(&f.referencing, columnSet{scope, f.Named(k.Columns)})
		}
		if k.HasParent(f.Table) || k.HasChild(f.Table) {
			f.foreignKeys = append(f.foreignKeys, k)
		}
	}
}

// decode returns the two rows of a line. The error is a mismatch if only this line has failed. f
// is nil if the line has no row.
func (c *catalog) decode(l *line) (f *form, change rowsql.Change, err error) {
	t, err := c.findTable(l.table)
	if err != nil {
		return nil, change, err
	}
	if err := cmp.Or(t.flaw, l.checkColumns()); err != nil {
		return nil, change, err
	}
	row := l.row
	if l.isDelete {
		row = l.before
	}
	if !row.IsObject() { // a transaction has inserted and deleted the row
		return nil, change, nil
	}
	if t.latest != nil {
		if change, err = t.latest.decode(l); !errors.Is(err, tidb.ErrOtherColumns) {
			return t.latest, change, err
		}
	}
	if f, err = c.findForm(t, row); err != nil {
		return nil, change, err
	}
	t.latest = f
	if change, err = f.decode(l); errors.Is(err, tidb.ErrOtherColumns) {
		err = mismatchf("a row of %s has other columns than its previous version", t.name)
	}
	return f, change, err
}

func (f *form) decode(l *line) (c rowsql.Change, err error) {
	if c.From, err = f.decodeRow(l.before, l.beforeValue); err == nil {
		c.To, err = f.decodeRow(l.row, l.value)
	}
	return c, err
}

func (f *form) decodeRow(object gjson.Result, storedHex string) (rowsql.Row, error) {
	if !object.IsObject() {
		return rowsql.Row{}, nil
	}
	if f.Target != rowsql.TiDB { // only TiDB runs the expressions for the types in JSON
		storedHex = ""
	}
	values, err := f.decoder.DecodeJSON(object, storedHex)
	if misfit, ok := errors.AsType[*tidb.Misfit](err); ok {
		err = mismatchf("a value of the file does not match column %s of %s: %v", misfit.Column,
			f.of.name, misfit.Err)
	}
	if err != nil {
		return rowsql.Row{}, err
	}
	for _, caveat := range f.decoder.Caveats {
		if caveat.Kind == tidb.RepeatedHour {
			return rowsql.Row{}, mismatchf("%s has a time in an hour that %s has twice: enter it "+
				"with --time-zone %s", caveat.Of, rowsql.ZoneName(f.Zone), f.decoder.Offset)
		}
	}
	return rowsql.Row{Values: values, Caveats: f.decoder.Caveats}, nil
}

// describeKey returns a text such as "id = 7"; "" if the table has no key.
func (f *form) describeKey(r rowsql.Row) string {
	var parts []string
	for _, i := range f.Key {
		parts = append(parts, string(f.Columns[i].Name)+" = "+rowsql.Literal(r.Values[i]))
	}
	return strings.Join(parts, ", ")
}

// findDifferences returns the names of those of some columns in which the server's row with the key
// of r differs from r. exists is false if the server has no such row.
func (s *session) findDifferences(f *form, r rowsql.Row,
	columns []int) (names []string, exists bool, err error) {
	tests := []string{"1"}
	for _, i := range columns {
		tests = append(tests, f.Equals(r, i))
	}
	err = s.queryIn(f, "SELECT "+strings.Join(tests, ", ")+" FROM "+f.Name()+" WHERE "+
		f.Finds(r, nil)+" LIMIT 1", func(results []string) {
		exists = true
		for n, i := range columns {
			if results[n+1] != "1" {
				names = append(names, string(f.Columns[i].Name))
			}
		}
	})
	return names, exists, err
}

// findMatches looks at each row of the server that has the key of one of some rows. It returns the
// position of the first of those that it equals in some columns, or -1. suffix ends the query.
func (s *session) findMatches(f *form, rows []rowsql.Row, columns []int,
	suffix string) (matches []int, err error) {
	if len(rows) == 0 {
		return nil, nil
	}
	var cases strings.Builder
	var keys []string
	for i, r := range rows {
		keys = append(keys, f.Finds(r, nil))
		fmt.Fprintf(&cases, " WHEN %s%s THEN %d", keys[i], f.Holds(r, columns), i)
	}
	err = s.queryIn(f, "SELECT CASE"+cases.String()+" ELSE -1 END FROM "+f.Name()+" WHERE "+
		rowsql.AnyOf(slices.Compact(keys))+suffix, func(r []string) {
		i, _ := strconv.Atoi(r[0]) // it is a number
		matches = append(matches, i)
	})
	return matches, err
}
