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
		return bytes.Compare(all[i].Upper, lower) > 0
	})
	joined, next := Span{Lower: lower, Upper: upper}, first
	for ; next < len(all) && bytes.Compare(all[next].Lower, upper) < 0; next++ {
		o := all[next]
		if bytes.Compare(lower, o.Lower) < 0 {
			free = append(free, Span{Lower: lower, Upper: o.Lower})
		}
		lower = o.Upper
		joined = Span{Lower: scan.MinKey(joined.Lower, o.Lower),
			Upper: scan.MaxKey(joined.Upper, o.Upper)}
	}
	if bytes.Compare(lower, upper) < 0 {
		free = append(free, Span{Lower: lower, Upper: upper})
	}
	*c = slices.Replace(all, first, next, joined)
	return free
}
