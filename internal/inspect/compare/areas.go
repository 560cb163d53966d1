package compare

import (
	"bytes"
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/scan"
)

// To find the keys at which replicas differ, the stores hash their keys in buckets, and then send
// the buckets that differ. This file cuts a region into the areas for that search. An Area is a
// span, read either as transactional rows or as RawKV pairs. A job is the search in one area.
//
// A regionDiff has the replicas of one region. Those in atIndex are at the region's index, the
// highest applied one, and the others are lagging. Garbage means the old versions that GC may
// delete.

// jobs returns a job for each area in which the replicas may differ. With compareGarbage, old
// versions must be compared, too, so no area is left out.
func (t *regionDiff) jobs(compareGarbage bool) (out []*job) {
	sumsAgree, buckets := t.keptSumsAgree(), t.bucketCount()
	for _, span := range t.cutAtLaggingBorders(t.commonSpan()) {
		area := Area{Span: span, Buckets: buckets}
		switch {
		case slices.ContainsFunc(t.lagging, func(p *replica) bool { return p.overlaps(span) }):
			// Hash all records. The newest version of a lagging replica may be garbage on the
			// others, and must still be equal.
			area.Exact = true
		case compareGarbage:
			// The hashes leave garbage out, so also fetch each key that has any.
			area.Garbage = true
		case sumsAgree:
			continue
		}
		for _, part := range t.splitByForm(area, sumsAgree) {
			out = append(out, &job{regionDiff: t, Area: part})
		}
	}
	return slices.DeleteFunc(out, func(j *job) bool { return j.Empty() })
}

// keptSumsAgree tells whether the replicas at the index have equal checksums, garbage aside.
func (t *regionDiff) keptSumsAgree() bool {
	differs := func(p *replica) bool { return p.sum.Kept != t.atIndex[0].sum.Kept }
	return !slices.ContainsFunc(t.atIndex, differs)
}

func (t *regionDiff) bucketCount() int {
	mostKeys := int64(0)
	for _, p := range t.atIndex {
		mostKeys = max(mostKeys, p.sum.Keys)
	}
	return 1 + int(mostKeys/keysPerBucket)
}

// commonSpan returns the keys that are in the ranges of all replicas at the index.
func (t *regionDiff) commonSpan() cluster.Span {
	common := t.atIndex[0].Span()
	for _, p := range t.atIndex {
		common = common.Within(p.Span())
	}
	return common
}

// cutAtLaggingBorders divides a span so that each lagging replica has all of a part, or nothing of
// it. A smaller range then makes no bucket differ. Parts may be empty.
func (t *regionDiff) cutAtLaggingBorders(span cluster.Span) (parts []cluster.Span) {
	if span.Empty() {
		return nil
	}
	borders := [][]byte{span.Start, span.End}
	for _, p := range t.lagging {
		if s := span.Within(p.Span()); !s.Empty() {
			borders = append(borders, s.Start, s.End)
		}
	}
	slices.SortFunc(borders, bytes.Compare)
	for i := 1; i < len(borders); i++ {
		parts = append(parts, cluster.Span{Start: borders[i-1], End: borders[i]})
	}
	return parts
}

// splitByForm takes an area of transactional rows. If the cluster can have RawKV pairs, it adds a
// copy that reads those. If it can have nothing else, only the copy is returned.
func (t *regionDiff) splitByForm(area Area, sumsAgree bool) []Area {
	switch t.c.cluster.Raw {
	case scan.RawV1TTL: // TiKV refuses transactions then
		return []Area{area.asPairs(scan.RawV1TTL)}
	case scan.RawV2: // its pairs have a range of their own in the default column family
		pairs := area.asPairs(scan.RawV2)
		pairs.Span = pairs.Within(scan.RawV2Keys)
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
func (t *regionDiff) splitForAPIV1(area Area, sumsAgree bool) []Area {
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

// strayAreas handles stores with transactions. A RawKV pair between their long values is called
// stray, and store.BareKeys counts the known ones. The result is nil if they need no search.
func (t *regionDiff) strayAreas(pairs Area, sumsAgree bool) []Area {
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
