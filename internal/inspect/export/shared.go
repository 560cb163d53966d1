package export

import (
	"bufio"
	"fmt"
	"slices"
	"strings"
)

// This file batches the SQL of an Undo, so that several rows share one statement.

// rowStatement is the DELETE, UPDATE or INSERT that takes back the change of one row. It is kept in
// parts, so that statementBatch can join several rows.
type rowStatement struct {
	// head and tail are the text before and after the rows, such as "DELETE FROM t WHERE ".
	head, tail string
	row        string // the condition that finds the row, or its values
	separator  string // between two rows
	key        string // the condition that finds the row by its key alone
	alone      bool   // the row needs a statement of its own
	// unlessIn is a table, or "". The statement runs only if that has none of the keys of its rows.
	unlessIn string

	// The remaining fields are for UPDATE only. set has the quoted columns, and values their new
	// values.
	set, values []string
	keep        string // more assignments, the same for all rows with this set
	// batch keeps the UPDATEs of single columns apart, so that those of one column can be joined.
	batch int
}

// statementBatch joins the statements of up to maxBatchRows consecutive rows into one. With a
// statement for each row, a large Undo takes long, and locks the rows meanwhile.
//
// A joined UPDATE looks like: SET a=CASE WHEN id=1 THEN 5 WHEN id=2 THEN 7 END WHERE (…) OR (…)
type statementBatch struct {
	w *bufio.Writer
	// rows are those that add has collected since the last flush. size is the total length of their
	// row texts.
	rows []rowStatement
	size int
}

// add collects p. It flushes before if p cannot join the collected rows, and afterwards if the
// batch is full.
func (s *statementBatch) add(p rowStatement) {
	if len(s.rows) > 0 {
		first := s.rows[0]
		if p.alone || first.alone || p.head != first.head || p.tail != first.tail ||
			!slices.Equal(p.set, first.set) {
			s.flush()
		}
	}
	s.rows, s.size = append(s.rows, p), s.size+len(p.row)
	if len(s.rows) == maxBatchRows || s.size > maxStatement/4 {
		s.flush()
	}
}

// flush writes the collected rows as one statement, and empties the batch.
func (s *statementBatch) flush() {
	if len(s.rows) == 0 {
		return
	}
	if table := s.rows[0].unlessIn; table != "" {
		s.writeUnlessIn(table)
	} else {
		s.w.WriteString(s.join() + ";\n")
	}
	s.rows, s.size = nil, 0
}

// writeUnlessIn writes SQL that runs the statement only if a table has none of the collected rows.
func (s *statementBatch) writeUnlessIn(table string) {
	var keys []string
	for _, p := range s.rows {
		keys = append(keys, p.key)
	}
	fmt.Fprintf(s.w, "SET @tikv_repair_insert=IF((%s)=0,\n%s,'DO 0');\n"+
		"PREPARE tikv_repair_insert FROM @tikv_repair_insert;\nEXECUTE tikv_repair_insert;\n",
		countQuery(table, strings.Join(keys, orRow)), quoteText(s.join()))
}

// join returns the collected rows as one statement.
func (s *statementBatch) join() string {
	var b strings.Builder
	first, several := s.rows[0], len(s.rows) > 1
	b.WriteString(first.head)
	for i, column := range first.set {
		if i > 0 {
			b.WriteString(", ")
		}
		b.WriteString(column + "=")
		if !several {
			b.WriteString(first.values[i])
			continue
		}
		b.WriteString("CASE")
		for _, p := range s.rows {
			b.WriteString(" WHEN " + p.key + " THEN " + p.values[i])
		}
		b.WriteString(" END")
	}
	if len(first.set) > 0 {
		b.WriteString(first.keep + " WHERE ")
	}
	var rows []string
	for _, p := range s.rows {
		if several && p.separator == orRow {
			p.row = "(" + p.row + ")"
		}
		rows = append(rows, p.row)
	}
	b.WriteString(strings.Join(rows, first.separator) + first.tail)
	return b.String()
}

const orRow = " OR "
