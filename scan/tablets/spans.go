package tablets

import (
	"bytes"
	"slices"
	"sort"

	"github.com/tikv-repair/tikv-repair/scan"
)

// spans are sorted and disjoint ranges.
type spans []Span

// take adds a range and returns the parts of it that were not there.
func (c *spans) take(lower, upper []byte) (free []Span) {
	all := *c
	first := sort.Search(len(all), func(i int) bool {
		return bytes.Compare(all[i].End, lower) > 0
	})
	joined, next := Span{Start: lower, End: upper}, first
	for ; next < len(all) && bytes.Compare(all[next].Start, upper) < 0; next++ {
		o := all[next]
		if bytes.Compare(lower, o.Start) < 0 {
			free = append(free, Span{Start: lower, End: o.Start})
		}
		lower = o.End
		joined = Span{Start: scan.MinKey(joined.Start, o.Start),
			End: scan.MaxKey(joined.End, o.End)}
	}
	if bytes.Compare(lower, upper) < 0 {
		free = append(free, Span{Start: lower, End: upper})
	}
	*c = slices.Replace(all, first, next, joined)
	return free
}
