package scan

import (
	"bytes"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Span is a keyrange.Span of database keys. That of data keys always has an End: see SpanOf.
type Span = keyrange.Span

// SpanOf returns the database keys between two borders of regions.
func SpanOf(start, end []byte) Span {
	s := Span{Start: append([]byte{mvcc.DataPrefix}, start...),
		End: append([]byte{mvcc.DataPrefix}, end...)}
	if len(end) == 0 {
		s.End[0]++ // an empty end is no bound: take the first key after all data keys
	}
	return s
}

// RawV2Keys has the raw keys of API V2: they all begin with 'r', and so do their encoded forms. All
// other keys are transactional.
var RawV2Keys = Span{Start: []byte{mvcc.DataPrefix, 'r'}, End: []byte{mvcc.DataPrefix, 'r' + 1}}

// liveSpans returns the ranges of the live regions in key order, with adjacent ranges joined.
// Clients can read no other keys.
func (s *Store) liveSpans() []Span {
	var out []Span
	for r := range s.RegionFinder().Regions() {
		out = keyrange.Append(out, r.Span())
	}
	return out
}

// segment is a span in which all keys are raw or all keys are transactional.
type segment struct {
	Span
	raw RawMode
}

// segments returns the live spans within [lower, upper), split where raw and transactional keys
// meet.
func (v *View) segments(lower, upper []byte) []segment {
	var out []segment
	for _, s := range keyrange.From(v.spans, lower) {
		if upper != nil && bytes.Compare(s.Start, upper) >= 0 {
			break
		}
		s = s.Within(Span{Start: lower, End: upper})
		cuts := []segment{{s, v.Raw}}
		if v.Raw == RawV2 {
			cuts = []segment{
				{s.Within(Span{End: RawV2Keys.Start}), RawNone},
				{s.Within(RawV2Keys), RawV2},
				{s.Within(Span{Start: RawV2Keys.End}), RawNone},
			}
		}
		for _, c := range cuts {
			if !c.Empty() {
				out = append(out, c)
			}
		}
	}
	return out
}

// Bounds returns a span as database keys.
func Bounds(s keyrange.Span) (lower, upper []byte) {
	s = SpanOf(s.Start, s.End)
	return s.Start, s.End
}

// MinKey returns the smaller of two keys.
func MinKey(a, b []byte) []byte {
	if bytes.Compare(a, b) < 0 {
		return a
	}
	return b
}

// MaxKey returns the larger of two keys.
func MaxKey(a, b []byte) []byte {
	if bytes.Compare(a, b) > 0 {
		return a
	}
	return b
}
