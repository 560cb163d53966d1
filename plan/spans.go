package plan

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

// Touches tells whether a result of Union has some key of a span.
func Touches(spans []Span, s Span) bool {
	i := sort.Search(len(spans), func(i int) bool { return StartBeforeEnd(s.Start, spans[i].End) })
	return i < len(spans) && StartBeforeEnd(spans[i].Start, s.End)
}

// Outside returns the parts of some spans that are outside of others.
func Outside(spans, others []Span) []Span {
	for _, o := range others {
		var left []Span
		for _, s := range spans {
			if !Overlaps(s.Start, s.End, o.Start, o.End) {
				left = append(left, s)
				continue
			}
			if string(s.Start) < string(o.Start) {
				left = append(left, Span{Start: s.Start, End: o.Start})
			}
			if CompareEnds(o.End, s.End) < 0 {
				left = append(left, Span{Start: o.End, End: s.End})
			}
		}
		spans = left
	}
	return spans
}
