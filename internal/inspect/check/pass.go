package check

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/scan"
)

// After Check, the command check opens a store again, to compare replicas and to rehearse a repair.
// This file hands the result of the first read to the second as a scan.Pass. A "clean" replica, in
// which Check has found no doubtful row, is then not read again.

// keepPass tells later readers of the store which SSTs and replicas Check has read. It tells them
// nothing if a blob file is damaged, because any row may point into that file.
func (c *checker) keepPass() {
	if c.options.Open.Pass == nil || len(c.finished) == 0 || c.badBlob.Load() {
		return
	}
	// Collect the keys that the shards have read. Only a replica that lies entirely in them is
	// listed.
	var read []keyrange.Span
	var doubts scan.RowSet
	for _, w := range c.finished {
		doubts.Join(&w.doubts)
		for _, part := range w.spans {
			if part.live { // the end of all data, 'z'+1, becomes the empty key
				read = append(read, keyrange.Span{Start: part.Start[1:], End: part.End[1:]})
			}
		}
	}
	read = keyrange.Union(read)
	doubted, sums := doubts.Spans(), sumsOf(c.finished)

	p := scan.Pass{GoodSSTs: c.goodSSTs, Replicas: map[uint64]scan.PassedReplica{}}
	if c.summing != nil {
		p.Rule = &c.summing.SumRule
	}
	for _, r := range c.store.LiveRegions() {
		span := keyrange.Span{Start: r.State.Region.StartKey, End: r.State.Region.EndKey}
		if keyrange.StartBeforeEnd(span.Start, span.End) &&
			keyrange.HasSpan(read, span.Start, span.End) {
			p.Replicas[r.ID] = scan.PassedReplica{Span: span, Sum: sums[r.ID],
				Clean: !keyrange.Touches(doubted, span)}
		}
	}
	c.store.KeepPass(p)
}

// noteGoodSST adds an SST of the key-value database to scan.Pass.GoodSSTs.
func (c *checker) noteGoodSST(number uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.goodSSTs[number] = true
}

// withoutPassed returns spans without the ranges of the clean replicas, which need no second read.
// spans must be the result of spansOf(live): all data keys, divided into spans inside and outside
// of the live regions.
func (c *checker) withoutPassed(spans []checkSpan, live []scan.Region) []checkSpan {
	// Compute the live spans anew, from the regions that must be read. Take the other spans from
	// the argument: in the new list, the clean regions would look like keys outside of all regions.
	toRead, _ := spansOf(slices.DeleteFunc(slices.Clone(live), c.wasFoundClean))
	toRead = slices.DeleteFunc(toRead, func(s checkSpan) bool { return !s.live })
	for _, s := range spans {
		if !s.live {
			toRead = append(toRead, s)
		}
	}
	return toRead
}

// wasFoundClean tells whether an earlier Check has read all rows of a replica, and doubts none.
func (c *checker) wasFoundClean(r scan.Region) bool { return c.passed.Replicas[r.ID].Clean }
