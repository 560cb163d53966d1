package tablets

import (
	"bytes"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/scan"
)

// spans are sorted and disjoint ranges.
type spans []scan.Span

// take adds a range and returns the parts of it that were not there.
func (c *spans) take(lower, upper []byte) (free []scan.Span) {
	all := *c
	first := len(all) - len(keyrange.From(all, lower))
	joined, next := scan.Span{Start: lower, End: upper}, first
	for ; next < len(all) && bytes.Compare(all[next].Start, upper) < 0; next++ {
		o := all[next]
		if bytes.Compare(lower, o.Start) < 0 {
			free = append(free, scan.Span{Start: lower, End: o.Start})
		}
		lower = o.End
		joined = joined.Hull(o)
	}
	if bytes.Compare(lower, upper) < 0 {
		free = append(free, scan.Span{Start: lower, End: upper})
	}
	*c = slices.Replace(all, first, next, joined)
	return free
}
