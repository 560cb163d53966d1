package scan

import (
	"bytes"
	"sort"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// span is a half-open range of database keys.
type span struct{ lower, upper []byte }

// liveSpans returns the ranges of the live regions in key order, with adjacent ranges joined.
// Clients can read no other keys.
func (s *Store) liveSpans() []span {
	var out []span
	for _, r := range s.LiveRegions() {
		lower, upper := r.Bounds()
		if n := len(out); n > 0 && bytes.Compare(lower, out[n-1].upper) <= 0 {
			if bytes.Compare(upper, out[n-1].upper) > 0 {
				out[n-1].upper = upper
			}
			continue
		}
		out = append(out, span{lower, upper})
	}
	return out
}

// segment is a span in which all keys are raw or all keys are transactional.
type segment struct {
	span
	raw RawMode
}

// segments returns the live spans within [lower, upper), split where raw and transactional keys
// meet.
func (v *View) segments(lower, upper []byte) []segment {
	var out []segment
	first := sort.Search(len(v.spans), func(i int) bool {
		return bytes.Compare(v.spans[i].upper, lower) > 0
	})
	for _, s := range v.spans[first:] {
		if upper != nil && bytes.Compare(s.lower, upper) >= 0 {
			break
		}
		if lower != nil && bytes.Compare(s.lower, lower) < 0 {
			s.lower = lower
		}
		if upper != nil && bytes.Compare(s.upper, upper) > 0 {
			s.upper = upper
		}
		cuts := []segment{{s, v.Raw}}
		if v.Raw == RawV2 {
			// All API V2 raw keys begin with 'r', and so do their encoded forms. All other keys are
			// transactional.
			from, to := []byte{mvcc.DataPrefix, 'r'}, []byte{mvcc.DataPrefix, 'r' + 1}
			cuts = []segment{
				{span{s.lower, MinKey(s.upper, from)}, RawNone},
				{span{MaxKey(s.lower, from), MinKey(s.upper, to)}, RawV2},
				{span{MaxKey(s.lower, to), s.upper}, RawNone},
			}
		}
		for _, c := range cuts {
			if bytes.Compare(c.lower, c.upper) < 0 {
				out = append(out, c)
			}
		}
	}
	return out
}

// Bounds returns a span as database keys.
func Bounds(s plan.Span) (lower, upper []byte) {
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
