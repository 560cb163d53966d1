package export

import (
	"bufio"
	"slices"
	"strings"
)

// piece is what one row needs of a statement.
type piece struct {
	head, tail string
	row        string // the condition that finds the row, or its values
	or         string // between two rows

	// For UPDATE only.
	set, values []string
	key         string // the condition without the values
	alone       bool   // the values cannot stand in a CASE
}

// shared writes statements for up to maxTogether rows each. With one for each row, a large change
// takes long, and locks the rows meanwhile.
type shared struct {
	w      *bufio.Writer
	pieces []piece
	size   int
}

func (s *shared) add(p piece) {
	if len(s.pieces) > 0 {
		first := s.pieces[0]
		if p.alone || first.alone || p.head != first.head || p.tail != first.tail ||
			!slices.Equal(p.set, first.set) {
			s.end()
		}
	}
	s.pieces, s.size = append(s.pieces, p), s.size+len(p.row)
	if len(s.pieces) == maxTogether || s.size > maxStatement/4 {
		s.end()
	}
}

func (s *shared) end() {
	if len(s.pieces) == 0 {
		return
	}
	first, several := s.pieces[0], len(s.pieces) > 1
	s.w.WriteString(first.head)
	for i, column := range first.set {
		if i > 0 {
			s.w.WriteString(", ")
		}
		s.w.WriteString(column + "=")
		if !several {
			s.w.WriteString(first.values[i])
			continue
		}
		s.w.WriteString("CASE")
		for _, p := range s.pieces {
			s.w.WriteString(" WHEN " + p.key + " THEN " + p.values[i])
		}
		s.w.WriteString(" END")
	}
	if len(first.set) > 0 {
		s.w.WriteString(" WHERE ")
	}
	var rows []string
	for _, p := range s.pieces {
		if several && p.or == orRow {
			p.row = "(" + p.row + ")"
		}
		rows = append(rows, p.row)
	}
	s.w.WriteString(strings.Join(rows, first.or) + first.tail + ";\n")
	s.pieces, s.size = nil, 0
}

const orRow = " OR "
