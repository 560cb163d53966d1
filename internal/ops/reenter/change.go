package reenter

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/tidb"
	"github.com/tikv-repair/tikv-repair/tidb/rowsql"
)

// change is a line of the file, as a write to a table of the server.
type change struct {
	rowsql.Change
	// form is nil if err says why the line cannot be written.
	form *form
	err  error
	// table and key are those of the line. handle is the end of key, after the id of the table.
	table, key, handle string
	isInsert           bool
	// isOverwritten is true if the file has a later version of the row.
	isOverwritten bool
	// changed are the columns that an update writes. Of these, the compared ones must still have
	// their previous values.
	changed, compared []int
	// untouched are columns that only the server has, and that must still have their defaults. The
	// file does not show if a row has got another key, so their values could not follow it.
	untouched []*tidb.Column
}

// readChange returns the change of a line of t; nil if it changes nothing.
func (e *enterer) readChange(t *transaction, l *line, at *entry) (*change, error) {
	c := &change{table: l.table, key: l.key, isInsert: l.isInsert(),
		isOverwritten: at.newest() != at.extent().offset}
	_, c.handle, _ = strings.Cut(l.key, "5F72") // _r
	c.form, c.Change, c.err = e.catalog.decode(l)
	switch {
	case isMismatch(c.err):
		c.form = nil
		return c, nil
	case c.err != nil || c.form == nil:
		return nil, c.err
	}
	c.changed = c.form.Changed(c.Change)
	mayMove := c.form.added != nil && t.mayMoveRowsOf(c.table)
	if c.isUpdate() && c.changed == nil {
		if !mayMove {
			return nil, nil
		}
		c.changed = c.form.Writable[:1] // an equal row may have taken the key
	}
	for _, i := range c.changed {
		// A column that updates itself differs after each transaction that was left out.
		column := c.form.Columns[i]
		isAdded := slices.Contains(c.form.of.amounts, column) &&
			c.From.Values[i].Form != tidb.Null && c.To.Values[i].Form != tidb.Null
		if !isAdded && !column.OnUpdateNow() {
			c.compared = append(c.compared, i)
		}
	}
	// The operator's --amount says that such an update adds to the same row.
	if mayMove && (c.compared != nil || len(c.amounts()) == 0) {
		c.untouched = c.form.added
	}
	return c, nil
}

func (c *change) isUpdate() bool { return c.From.Exists() && c.To.Exists() }

// canMove tells whether an update may have to become a delete and an insert.
func (c *change) canMove() bool { return c.form.added == nil && c.form.TouchesUnique(c.changed) }

// comparedInDelete returns the columns that must be unchanged if the row is deleted.
func (c *change) comparedInDelete() []int {
	return slices.DeleteFunc(slices.Clone(c.form.Writable),
		func(i int) bool { return c.form.Columns[i].OnUpdateNow() })
}

// amounts returns the columns to which an update adds its difference.
func (c *change) amounts() []int {
	return slices.DeleteFunc(slices.Clone(c.changed), func(i int) bool {
		return slices.Contains(c.compared, i) || c.form.Columns[i].OnUpdateNow()
	})
}

// addTo adds the statement of a step to a request.
func (c *change) addTo(r *request, step rowsql.Step) {
	f := c.form
	switch step {
	case rowsql.Deleting:
		holds := f.Holds(c.From, c.comparedInDelete()) + rowsql.HoldDefaults(c.untouched)
		r.add(f, f.Delete(c.Change, holds), c.From, nil)
	case rowsql.Updating:
		r.add(f, c.update(), c.To, c.changed)
	case rowsql.Inserting:
		r.add(f, f.Insert(c.Change), c.To, f.Writable)
	}
}

func (c *change) update() rowsql.Statement {
	f := c.form
	set := f.Assign(c.To, c.changed)
	holds := f.Holds(c.From, c.compared) + rowsql.HoldDefaults(c.untouched)
	for n, i := range c.changed {
		if slices.Contains(c.compared, i) {
			continue
		}
		column := f.Columns[i]
		name, to := tidb.Quote(string(column.Name)), rowsql.Literal(set[n].Value)
		var sql string
		if column.OnUpdateNow() { // it stays if a newer write has set it
			sql = fmt.Sprintf("IF(%s>%s AND NOT (%s),%[1]s,%[2]s)", name, to, f.Equals(c.From, i))
		} else {
			sql = name + " + " + to + " - " + rowsql.Literal(c.From.Values[i])
			holds += " AND " + name + " IS NOT NULL"
		}
		if column.IsFloat() { // the sum is rounded
			sql = "IF(" + f.Equals(c.From, i) + "," + to + "," + sql + ")"
		}
		set[n].Value = tidb.Value{Form: tidb.Expression, Data: []byte(sql)}
	}
	return f.Update(c.Change, set, holds)
}

// conflict returns the conflict of a transaction that has failed at c.
func (c *change) conflict(t *transaction, reason string) *Conflict {
	conflict := newConflict(t, reason)
	conflict.Table, conflict.Key = strings.Clone(c.table), strings.Clone(c.key)
	if c.form != nil && c.From.Exists() {
		conflict.Row = c.form.describeKey(c.From)
	} else if c.form != nil {
		conflict.Row = c.form.describeKey(c.To)
	}
	return conflict
}

// explain returns the conflict for the error of a step. The server must have rolled back.
func (c *change) explain(s *session, t *transaction, step rowsql.Step,
	cause error) (*Conflict, error) {
	conflict := c.conflict(t, cause.Error())
	switch {
	case !errors.Is(cause, errNoRow):
		return conflict, nil
	case step == rowsql.Inserting:
		conflict.Reason = "the server does not store its values unchanged"
		return conflict, nil
	case c.form.Key == nil:
		conflict.Reason = "no row has the previous values any more, and the table has no key"
		return conflict, nil
	}
	compared := c.comparedInDelete()
	if step == rowsql.Updating {
		compared = c.compared
	}
	columns, exists, err := s.findDifferences(c.form, c.From, compared)
	if err == nil && exists && step == rowsql.Updating {
		columns, err = c.appendNullAmounts(s, columns)
	}
	conflict.Columns = columns
	switch {
	case !exists:
		conflict.Reason = "the row is missing"
	case columns == nil && c.untouched != nil:
		conflict.Reason = "the row may get another key, and would lose its value in a new " +
			"column, such as " + string(c.untouched[0].Name)
	case columns == nil:
		conflict.Reason = "the row has changed since"
	default:
		conflict.Reason = "the row has changed since, in " + strings.Join(columns, ", ")
	}
	return conflict, err
}

// appendNullAmounts appends the names of the amounts that are NULL on the server.
func (c *change) appendNullAmounts(s *session, names []string) ([]string, error) {
	nulls := rowsql.Row{Values: slices.Clone(c.From.Values)}
	for _, i := range c.amounts() {
		nulls.Values[i] = tidb.Value{}
	}
	notNull, _, err := s.findDifferences(c.form, nulls, c.amounts())
	for _, i := range c.amounts() {
		if name := string(c.form.Columns[i].Name); !slices.Contains(notNull, name) {
			names = append(names, name)
		}
	}
	return names, err
}
