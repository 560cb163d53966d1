package rowsql

import (
	"slices"
	"strconv"
	"strings"

	"github.com/tikv-repair/tikv-repair/tidb"
)

// Statement is the DELETE, UPDATE or INSERT for one row. It is kept in parts, so that a Batch can
// join several rows.
type Statement struct {
	// Head and Tail are the text before and after the rows, such as "DELETE FROM t WHERE ".
	Head, Tail string
	// Key is the result of Table.Finds for the row; "" for an INSERT.
	Key string
	// IsAlone is true if the row needs a statement of its own.
	IsAlone bool
	// UnlessIn is for the caller's Batch.Emit: a Source in which the row must not be yet, or "".
	UnlessIn string

	row       string // the condition that finds the row, or its values
	separator string // between two rows
	// set has the quoted columns of an UPDATE, and values their new values. keep has further
	// assignments, which are the same for all rows with this set.
	set, values []string
	keep        string
}

const orRow = " OR "

// where returns the statement for a row that is found by its key, and by a result of Holds.
func (t *Table) where(head string, c Change, holds string) Statement {
	s := Statement{Head: head, Key: t.Finds(c.From, c.Key), separator: orRow}
	s.row = s.Key + holds
	if t.isFoundByValues() {
		s.Tail, s.IsAlone = " LIMIT 1", true
	}
	return s
}

// Delete deletes c.From, if a result of Holds is true for it.
func (t *Table) Delete(c Change, holds string) Statement {
	return t.where("DELETE FROM "+t.Source(c.Key)+" WHERE ", c, holds)
}

// Assignment gives a column a value, which can be a tidb.Expression.
type Assignment struct {
	Column int
	Value  tidb.Value
}

// Assign returns the assignments that give some columns the values of a row.
func (t *Table) Assign(r Row, columns []int) (all []Assignment) {
	for _, i := range columns {
		all = append(all, Assignment{i, t.Value(r, i)})
	}
	return all
}

// Update makes assignments to the row with the key of c.From, if a result of Holds is true for it.
// Its other columns stay, also one with ON UPDATE CURRENT_TIMESTAMP.
func (t *Table) Update(c Change, set []Assignment, holds string) Statement {
	s := t.where("UPDATE "+t.Source(c.Key)+" SET ", c, holds)
	for i, column := range t.Columns {
		at := slices.IndexFunc(set, func(a Assignment) bool { return a.Column == i })
		if at < 0 && !column.OnUpdateNow() {
			continue
		}
		name := tidb.Quote(string(column.Name))
		if at < 0 {
			s.keep += ", " + name + "=" + name
			continue
		}
		s.set, s.values = append(s.set, name), append(s.values, Literal(set[at].Value))
		// A Batch joins updates with a CASE over their keys, which could convert a value. And in
		// MySQL, the CASE for the next column would see a new key.
		s.IsAlone = s.IsAlone || !column.Mixes(set[at].Value) || slices.Contains(t.Key, i)
	}
	return s
}

// Insert inserts c.To. In the SameCluster, the row gets its old hidden row id.
func (t *Table) Insert(c Change) Statement {
	names := t.Quoted(t.Writable)
	values := make([]string, len(t.Writable), len(t.Writable)+1)
	for n, i := range t.Writable {
		values[n] = Literal(t.Value(c.To, i))
	}
	if t.Target == SameCluster && t.Info.HiddenKey() {
		names = append(names, "_tidb_rowid")
		values = append(values, strconv.FormatInt(tidb.HiddenID(c.Key), 10))
	}
	return InsertInto(t.Source(c.Key), names, values)
}

// InsertInto inserts literals into quoted columns.
func InsertInto(table string, names, values []string) Statement {
	return Statement{Head: "INSERT INTO " + table + " (" + strings.Join(names, ",") + ") VALUES\n",
		row: "(" + strings.Join(values, ",") + ")", separator: ",\n"}
}
