package cluster

import (
	"bytes"
	"slices"
	"sort"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Span is the range [Lower, Upper) of database keys. All of them begin with mvcc.DataPrefix.
type Span = scan.Span

// spanOf returns the database keys between two borders of regions.
func spanOf(start, end []byte) Span {
	s := Span{Start: append([]byte{mvcc.DataPrefix}, start...),
		End: append([]byte{mvcc.DataPrefix}, end...)}
	if len(end) == 0 {
		s.End[0]++ // an empty end is no bound: take the first key after all data keys
	}
	return s
}

// overlapping returns the elements that share keys with s. They must be sorted and disjoint.
func overlapping[E interface{ Keys() Span }](all []E, s Span) []E {
	if s.Empty() {
		return nil
	}
	first := sort.Search(len(all), func(i int) bool {
		return bytes.Compare(all[i].Keys().End, s.Start) > 0
	})
	all = all[first:]
	count := sort.Search(len(all), func(i int) bool {
		return bytes.Compare(all[i].Keys().Start, s.End) >= 0
	})
	return all[:count]
}

// Union returns the keys of the spans as spans that are sorted, and neither overlap nor touch.
func Union(spans []Span) (out []Span) {
	for _, s := range slices.SortedFunc(slices.Values(spans), func(a, b Span) int {
		return bytes.Compare(a.Start, b.Start)
	}) {
		if !s.Empty() {
			out = scan.AppendSpan(out, s)
		}
	}
	return out
}

// Overlap tells whether s shares keys with one of some spans, which are sorted and disjoint.
func Overlap(spans []Span, s Span) bool { return len(overlapping(spans, s)) > 0 }

// keySpan returns the span that has only one database key.
func keySpan(key []byte) Span { return Span{Start: key, End: append(key[:len(key):len(key)], 0)} }

// Key returns the database key of a user key, without a timestamp.
func (c *Cluster) Key(user []byte) []byte {
	if !c.Raw.Versioned() {
		return append([]byte{mvcc.DataPrefix}, user...)
	}
	return mvcc.LockKey(user)
}

// Span returns the span of the user keys [lower, upper). A nil key is no bound.
func (c *Cluster) Span(lower, upper []byte) Span {
	s := spanOf(nil, nil)
	if lower != nil {
		s.Start = c.Key(lower)
	}
	if upper != nil {
		s.End = c.Key(upper)
	}
	return s
}

// UserKey returns the user key at a border of a span; nil at both ends of the key space.
func (c *Cluster) UserKey(border []byte) []byte {
	switch {
	case len(border) <= 1:
		return nil
	case !c.Raw.Versioned():
		return border[1:]
	}
	row, _ := mvcc.RowBorder(border)
	if user, err := mvcc.UserKey(row); err == nil {
		return user
	}
	// The border is the beginning of an encoded key: a marker follows each group of eight bytes.
	var user []byte
	for group := range slices.Chunk(row[1:], 9) {
		user = append(user, group[:min(len(group), 8)]...)
	}
	return user
}
