package reenter

import (
	"fmt"
	"slices"
	"strings"
)

// change is a line of the file, as a write to a table of the server.
type change struct {
	*table
	before, after row
}

func newChange(t *table, l *line) (c change, err error) {
	if err := l.checkColumns(); err != nil {
		return c, err
	}
	c.table = t
	if c.before, err = t.bind(l.before); err == nil {
		c.after, err = t.bind(l.row)
	}
	return c, err
}

// positionsIn returns the columns that a row of the file has.
func positionsIn(r row) (positions []int) {
	for i, v := range r {
		if v.form != absent {
			positions = append(positions, i)
		}
	}
	return positions
}

// adds tells whether an update adds the difference to a column, instead of setting it.
func (c change) adds(i int) bool {
	return c.columns[i].isAmount && c.after != nil && c.before[i] != c.after[i] &&
		c.before[i].form == text && c.after[i].form == text
}

// compared returns the columns outside of the key that must still have their previous values. An
// update needs those that it sets, and a delete all of them. A column that updates itself differs
// after each skipped transaction, so it only counts in a table whose rows have no other identity.
func (c change) compared() []int {
	return slices.DeleteFunc(positionsIn(c.before), func(i int) bool {
		if c.key == nil {
			return false
		}
		isKept := c.after != nil && c.before[i] == c.after[i]
		return isKept || c.adds(i) || c.columns[i].updatesItself || slices.Contains(c.key, i)
	})
}

// statement returns SQL that must match exactly one row; "" if the line changes nothing. An insert
// is returned in two parts, so that further rows can follow the same head.
func (c change) statement() (head, sql string, err error) {
	if slices.Equal(c.before, c.after) {
		return "", "", nil
	}
	if c.before == nil {
		positions := positionsIn(c.after)
		sql, err = c.tuple(c.after, positions)
		return "INSERT INTO " + c.quoted + " (" + c.columnList(positions) + ") VALUES ", sql, err
	}
	old, err := c.literals(c.before, append(positionsIn(c.before), c.key...))
	if err != nil {
		return "", "", err
	}
	if c.after == nil {
		return "", "DELETE FROM " + c.quoted + c.where(old), nil
	}
	assignments, err := c.assignments(old)
	return "", "UPDATE " + c.quoted + " SET " + assignments + c.where(old), err
}

// where selects the row if it is still as the transaction has found it. old has its literals.
func (c change) where(old []string) string {
	var tests []string
	for _, i := range c.key {
		tests = append(tests, c.columns[i].quoted+" = "+old[i])
	}
	for _, i := range c.compared() {
		column := c.columns[i]
		isText := (column.kind == stringKind || column.kind == longTextKind) &&
			c.before[i].form == text
		if !isText || column.isIndexed {
			tests = append(tests, column.quoted+" <=> "+old[i])
		}
		if isText { // its collation may ignore case and accents
			tests = append(tests,
				"CAST(CONVERT("+column.quoted+" USING utf8mb4) AS BINARY) = "+old[i])
		}
	}
	for i, column := range c.columns {
		if c.adds(i) {
			tests = append(tests, column.quoted+" IS NOT NULL")
		}
	}
	if c.key == nil {
		return " WHERE " + strings.Join(tests, " AND ") + " LIMIT 1"
	}
	return " WHERE " + strings.Join(tests, " AND ")
}

func (c change) assignments(old []string) (string, error) {
	positions := positionsIn(c.before)
	if !slices.Equal(positions, positionsIn(c.after)) {
		return "", mismatchf("a row of %s has other columns than its previous version", c.name)
	}
	// A column that updates itself keeps its value only if it is assigned.
	positions = slices.DeleteFunc(positions,
		func(i int) bool { return c.before[i] == c.after[i] && !c.columns[i].updatesItself })
	values, err := c.literals(c.after, positions)
	if err != nil {
		return "", err
	}
	return c.join(positions, ", ", func(i int, column *column) string {
		format := "%[1]s = %[2]s"
		switch {
		case c.before[i] == c.after[i]:
			return column.quoted + " = " + column.quoted
		case c.adds(i):
			format = "%s = %[1]s + %s - %s"
		case column.updatesItself: // it stays if a newer write has set it
			format = "%s = IF(%[1]s > %[2]s AND NOT (%[1]s <=> %[3]s), %[1]s, %[2]s)"
		}
		return fmt.Sprintf(format, column.quoted, values[i], old[i])
	}), nil
}

// explain completes the conflict of an update or a delete that has matched no row. The server must
// have rolled back the transaction.
func (c change) explain(s *session, conflict *Conflict) error {
	if c.key == nil {
		conflict.Reason = "no row has the previous values any more, and the table has no key"
		return nil
	}
	now, err := s.fetch(c.table, "", c.before)
	if err != nil || len(now) == 0 {
		conflict.Reason = "the row is missing"
		return err
	}
	conflict.Columns = c.differences(c.before, now[0], c.compared())
	for i, column := range c.columns {
		if c.adds(i) && now[0][i].form == null {
			conflict.Columns = append(conflict.Columns, column.name)
		}
	}
	conflict.Reason = "the row has changed since"
	if len(conflict.Columns) > 0 {
		conflict.Reason += ", in " + strings.Join(conflict.Columns, ", ")
	}
	return nil
}

// describeRow returns the key of the row; "" if the table has none.
func (c change) describeRow() string {
	switch {
	case c.before != nil:
		return c.describeKey(c.before)
	case c.after != nil:
		return c.describeKey(c.after)
	}
	return ""
}
