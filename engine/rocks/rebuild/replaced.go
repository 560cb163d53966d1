package rebuild

// This file decides, without a MANIFEST, whether a finished compaction has replaced an SST (table).
// A link leads from the table to a possible output, a "younger" table with a higher file number. It
// counts their shared keys:
//   - proving: the key proves the compaction, mostly by an equal sequence number.
//   - equalValue, otherValue: only the values can be compared, mostly because the last level sets
//     sequence numbers to 0. An equal value hints at a copy.
//   - refuting: the output lacks a newer value that a compaction of the table would have kept.
//   - overwritten: the output has a newer record of the key.

// refutingWeight says how many hints of a compaction one refuting key cancels.
const refutingWeight = 16

// replacedCertainty returns how sure it is that a finished compaction has replaced t. The rules, in
// this order:
//   - If t is known to be live, it is not replaced.
//   - With decisive evidence that a finished output was made from t, the replacement is certain.
//   - If a table that hides records of t (compactedWith) is replaced, t is replaced just as surely.
//   - If the finished outputs mostly have the same values as t, the replacement is likely.
//
// A likely replacement does not count if t has the last copy of a key's current value (newestPuts).
// A wrong guess would lose that value.
func (c *choice) replacedCertainty(t *table) certainty {
	if t.knownLive {
		return notReplaced
	}
	sum := c.sumLinks(t)
	if c.hasDecisiveEvidence(t, sum) {
		return certain
	}
	inherited := c.inheritedCertainty(t)
	if inherited != certain && t.facts.newestPuts > 0 {
		return notReplaced
	}
	if sum.equalValue > sum.otherValue+refutingWeight*sum.refuting {
		return max(inherited, likely)
	}
	return inherited
}

// hasDecisiveEvidence tells whether t counts as an input of a finished compaction. Two proofs and
// two strong heuristics are each enough. sum is c.sumLinks(t).
func (c *choice) hasDecisiveEvidence(t *table, sum link) bool {
	if sum.proving > 0 || c.looksLikeCompactedFlush(t, sum) {
		return true
	}
	for output, l := range t.facts.links {
		if !c.isFinishedOutput(output) {
			continue
		}
		if l.provesNotBothLive() || c.looksLikeRetainedInput(output, l, sum.refuting) {
			return true
		}
	}
	return false
}

// provesNotBothLive tells whether no order of levels fits the two tables. The younger table has
// newer records of some keys, so it cannot be on a deeper level than the older one. It has other
// shared keys with the sequence number 0 of the last level, so it cannot be on a higher level
// either.
func (l *link) provesNotBothLive() bool { return l.overwritten > 0 && l.comparedByValue() > 0 }

// looksLikeCompactedFlush tells whether t is a flush that shares keys with finished outputs, while
// the next flush is already compacted.
func (c *choice) looksLikeCompactedFlush(t *table, sum link) bool {
	sharesKeys := sum.comparedByValue() > refutingWeight*sum.refuting
	return sharesKeys && c.looksLikeFlush(t) && c.isNextFlushGone(t)
}

// looksLikeRetainedInput tells whether the older table of l seems to be an input of output that
// RocksDB has not deleted yet. refuting is that table's sum over all finished outputs.
//
// A long read keeps all inputs of a compaction on disk. For example, 9.sst has certainly replaced
// 5.sst, which still exists. Then the other inputs should exist, too. If 6.sst has mostly the same
// values as 9.sst, it is taken for one of them.
func (c *choice) looksLikeRetainedInput(output *table, l *link, refuting int) bool {
	return c.hasSurvivingInput[output] && l.equalValue > l.otherValue+refutingWeight*refuting
}

// inheritedCertainty returns the highest certainty among the tables that hide records of t. For
// example, 11.sst deletes a put of t. A compaction drops the deletion only together with the put.
// So if 11.sst is likely replaced, t is likely replaced, too.
func (c *choice) inheritedCertainty(t *table) certainty {
	if c.recordsLost { // the deletion may have been copied into a lost table, and not dropped
		return notReplaced
	}
	highest := notReplaced
	for hider := range c.compactedWith[t] {
		// If t has copies of the hider's records, t may be the output of that compaction, and not a
		// second input.
		if l := hider.facts.links[t]; l != nil && l.suggestsCopy() {
			continue
		}
		highest = max(highest, c.replaced[hider])
	}
	return highest
}

// isNextFlushGone tells whether the writes right after those of t seem to be compacted to the last
// level. Such a compaction takes the older tables, too, so this suggests that t is replaced.
//
// It probes one sequence number that the next flush should have had, an eighth of t's range after
// t. For a table with 100 to 180, that is 191. The result is true if no table and no write-ahead
// log covers this number, but one has later numbers.
// Ingested tables do not count, because they are no flushes.
func (c *choice) isNextFlushGone(t *table) bool {
	probeSeq := t.LargestSeq + 1 + (t.LargestSeq-t.SmallestSeq)/8
	inWALs := c.firstWALSeq > 0 && c.firstWALSeq <= probeSeq
	if t.LargestSeq == 0 || inWALs {
		return false
	}
	hasLaterSeqs := c.firstWALSeq > 0
	for _, o := range c.tables {
		if o.ingested {
			continue
		}
		if o.SmallestSeq <= probeSeq && o.LargestSeq >= probeSeq {
			return false
		}
		hasLaterSeqs = hasLaterSeqs || o.SmallestSeq > probeSeq
	}
	return hasLaterSeqs
}

// looksLikeFlush tells whether t has records for more than half of the sequence numbers in its
// range, as a flushed memtable does. With several column families it is always false: they share
// the sequence numbers, so the test shows nothing.
func (c *choice) looksLikeFlush(t *table) bool {
	return c.onlyCF && 2*t.facts.records > t.LargestSeq-t.SmallestSeq
}

// isFinishedOutput tells whether the compaction that made a table was complete. Either the
// table has reached the MANIFEST (installed), or a later compaction has replaced it.
func (c *choice) isFinishedOutput(t *table) bool {
	return c.installed[t] || c.replaced[t] != notReplaced
}

// sumLinks adds up the links from t to the outputs of finished compactions. It sums only the
// four counters that its callers weigh.
func (c *choice) sumLinks(t *table) (sum link) {
	for output, l := range t.facts.links {
		if c.isFinishedOutput(output) {
			sum.proving += l.proving
			sum.equalValue += l.equalValue
			sum.otherValue += l.otherValue
			sum.refuting += l.refuting
		}
	}
	return sum
}
