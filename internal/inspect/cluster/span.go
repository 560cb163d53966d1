package cluster

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Span is the range [Start, End) of database keys. All of them begin with mvcc.DataPrefix.
type Span = scan.Span

// Overlap tells whether s shares keys with one of some spans, which are sorted and disjoint.
func Overlap(spans []Span, s Span) bool { return len(keyrange.Overlapping(spans, s)) > 0 }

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
	s := scan.SpanOf(nil, nil)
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
