package check

import (
	"bytes"
	"slices"
	"sort"

	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/scan"
)

// shardsPerThread is more than 1, so that threads with small shards can take further ones.
const shardsPerThread = 4

// splitIntoShards divides the spans among shards with about the same number of bytes. All versions
// of a user key are in the same shard. The spans must not overlap.
func (c *checker) splitIntoShards(spans []checkSpan, mode scan.RawMode) []*shard {
	slices.SortFunc(spans, func(a, b checkSpan) int { return bytes.Compare(a.Start, b.Start) })
	countsForSize := func(f rocks.LevelFile) bool { return sstOverlapsSpans(f, spans) }
	cuts := c.store.Cuts(shardsPerThread*c.options.Threads, mode, countsForSize,
		scan.CFWrite, scan.CFDefault)
	var shards []*shard
	for _, group := range c.groupSpans(spans, cuts) {
		shards = append(shards, c.newShard(group, mode))
	}
	return shards
}

// groupSpans returns the spans of each shard. cuts are the sorted keys at which a new shard should
// begin. For example, a cut at e turns [a,b) [c,g) [h,i) into {[a,b) [c,e)} and {[e,g) [h,i)}.
func (c *checker) groupSpans(spans []checkSpan, cuts [][]byte) [][]checkSpan {
	var groups [][]checkSpan
	for _, span := range spans {
		below, _ := slices.BinarySearchFunc(cuts, []byte(span.End), bytes.Compare)
		ownCuts := cuts[:below]
		cuts = cuts[below:]
		if span.Empty() {
			continue
		}
		// If a cut cannot split the span, the new shard begins at the start of the span.
		cutAtStart := len(ownCuts) > 0 && !c.canSplit(span, ownCuts[0])
		for i, piece := range c.splitSpan(span, ownCuts) {
			followsCut := i > 0 || cutAtStart
			if followsCut || len(groups) == 0 {
				groups = append(groups, nil)
			}
			last := len(groups) - 1
			groups[last] = append(groups[last], piece)
		}
	}
	return groups
}

// splitSpan splits a span at each cut that can split it. All cuts must lie below its end.
func (c *checker) splitSpan(span checkSpan, cuts [][]byte) []checkSpan {
	var pieces []checkSpan
	rest := span
	for _, cut := range cuts {
		if c.canSplit(rest, cut) {
			pieces = append(pieces, checkSpan{scan.Span{Start: rest.Start, End: cut}, span.live})
			rest.Start = cut
		}
	}
	return append(pieces, rest)
}

// canSplit tells whether a cut below the end of a span can split it. Check reports a span without a
// live region as one problem, and must not split it. A survey checks those rows like all others.
func (c *checker) canSplit(span checkSpan, cut []byte) bool {
	return (span.live || c.survey) && bytes.Compare(cut, span.Start) > 0
}

func sstOverlapsSpans(f rocks.LevelFile, sorted []checkSpan) bool {
	firstAfter := sort.Search(len(sorted),
		func(i int) bool { return bytes.Compare(sorted[i].Start, f.Largest.User) > 0 })
	return firstAfter > 0 && bytes.Compare(sorted[firstAfter-1].End, f.Smallest.User) > 0
}
