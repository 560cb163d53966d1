package scan

import (
	"bytes"
	"sort"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Span is a half-open range of database keys.
type Span struct{ Start, End []byte }

// Empty tells whether the span has no keys.
func (s Span) Empty() bool { return bytes.Compare(s.Start, s.End) >= 0 }

// Has tells whether the span has a key.
func (s Span) Has(key []byte) bool {
	return bytes.Compare(s.Start, key) <= 0 && bytes.Compare(key, s.End) < 0
}

// Within returns the keys that both spans have.
func (s Span) Within(o Span) Span {
	return Span{MaxKey(s.Start, o.Start), MinKey(s.End, o.End)}
}

// Keys returns s. It lets generic code reach the span of any type that embeds one.
func (s Span) Keys() Span { return s }

// AppendSpan appends a span that begins at or after all others. If it overlaps or touches the last
// one, the two become one.
func AppendSpan(spans []Span, s Span) []Span {
	if last := len(spans) - 1; last >= 0 && bytes.Compare(s.Start, spans[last].End) <= 0 {
		spans[last].End = MaxKey(spans[last].End, s.End)
		return spans
	}
	return append(spans, s)
}

// liveSpans returns the ranges of the live regions in key order, with adjacent ranges joined.
// Clients can read no other keys.
func (s *Store) liveSpans() []Span {
	var out []Span
	for r := range s.RegionFinder().Regions() {
		lower, upper := r.Bounds()
		out = AppendSpan(out, Span{lower, upper})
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
	first := sort.Search(len(v.spans), func(i int) bool {
		return bytes.Compare(v.spans[i].End, lower) > 0
	})
	for _, s := range v.spans[first:] {
		if upper != nil && bytes.Compare(s.Start, upper) >= 0 {
			break
		}
		if lower != nil && bytes.Compare(s.Start, lower) < 0 {
			s.Start = lower
		}
		if upper != nil && bytes.Compare(s.End, upper) > 0 {
			s.End = upper
		}
		cuts := []segment{{s, v.Raw}}
		if v.Raw == RawV2 {
			// All API V2 raw keys begin with 'r', and so do their encoded forms. All other keys are
			// transactional.
			from, to := []byte{mvcc.DataPrefix, 'r'}, []byte{mvcc.DataPrefix, 'r' + 1}
			cuts = []segment{
				{Span{s.Start, MinKey(s.End, from)}, RawNone},
				{Span{MaxKey(s.Start, from), MinKey(s.End, to)}, RawV2},
				{Span{MaxKey(s.Start, to), s.End}, RawNone},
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
	return Region{State: raftstate.RegionLocalState{
		Region: raftstate.Region{StartKey: s.Start, EndKey: s.End}}}.Bounds()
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
