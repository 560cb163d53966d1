package rowsql

import (
	"slices"
	"strings"
)

// A statement is full at MaxRows rows, or at maxBytes. The server tests each condition of a
// statement against each of its rows, so more rows would be slower.
const (
	MaxRows  = 100
	maxBytes = 256 << 10
)

// Batch joins the statements of rows that differ only in their values. With a statement for each
// row, a large change takes long, and locks the rows meanwhile. It changes their order, so flush it
// at the end of each Step.
//
// A joined UPDATE looks like: SET a=CASE WHEN id=1 THEN 5 WHEN id=2 THEN 7 END WHERE (…) OR (…)
type Batch struct {
	// Emit gets each joined statement, and the rows in it.
	Emit func(sql string, rows []Statement)

	// open has the collected rows of each form, in the order of the first ones.
	open [][]Statement
	size int
}

// maxForms bounds the search for the form of a statement.
const maxForms = 64

// Add collects a statement. It may emit any of the collected ones.
func (b *Batch) Add(s Statement) {
	if s.IsAlone {
		b.emit([]Statement{s})
		return
	}
	at := slices.IndexFunc(b.open, func(rows []Statement) bool {
		return rows[0].Head == s.Head && rows[0].Tail == s.Tail && slices.Equal(rows[0].set, s.set)
	})
	if at < 0 {
		at, b.open = len(b.open), append(b.open, nil)
	}
	b.open[at], b.size = append(b.open[at], s), b.size+s.size()
	if rows := b.open[at]; len(rows) == MaxRows {
		b.open = slices.Delete(b.open, at, at+1)
		for _, s := range rows {
			b.size -= s.size()
		}
		b.emit(rows)
	}
	if b.size > maxBytes || len(b.open) > maxForms {
		b.Flush()
	}
}

// size returns the approximate bytes that s adds to a joined statement.
func (s *Statement) size() int {
	size := len(s.row)
	for _, v := range s.values {
		size += len(s.Key) + len(v)
	}
	return size
}

// Flush emits all collected statements.
func (b *Batch) Flush() {
	for _, rows := range b.open {
		b.emit(rows)
	}
	b.open, b.size = nil, 0
}

func (b *Batch) emit(rows []Statement) {
	var sql strings.Builder
	first := rows[0]
	sql.WriteString(first.Head)
	for i, column := range first.set {
		if i > 0 {
			sql.WriteString(", ")
		}
		sql.WriteString(column + "=")
		writeValues(&sql, rows, i)
	}
	if len(first.set) > 0 {
		sql.WriteString(first.keep + " WHERE ")
	}
	for i, s := range rows {
		if i > 0 {
			sql.WriteString(first.separator)
		}
		if len(rows) > 1 && s.separator == orRow {
			s.row = "(" + s.row + ")"
		}
		sql.WriteString(s.row)
	}
	sql.WriteString(first.Tail)
	b.Emit(sql.String(), rows)
}

// writeValues writes the expression for assignment number i of some updates.
func writeValues(sql *strings.Builder, rows []Statement, i int) {
	common := rows[0].values[i]
	if !slices.ContainsFunc(rows, func(s Statement) bool { return s.values[i] != common }) {
		sql.WriteString(common)
		return
	}
	sql.WriteString("CASE")
	for _, s := range rows {
		sql.WriteString(" WHEN " + s.Key + " THEN " + s.values[i])
	}
	sql.WriteString(" END")
}

// Conditions joins the conditions of several rows with OR, so that one query reads them.
type Conditions struct {
	// Emit gets the table or partition of n rows, and their joined conditions.
	Emit func(source, where string, n int)

	source    string
	collected []string
	size      int
}

// Add collects the condition for a row of a source. It may emit the collected ones.
func (g *Conditions) Add(source, condition string) {
	if source != g.source {
		g.Flush()
		g.source = source
	}
	g.collected, g.size = append(g.collected, condition), g.size+len(condition)
	if len(g.collected) == MaxRows || g.size > maxBytes {
		g.Flush()
	}
}

// Len returns the number of conditions that wait for Flush.
func (g *Conditions) Len() int { return len(g.collected) }

// Flush emits the collected conditions.
func (g *Conditions) Flush() {
	if len(g.collected) > 0 {
		g.Emit(g.source, AnyOf(g.collected), len(g.collected))
	}
	g.collected, g.size = nil, 0
}

// AnyOf joins conditions with OR.
func AnyOf(conditions []string) string { return "(" + strings.Join(conditions, ") OR (") + ")" }

// Count returns the query that counts some rows.
func Count(source, where string) string {
	return "SELECT COUNT(*) FROM " + source + " WHERE " + where
}
