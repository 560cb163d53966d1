package rebuild

import (
	"cmp"
	"slices"
)

// Without a MANIFEST, the choice of the live SSTs (tables) is partly a guess. This file changes no
// decision. It reports three ways in which the guess may be wrong:
//   - Report.Ranges: a dropped table has a range tombstone that may still be in force.
//   - Report.Unfinished: a table is kept, but a compaction of it may have just finished.
//   - Report.Unsure: a table is kept, but shares so many keys with another that it may be its
//     input.
//
// t.facts.links leads from t to each possible output of a compaction of t. A link counts the keys
// that the two tables share:
//   - proving, refuting: the key shows that the output was made from t, or speaks against that.
//   - equalValue, otherValue: the sequence numbers prove nothing, because the output's is 0 or
//     t's is guessed. So the values are compared. comparedByValue is the sum of both counts.
//   - overwritten: the output has a newer record of the key.

// reportDropped reports a table that is not live: a replaced input, or an unfinished output.
func (b *builder) reportDropped(c *choice, t *table) {
	b.report.Replaced = append(b.report.Replaced, t.path) // this list has both kinds
	// unorderedRangeDel: a range tombstone of t may be older or newer than another table's records.
	tombstoneAgeUnknown := t.facts.unorderedRangeDel && c.replaced[t] != certain
	tombstoneDroppedByGuess := len(t.dels) > 0 && c.replaced[t] == likely
	if tombstoneAgeUnknown || tombstoneDroppedByGuess {
		// A doubt names a table and its possible output. This one is only about t.
		b.report.Ranges = append(b.report.Ranges, b.newDoubt(t, t))
	}
}

// reportDoubtfulLive reports the live tables that a compaction may have replaced after all.
func (b *builder) reportDoubtfulLive(c *choice, live []*table) {
	recent := c.findRecentCompactions()
	for _, t := range live {
		if t.knownLive {
			continue
		}
		unfinished := cmp.Or(c.findUnfinishedOutput(t), findOutputOfSmallTable(t, recent))
		if unfinished != nil {
			b.report.Unfinished = append(b.report.Unfinished, b.newDoubt(t, unfinished))
		}
		if output := c.findPossibleOutput(t); output != nil {
			b.report.Unsure = append(b.report.Unsure, b.newDoubt(t, output))
		}
	}
}

// findUnfinishedOutput returns the oldest table that seems to be made from the live table t, but
// was dropped as the output of an unfinished compaction; nil if there is none. If that compaction
// did finish, t is in fact replaced.
func (c *choice) findUnfinishedOutput(t *table) (oldest *table) {
	for output, l := range t.facts.links {
		isUnfinished := !c.installed[output]
		seemsMadeFromTable := l.proving+l.comparedByValue() > l.refuting
		if isUnfinished && seemsMadeFromTable && (oldest == nil || output.Number < oldest.Number) {
			oldest = output
		}
	}
	return oldest
}

// findPossibleOutput returns the oldest table that may have been made from the live table t, if the
// evidence is too strong to ignore. Otherwise it returns nil.
func (c *choice) findPossibleOutput(t *table) (oldest *table) {
	if !c.hasSignOfCompaction(t) {
		return nil
	}
	for output, l := range t.facts.links {
		if l.comparedByValue() > 0 && (oldest == nil || output.Number < oldest.Number) {
			oldest = output
		}
	}
	return oldest
}

// hasSignOfCompaction tells whether the values or the sequence numbers suggest that t is replaced.
func (c *choice) hasSignOfCompaction(t *table) bool {
	sum := c.sumLinks(t)
	// Equal values look like copies made by a compaction. Other values speak for a live table, and
	// so do current values that no later table has (newestPuts). The weights are heuristics. The
	// threshold is low, since the result is only a reported doubt.
	liveEvidence := sum.otherValue + t.facts.newestPuts + refutingWeight*sum.refuting
	const equalValueWeight = 16
	if equalValueWeight*sum.equalValue > liveEvidence {
		return true
	}
	// Suppose that the SST flushed next after t is gone. The compaction that consumed it has
	// probably consumed the older t, too. That SST may have overwritten the rows of t, so here a
	// shared key counts even with another value.
	sharesKeys := sum.comparedByValue() > refutingWeight*sum.refuting
	return sharesKeys && c.isNextFlushGone(t)
}

const (
	// maxSmallRecords is the size of the largest table that a compaction is assumed to drop
	// entirely.
	maxSmallRecords = 32
	// inputNumberSpread is how close the file numbers of a compaction's inputs are assumed to be.
	inputNumberSpread = 32
)

// recentCompaction is the sign of a recent compaction: an output, one of whose inputs still exists.
// Other inputs of that compaction may then exist, too.
type recentCompaction struct {
	output *table
	// These other inputs have file numbers below this one: they are older than the output, and
	// not much younger than the known input.
	below uint64
}

// findRecentCompactions returns an entry for each existing input and its output, the oldest outputs
// first. A pair counts if the input is certainly replaced, or if the output is dropped as
// unfinished.
func (c *choice) findRecentCompactions() (out []recentCompaction) {
	for _, t := range c.tables {
		for output, l := range t.facts.links {
			if (c.replaced[t] == certain || !c.installed[output]) && l.suggestsCopy() {
				below := min(output.Number, t.Number+inputNumberSpread)
				out = append(out, recentCompaction{output, below})
			}
		}
	}
	slices.SortFunc(out, func(a, b recentCompaction) int {
		return cmp.Compare(a.output.Number, b.output.Number)
	})
	return out
}

// findOutputOfSmallTable returns an output that may have replaced t without any evidence in the
// records; nil if there is none. If all rows of t were deleted, the output shares no key with t.
// That is only assumed if t is small, shares no key with any younger table, and has a number below
// the limit of a recent compaction.
func findOutputOfSmallTable(t *table, recent []recentCompaction) *table {
	if t.facts.records > maxSmallRecords {
		return nil
	}
	for _, l := range t.facts.links {
		if sharedKeys := l.proving + l.comparedByValue() + l.overwritten; sharedKeys > 0 {
			return nil
		}
	}
	for _, r := range recent {
		if t.Number < r.below {
			return r.output
		}
	}
	return nil
}
