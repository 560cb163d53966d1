// Package keyrange has ranges of keys, sets of them, and the ranges of TiDB's tables.
package keyrange

import (
	"bytes"

	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Span has the keys from Start up to End, without End. An empty End is no bound, so the zero value
// has all keys. The keys are encoded ones, as in a region's range, except where the type is spelled
// scan.Span or cluster.Span.
type Span struct {
	Start raftstate.Key `json:"start_key"`
	End   raftstate.Key `json:"end_key"` // "": the end of the key space
}

// Empty tells whether the span has no keys.
func (s Span) Empty() bool { return !StartBeforeEnd(s.Start, s.End) }

// Has tells whether the span has a key.
func (s Span) Has(key []byte) bool {
	return bytes.Compare(s.Start, key) <= 0 && StartBeforeEnd(key, s.End)
}

// bounds returns s. It lets generic code reach the span of any type that embeds one.
func (s Span) bounds() Span { return s }

// Within returns the keys that both spans have. The result may be Empty.
func (s Span) Within(o Span) Span {
	if bytes.Compare(o.Start, s.Start) > 0 {
		s.Start = o.Start
	}
	if CompareEnds(o.End, s.End) < 0 {
		s.End = o.End
	}
	return s
}

// Cut returns the part of a span inside a range; false if they do not overlap.
func (s Span) Cut(start, end raftstate.Key) (Span, bool) {
	if !Overlaps(s.Start, s.End, start, end) {
		return Span{}, false
	}
	return s.Within(Span{Start: start, End: end}), true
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
