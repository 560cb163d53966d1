// Package keyrange has ranges of encoded keys, sets of them, and the ranges of TiDB's tables.
package keyrange

import (
	"bytes"

	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Span is a part of the key space, as encoded keys.
type Span struct {
	Start raftstate.Key `json:"start_key"`
	End   raftstate.Key `json:"end_key"` // "": the end of the key space
}

// Cut returns the part of a span inside a range; false if they do not overlap.
func (s Span) Cut(start, end raftstate.Key) (Span, bool) {
	if !Overlaps(s.Start, s.End, start, end) {
		return Span{}, false
	}
	if string(start) > string(s.Start) {
		s.Start = start
	}
	if CompareEnds(end, s.End) < 0 {
		s.End = end
	}
	return s, true
}

// Hull returns the smallest span that covers two spans.
func (s Span) Hull(o Span) Span {
	if string(o.Start) < string(s.Start) {
		s.Start = o.Start
	}
	if CompareEnds(o.End, s.End) > 0 {
		s.End = o.End
	}
	return s
}

// ManyTables tells whether a span can have keys of a table, and keys outside of that table.
func (s Span) ManyTables() bool {
	if id := TableOf(s.Start); id != 0 {
		return CompareEnds(s.End, tableKey(id+1)) > 0
	}
	return Overlaps(s.Start, s.End, raftstate.Key("t\x80"), raftstate.Key("t\x81"))
}

// StartBeforeEnd tells whether the key start is before the end key end. An empty end key is after
// all keys.
func StartBeforeEnd(start, end raftstate.Key) bool {
	return len(end) == 0 || bytes.Compare(start, end) < 0
}

// CompareEnds orders end keys; "" is the last.
func CompareEnds(a, b raftstate.Key) int {
	switch {
	case len(a) == 0 && len(b) == 0:
		return 0
	case len(a) == 0:
		return 1
	case len(b) == 0:
		return -1
	}
	return bytes.Compare(a, b)
}

// Overlaps tells whether two ranges share a key. An empty end key is after all keys.
func Overlaps(aStart, aEnd, bStart, bEnd raftstate.Key) bool {
	return StartBeforeEnd(aStart, bEnd) && StartBeforeEnd(bStart, aEnd)
}

// Covers tells whether the first range contains the entire second range.
func Covers(aStart, aEnd, bStart, bEnd raftstate.Key) bool {
	return bytes.Compare(aStart, bStart) <= 0 && CompareEnds(aEnd, bEnd) >= 0
}
