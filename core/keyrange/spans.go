package keyrange

import (
	"bytes"
	"slices"
	"sort"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Union returns the keys of some spans as spans that are sorted, and neither overlap nor touch. It
// reorders its argument.
func Union(spans []Span) (out []Span) {
	slices.SortFunc(spans, func(a, b Span) int { return bytes.Compare(a.Start, b.Start) })
	for _, s := range spans {
		last := len(out) - 1
		touchesLast := last >= 0 &&
			(len(out[last].End) == 0 || bytes.Compare(s.Start, out[last].End) <= 0)
		if !touchesLast {
			out = append(out, s)
		} else if CompareEnds(s.End, out[last].End) > 0 {
			out[last].End = s.End
		}
	}
	return out
}

// HasKey tells whether a result of Union has a key.
func HasKey(spans []Span, key []byte) bool {
	i := sort.Search(len(spans), func(i int) bool { return StartBeforeEnd(key, spans[i].End) })
	return i < len(spans) && bytes.Compare(spans[i].Start, key) <= 0
}

// HasSpan tells whether a result of Union has all keys of a range.
func HasSpan(spans []Span, start, end []byte) bool {
	i := sort.Search(len(spans), func(i int) bool { return StartBeforeEnd(start, spans[i].End) })
	return i < len(spans) && Covers(spans[i].Start, spans[i].End, start, end)
}

// SpanOfRows returns the span from one raw user key to another, with all versions of both.
func SpanOfRows(first, last []byte) Span {
	return Span{Start: mvcc.EncodeBytes(nil, first),
		End: mvcc.EncodeBytes(nil, append(slices.Clip(last), 0))}
}

// SpanOfUserKeys returns the span of the raw user keys in [lower, upper).
func SpanOfUserKeys(lower, upper []byte) Span {
	return Span{Start: mvcc.EncodeBytes(nil, lower), End: mvcc.EncodeBytes(nil, upper)}
}

// Touches tells whether a result of Union has some key of a span.
func Touches(spans []Span, s Span) bool {
	i := sort.Search(len(spans), func(i int) bool { return StartBeforeEnd(s.Start, spans[i].End) })
	return i < len(spans) && StartBeforeEnd(spans[i].Start, s.End)
}

// Outside returns the parts of some spans that are outside of others, in the order of spans.
func Outside(spans, others []Span) (out []Span) {
	if len(others) == 0 {
		return spans
	}
	// A damaged region record can end before it starts. Such a span would break the order of ends.
	hasNoKeys := func(s Span) bool { return !StartBeforeEnd(s.Start, s.End) }
	others = Union(slices.DeleteFunc(slices.Clone(others), hasNoKeys))
	for _, s := range spans {
		out = appendOutside(out, s, others)
	}
	return out
}

// appendOutside appends the parts of s that are outside of others, a result of Union.
func appendOutside(out []Span, s Span, others []Span) []Span {
	first := sort.Search(len(others),
		func(i int) bool { return StartBeforeEnd(s.Start, others[i].End) })
	for _, o := range others[first:] {
		if !StartBeforeEnd(o.Start, s.End) {
			break
		}
		if bytes.Compare(s.Start, o.Start) < 0 {
			out = append(out, Span{Start: s.Start, End: o.Start})
		}
		if CompareEnds(o.End, s.End) >= 0 {
			return out
		}
		s.Start = o.End
	}
	return append(out, s)
}
