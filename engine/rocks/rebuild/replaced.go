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
//   - If a finished output was made from t, the replacement is certain.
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

// hasDecisiveEvidence tells whether a finished output was surely made from t. sum is c.sumLinks(t).
func (c *choice) hasDecisiveEvidence(t *table, sum link) bool {
	if sum.proving > 0 {
		return true
	}
	// Shared keys without comparable sequence numbers are proof only if t is a flush, and the next
	// flush is already compacted.
	sharesKeys := sum.comparedByValue() > refutingWeight*sum.refuting
	if sharesKeys && c.looksLikeFlush(t) && c.isNextFlushGone(t) {
		return true
	}
	for output, l := range t.facts.links {
		if c.isFinishedOutput(output) && c.wasInput(l, c.hasSurvivingInput[output], sum.refuting) {
			return true
		}
	}
	return false
}

// inheritedCertainty returns how surely a table is replaced that must have been compacted together
// with t, for example because it deletes a key of t.
func (c *choice) inheritedCertainty(t *table) certainty {
	if c.recordsLost { // the deletion may have been copied into a lost table, and not dropped
		return notReplaced
	}
	highest := notReplaced
	for other := range c.compactedWith[t] {
		l := other.facts.links[t]
		mayBeItsOutput := l != nil && l.suggestsCopy()
		if !mayBeItsOutput {
			highest = max(highest, c.replaced[other])
		}
	}
	return highest
}

// wasInput tells whether the older table of l was an input of the compaction that made the younger
// one. refuting is the older table's sum over all finished outputs. There are two proofs:
//   - The two cannot both be live. The younger table has newer records of some keys, so it cannot
//     be on a deeper level than the older one. It has other shared keys with the sequence number 0
//     of the last level, so it cannot be on a higher level either.
//   - Another input of that compaction still exists, and the values are mostly equal. A replaced
//     file stays while a reader uses the old version, and that reader keeps all inputs. So the
//     equal values count as copies.
func (c *choice) wasInput(l *link, hasSurvivingInput bool, refuting int) bool {
	cannotBothBeLive := l.overwritten > 0 && l.comparedByValue() > 0
	looksCopied := hasSurvivingInput && l.equalValue > l.otherValue+refutingWeight*refuting
	return cannotBothBeLive || looksCopied
}

// isNextFlushGone tells whether the writes right after those of t seem to be compacted to the last
// level. Such a compaction takes the older tables, too, so this suggests that t is replaced.
//
// It probes one sequence number a little after t: for a table with 100 to 180, that is 191. The
// result is true if no table and no write-ahead log covers this number, but one has later numbers.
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

// isFinishedOutput tells whether the compaction that made a table was complete.
func (c *choice) isFinishedOutput(t *table) bool {
	return c.installed[t] || c.replaced[t] != notReplaced
}

// sumLinks adds up the links from t to the outputs of finished compactions. It leaves overwritten
// and absent at 0.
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
