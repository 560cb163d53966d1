package rewrite

import (
	"maps"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Histogram counts commits over time. The first and the last time are not known beforehand. So when
// there are too many buckets, Histogram doubles their width.
type Histogram struct {
	Shift  uint // a bucket is 2^shift ms wide
	Counts map[int64]int64
}

const maxBuckets = 256

func (h *Histogram) add(ts mvcc.TS, n int64) {
	if h.Counts == nil {
		h.Counts = map[int64]int64{}
	}
	h.Counts[ts.Physical()>>h.Shift] += n
	for len(h.Counts) > maxBuckets {
		h.widen(h.Shift + 1)
	}
}

func (h *Histogram) widen(shift uint) {
	if shift <= h.Shift {
		return
	}
	wide := make(map[int64]int64, len(h.Counts)/2+1)
	for b, n := range h.Counts {
		wide[b>>(shift-h.Shift)] += n
	}
	h.Counts, h.Shift = wide, shift
}

func (h *Histogram) merge(o Histogram) {
	shift := max(h.Shift, o.Shift)
	h.widen(shift)
	o.widen(shift)
	if h.Counts == nil {
		h.Counts, h.Shift = map[int64]int64{}, shift
	}
	for b, n := range o.Counts {
		h.Counts[b] += n
	}
	for len(h.Counts) > maxBuckets {
		h.widen(h.Shift + 1)
	}
}

// Bucket is one bar of the preview's histogram.
type Bucket struct {
	From     string `json:"from"` // RFC 3339
	To       string `json:"to"`
	Versions int64  `json:"versions"`
}

// Buckets returns at most n bars of equal width from the first commit to the last. Bars can be
// empty.
func (h Histogram) Buckets(n int) []Bucket {
	if len(h.Counts) == 0 {
		return []Bucket{} // --json prints a list
	}
	keys := slices.Sorted(maps.Keys(h.Counts))
	first, last := keys[0], keys[len(keys)-1]
	if last-first >= int64(n) { // too many bars; h is a copy, so the caller keeps its buckets
		h.widen(h.Shift + 1)
		return h.Buckets(n)
	}
	at := func(b int64) string {
		return time.UnixMilli(b << h.Shift).UTC().Format("2006-01-02T15:04:05.000Z")
	}
	var out []Bucket
	for b := first; b <= last; b++ {
		out = append(out, Bucket{From: at(b), To: at(b + 1), Versions: h.Counts[b]})
	}
	return out
}
