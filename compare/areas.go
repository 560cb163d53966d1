package compare

import (
	"bytes"
	"slices"

	"github.com/tikv-repair/tikv-repair/cluster"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file cuts a region into the areas that narrow looks at. Its round 2 hashes the keys of an
// area in buckets, and round 3 reads the buckets that differ.
//
// A tally has the replicas of one region. Those in atIndex are at the region's index, the highest
// applied one, and the others are lagging. Garbage means the old versions that GC may delete.

// jobs divides the keys of a region into the areas that rounds 2 and 3 must look at. It covers the
// keys that are in the ranges of all replicas at the region's index.
//
// If these replicas have equal sums, only the areas that a lagging replica overlaps need a look. If
// garbage is true, old versions must be compared, too, so no area is left out.
func (t *tally) jobs(garbage bool) (out []*job) {
	common := t.atIndex[0].Span() // the keys that all replicas at the index have
	agree := true                 // their sums of the records that GC must keep are equal
	keys := int64(0)              // the most keys that one of them has
	for _, p := range t.atIndex {
		keys = max(keys, p.sum.Keys)
		common = common.Within(p.Span())
		agree = agree && p.sum.Kept == t.atIndex[0].sum.Kept
	}
	// Cut at the borders of the lagging replicas. Each then has all of an area or nothing of it, so
	// that a smaller range makes no bucket differ.
	borders := [][]byte{common.Lower, common.Upper}
	for _, p := range t.lagging {
		if s := common.Within(p.Span()); !s.Empty() {
			borders = append(borders, s.Lower, s.Upper)
		}
	}
	slices.SortFunc(borders, bytes.Compare)
	for i := 1; i < len(borders) && !common.Empty(); i++ {
		s := cluster.Span{Lower: borders[i-1], Upper: borders[i]}
		// With a lagging replica, the hashes cover all records, garbage included (Exact). Its
		// newest version may be garbage on the others, and must still be equal. Without one,
		// the hashes leave garbage out, and Garbage asks for the keys that have any.
		hasLagging := slices.ContainsFunc(t.lagging, func(p *replica) bool { return p.overlaps(s) })
		if agree && !hasLagging && !garbage {
			continue
		}
		a := Area{Span: s, Buckets: 1 + int(keys/keysPerBucket), Exact: hasLagging,
			Garbage: garbage && !hasLagging}
		for _, part := range t.splitByForm(a, agree) {
			out = append(out, &job{tally: t, Area: part})
		}
	}
	return slices.DeleteFunc(out, func(j *job) bool { return j.Empty() })
}

// splitByForm returns a copy of an area for each way in which its keys must be read: as pairs of
// RawKV, or as transactional rows. The area itself selects the latter. sumsAgree tells whether the
// replicas at the region's index have equal sums.
func (t *tally) splitByForm(area Area, sumsAgree bool) []Area {
	switch t.c.cluster.Raw {
	case scan.RawV1TTL: // TiKV refuses transactions then
		return []Area{area.asPairs(scan.RawV1TTL)}
	case scan.RawV2: // its pairs have a range of their own in the default column family
		pairs := area.asPairs(scan.RawV2)
		pairs.Span = pairs.Within(cluster.Span{Lower: []byte{mvcc.DataPrefix, 'r'},
			Upper: []byte{mvcc.DataPrefix, 'r' + 1}})
		return []Area{pairs, area}
	}
	return t.splitForAPIV1(area, sumsAgree)
}

func (a *Area) asPairs(mode scan.RawMode) Area {
	pairs := *a
	pairs.Raw = mode
	return pairs
}

// splitForAPIV1 is splitByForm if RawKV clients and transactions can write into the same region.
func (t *tally) splitForAPIV1(area Area, sumsAgree bool) []Area {
	pairs := area.asPairs(scan.RawV1)
	pairs.Garbage = false // these pairs have no versions
	hasOnlyPairs := func(p *replica) bool { return p.store.Raw == scan.RawV1 }
	hasTransactions := func(p *replica) bool { return !hasOnlyPairs(p) }
	switch {
	case !slices.ContainsFunc(t.all(), hasTransactions):
		return []Area{pairs}
	case slices.ContainsFunc(t.all(), hasOnlyPairs):
		// On such a store, a key is a raw one even if it looks like a version.
		return []Area{pairs, area}
	}
	return append(t.strayAreas(pairs, sumsAgree), area)
}

// strayAreas narrows an area of pairs to the stray ones, which lie between the values of
// transactions. It returns nil if these need no look.
func (t *tally) strayAreas(pairs Area, sumsAgree bool) []Area {
	pairs.OnlyStray = true
	hasKnownStrays := func(p *replica) bool { return p.store.BareKeys > 0 }
	switch {
	case t.c.options.NoStrayPairs && t.c.cluster.Raw == scan.RawNone:
		return nil // the caller does not want them compared
	case slices.ContainsFunc(t.all(), hasKnownStrays):
		return []Area{pairs}
	case sumsAgree:
		return nil // the sums cover the pairs
	}
	pairs.Buckets = 1 // most likely there are none, but BareKeys does not see them all
	return []Area{pairs}
}

// overlaps tells whether the range of a replica meets a span.
func (p *replica) overlaps(s cluster.Span) bool { return !s.Within(p.Span()).Empty() }
