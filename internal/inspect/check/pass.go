package check

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/scan"
)

// After Check, the command check compares the replicas, and plans a repair. This file hands the
// opened store on to these steps, with a scan.Pass. A "clean" replica, in which Check has found no
// doubtful row, is then not read again.

// handOn leaves the store open for later readers, if the options ask for that.
func (c *checker) handOn() {
	if held := c.options.Open.Held; held != nil {
		held.Hold(c.store, c.result.Worst() <= problem.Warning, c.describePass())
	}
}

// describePass says which SSTs and replicas Check has read. It lists none if a blob file is
// damaged, because any row may point into that file.
func (c *checker) describePass() scan.Pass {
	if len(c.finished) == 0 || c.badBlob.Load() {
		return scan.Pass{}
	}
	// Collect the keys that the shards have read. Only a replica that lies entirely in them is
	// listed.
	var read []keyrange.Span
	var doubts, inBadSSTs scan.RowSet
	for _, f := range sstsOf(c.store.DB, scan.CFWrite, scan.CFDefault, scan.CFLock) {
		if !c.goodSSTs[f.Number] {
			inBadSSTs.Add(f.Smallest.User, f.Largest.User)
		}
	}
	for _, w := range c.finished {
		doubts.Join(&w.doubts)
		for _, part := range w.spans {
			if part.live { // the end of all data, 'z'+1, becomes the empty key
				read = append(read, keyrange.Span{Start: part.Start[1:], End: part.End[1:]})
			}
		}
	}
	read = keyrange.Union(read)
	doubted, unsure, sums := doubts.Spans(), inBadSSTs.Spans(), sumsOf(c.finished)

	p := scan.Pass{GoodSSTs: c.goodSSTs, Replicas: map[uint64]scan.PassedReplica{}}
	if c.summing != nil {
		p.Rule = &c.summing.SumRule
	}
	for _, r := range c.store.LiveRegions() {
		span := keyrange.Span{Start: r.State.Region.StartKey, End: r.State.Region.EndKey}
		if keyrange.StartBeforeEnd(span.Start, span.End) &&
			keyrange.HasSpan(read, span.Start, span.End) && !keyrange.Touches(unsure, span) {
			p.Replicas[r.ID] = scan.PassedReplica{Span: span, Sum: sums[r.ID],
				Clean: !keyrange.Touches(doubted, span)}
		}
	}
	return p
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
