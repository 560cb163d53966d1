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
		out = Append(out, s)
	}
	return out
}

// NonEmptyUnion is the Union of the spans that have keys. It leaves its argument as it is.
func NonEmptyUnion(spans []Span) []Span {
	return Union(slices.DeleteFunc(slices.Clone(spans), Span.Empty))
}

// Append appends a span that begins at or after all others. If it overlaps or touches the last one,
// the two become one.
func Append(spans []Span, s Span) []Span {
	last := len(spans) - 1
	if last < 0 || len(spans[last].End) > 0 && bytes.Compare(s.Start, spans[last].End) > 0 {
		return append(spans, s)
	}
	if CompareEnds(s.End, spans[last].End) > 0 {
		spans[last].End = s.End
	}
	return spans
}

// From returns the elements that end after a key. They must be sorted and disjoint.
func From[E interface{ bounds() Span }](all []E, key []byte) []E {
	endsAfter := func(i int) bool { return StartBeforeEnd(key, all[i].bounds().End) }
	return all[sort.Search(len(all), endsAfter):]
}

// At returns the element that has a key; nil if none has. They must be sorted and disjoint.
func At[E interface{ bounds() Span }](all []E, key []byte) *E {
	if all = From(all, key); len(all) > 0 && all[0].bounds().Has(key) {
		return &all[0]
	}
	return nil
}

// Overlapping returns the elements that share keys with s. They must be sorted and disjoint.
func Overlapping[E interface{ bounds() Span }](all []E, s Span) []E {
	if s.Empty() {
		return nil
	}
	all = From(all, s.Start)
	isBeyond := func(i int) bool { return !StartBeforeEnd(all[i].bounds().Start, s.End) }
	return all[:sort.Search(len(all), isBeyond)]
}

// HasKey tells whether a result of Union has a key.
func HasKey(spans []Span, key []byte) bool { return At(spans, key) != nil }

// HasSpan tells whether a result of Union has all keys of a range.
func HasSpan(spans []Span, start, end []byte) bool {
	spans = From(spans, start)
	return len(spans) > 0 && Covers(spans[0].Start, spans[0].End, start, end)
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
	spans = From(spans, s.Start)
	return len(spans) > 0 && StartBeforeEnd(spans[0].Start, s.End)
}

// Outside returns the parts of some spans that are outside of others, in the order of spans.
func Outside(spans, others []Span) (out []Span) {
	if len(others) == 0 {
		return spans
	}
	// A damaged region record can end before it starts. Such a span would break the order of ends.
	others = NonEmptyUnion(others)
	for _, s := range spans {
		out = appendOutside(out, s, others)
	}
	return out
}

// appendOutside appends the parts of s that are outside of others, a result of Union.
func appendOutside(out []Span, s Span, others []Span) []Span {
	for _, o := range From(others, s.Start) {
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
