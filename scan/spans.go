package scan

import (
	"bytes"
	"sort"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Span is a half-open range of database keys.
type Span struct{ Lower, Upper []byte }

// Empty tells whether the span has no keys.
func (s Span) Empty() bool { return bytes.Compare(s.Lower, s.Upper) >= 0 }

// Has tells whether the span has a key.
func (s Span) Has(key []byte) bool {
	return bytes.Compare(s.Lower, key) <= 0 && bytes.Compare(key, s.Upper) < 0
}

// Within returns the keys that both spans have.
func (s Span) Within(o Span) Span {
	return Span{MaxKey(s.Lower, o.Lower), MinKey(s.Upper, o.Upper)}
}

// Keys returns s. It lets generic code reach the span of any type that embeds one.
func (s Span) Keys() Span { return s }

// AppendSpan appends a span that begins at or after all others. If it overlaps or touches the last
// one, the two become one.
func AppendSpan(spans []Span, s Span) []Span {
	if last := len(spans) - 1; last >= 0 && bytes.Compare(s.Lower, spans[last].Upper) <= 0 {
		spans[last].Upper = MaxKey(spans[last].Upper, s.Upper)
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
		return bytes.Compare(v.spans[i].Upper, lower) > 0
	})
	for _, s := range v.spans[first:] {
		if upper != nil && bytes.Compare(s.Lower, upper) >= 0 {
			break
		}
		if lower != nil && bytes.Compare(s.Lower, lower) < 0 {
			s.Lower = lower
		}
		if upper != nil && bytes.Compare(s.Upper, upper) > 0 {
			s.Upper = upper
		}
		cuts := []segment{{s, v.Raw}}
		if v.Raw == RawV2 {
			// All API V2 raw keys begin with 'r', and so do their encoded forms. All other keys are
			// transactional.
			from, to := []byte{mvcc.DataPrefix, 'r'}, []byte{mvcc.DataPrefix, 'r' + 1}
			cuts = []segment{
				{Span{s.Lower, MinKey(s.Upper, from)}, RawNone},
				{Span{MaxKey(s.Lower, from), MinKey(s.Upper, to)}, RawV2},
				{Span{MaxKey(s.Lower, to), s.Upper}, RawNone},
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
