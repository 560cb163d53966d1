package rebuild

import (
	"cmp"
	"slices"
)

// This file decides, without a MANIFEST, which SSTs (tables) are live. The directory can have both
// the inputs and the outputs of a compaction. Example: a compaction merges tables 5 and 6 into 9.
//   - If all three exist, the compaction may be unfinished. 5 and 6 have all records of 9, so they
//     are live, and 9 is dropped.
//   - If 5 is gone, the compaction has finished, because RocksDB deletes inputs only then. 9 has
//     the only copy of some records, so it is "needed". The other input, 6, is "replaced". Keeping
//     6 could bring back rows that the compaction has deleted.
//
// The evidence is in t.facts.links. A link leads from t to a younger table, one with a higher file
// number, and counts keys:
//   - copied: the key proves that the younger table was made from t, mostly by an equal sequence
//     number.
//   - equalValue, otherValue: both have the key, with the same or another value, but the sequence
//     numbers prove nothing. The last level sets them to 0. An equal value hints at a copy.
//   - refuting: t seems to have the newer value, which a compaction of t would have kept.
//   - overwritten: the younger table has a newer record of the key.
//   - absent: the younger table spans the key, but lacks the put that t has.

// choice decides which tables of one column family are live: those that are needed and not
// replaced.
type choice struct {
	*relations
	tables []*table
	// filtered is set if a compaction filter drops records of this column family. A record that is
	// absent from an output then proves nothing.
	filtered bool
	// onlyCF is set if the database has no other column family.
	onlyCF bool
	// recordsLost is set if a table is missing or unreadable, or if a needed table lacks its end.
	// The lost records may have included the copy of a deletion.
	recordsLost bool
	// firstWALSeq is the first sequence number in the write-ahead logs; 0 if there are none.
	firstWALSeq uint64
	// installed has the tables that count as having reached the MANIFEST, so they cannot be dropped
	// as unfinished outputs. It starts with the tables that are known to be live, and only grows.
	installed map[*table]bool
	// hasSurvivingInput has the tables that were made from a certainly replaced table whose file
	// still exists. Each round of propagate computes it again.
	hasSurvivingInput map[*table]bool
	// replaced says how sure it is that a compaction has replaced a table. propagate only raises
	// it.
	replaced map[*table]certainty
}

// refutingWeight says how many hints of a compaction one refuting key cancels.
const refutingWeight = 16

// certainty tells how sure it is that a table was replaced.
type certainty uint8

const (
	notReplaced certainty = iota
	likely
	certain
)

// chooseLive returns the live tables of one column family. It adds the other tables, and each
// doubtful decision, to the report.
func (b *builder) chooseLive(tables []*table, r *relations) []*table {
	lost := func(l Lost) bool { return len(tables) > 0 && l.CF == tables[0].cf }
	c := &choice{relations: r, tables: tables, installed: map[*table]bool{},
		replaced:    map[*table]certainty{},
		firstWALSeq: b.options.Logged,
		recordsLost: len(b.broken) > 0 || slices.ContainsFunc(b.report.Lost, lost)}
	c.onlyCF = len(b.history.CFs) == 1
	c.filtered = len(tables) > 0 && slices.Contains(b.options.Filtered, b.history.CFs[tables[0].cf])
	// Start from the tables that are known to be live, and draw conclusions until none is left.
	for _, t := range tables {
		c.installed[t] = t.knownLive
	}
	c.propagate()
	for t := c.findOutputLackingRecord(); t != nil; t = c.findOutputLackingRecord() {
		c.installed[t] = true
		c.propagate()
	}
	var out []*table
	for _, t := range tables {
		if c.installed[t] && c.replaced[t] == notReplaced {
			out = append(out, t)
		} else {
			b.report.Replaced = append(b.report.Replaced, t.path)
			// Report a dropped table whose range tombstones may still count.
			unordered := t.facts.unorderedRangeDel && c.replaced[t] != certain
			droppedByGuess := len(t.dels) > 0 && c.replaced[t] == likely
			if unordered || droppedByGuess {
				b.report.Ranges = append(b.report.Ranges, b.newDoubt(t, t))
			}
		}
	}
	// Report the live tables that a compaction may have replaced after all.
	traces := c.findRecentCompactions()
	for _, t := range out {
		if t.knownLive {
			continue
		}
		if by := cmp.Or(c.findUnfinishedOutput(t), findOutputOfSmallTable(t, traces)); by != nil {
			b.report.Unfinished = append(b.report.Unfinished, b.newDoubt(t, by))
		}
		if by := c.findPossibleOutput(t); by != nil {
			b.report.Unsure = append(b.report.Unsure, b.newDoubt(t, by))
		}
	}
	return out
}

// propagate marks tables as needed or replaced until nothing changes. One decision can lead to the
// next: if an input is replaced, the output with its records is needed.
func (c *choice) propagate() {
	for more := true; more; {
		more = false
		for _, t := range c.tables {
			if !c.installed[t] && c.mustBeInstalled(t) {
				c.installed[t], more = true, true
				c.recordsLost = c.recordsLost || t.torn
			}
		}
		c.markSurvivingInputs()
		for _, t := range c.tables {
			if sure := c.replacedCertainty(t); sure > c.replaced[t] {
				c.replaced[t], more = sure, true
			}
		}
	}
}

// markSurvivingInputs notes which tables were made from a replaced table that still exists.
func (c *choice) markSurvivingInputs() {
	c.hasSurvivingInput = map[*table]bool{}
	for t, sure := range c.replaced {
		for to, l := range t.facts.links {
			if sure == certain && l.proving+l.equalValue > 0 {
				c.hasSurvivingInput[to] = true
			}
		}
	}
}

// mustBeInstalled tells whether t cannot be dropped as the output of an unfinished compaction. Each
// of these reasons is enough:
//   - Another table was made from t. RocksDB compacts only tables that are in the MANIFEST.
//   - t has a record that no older table has, or was ingested (hasOriginal).
//   - For some record of t, all older tables that have it (its sources) are replaced.
func (c *choice) mustBeInstalled(t *table) bool {
	f := t.facts
	for _, l := range f.links {
		if l.proving > 0 {
			return true
		}
	}
	return f.hasOriginal || slices.ContainsFunc(f.sources, func(older []*table) bool {
		return !slices.ContainsFunc(older, func(o *table) bool {
			return c.replaced[o] == notReplaced
		})
	})
}

// findOutputLackingRecord finds a finished compaction that mustBeInstalled misses. It returns the
// oldest output that is not marked as needed, and that lacks a put of one of its inputs; nil if
// there is none.
//
// Example: table 5 has the keys a, b and c, and its output 9 has only a and c. So another input had
// a deletion of b. No table has that deletion now, so RocksDB has deleted that input, and the
// compaction had finished.
func (c *choice) findOutputLackingRecord() (oldest *table) {
	for _, from := range c.tables {
		if c.filtered || c.replaced[from] != notReplaced {
			continue
		}
		for t, l := range from.facts.links {
			isOutput := l.proving > 0 || l.equalValue > l.otherValue
			if !c.installed[t] && l.absent > 0 && isOutput &&
				(oldest == nil || t.Number < oldest.Number) {
				oldest = t
			}
		}
	}
	return oldest
}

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
	// One record that was copied into a finished output is proof. Shared keys without comparable
	// sequence numbers are proof only if t is a flush, and the next flush is already compacted.
	sum := c.sumLinks(t)
	if sum.proving > 0 {
		return certain
	}
	sharesKeys := sum.equalValue+sum.otherValue > refutingWeight*sum.refuting
	if sharesKeys && c.looksLikeFlush(t) && c.isNextFlushGone(t) {
		return certain
	}
	for to, l := range t.facts.links {
		if c.isFinishedOutput(to) && c.wasInput(l, c.hasSurvivingInput[to], sum.refuting) {
			return certain
		}
	}
	var inherited certainty // the highest of the tables that hide records of t
	for newer := range c.compactedWith[t] {
		// t inherits nothing if records are lost, or if t may itself be made from that table.
		l := newer.facts.links[t]
		mayBeItsOutput := l != nil && l.proving+l.equalValue > 0
		if !c.recordsLost && !mayBeItsOutput {
			inherited = max(inherited, c.replaced[newer])
		}
	}
	if inherited != certain && t.facts.newestPuts > 0 {
		return notReplaced
	}
	if sum.equalValue > sum.otherValue+refutingWeight*sum.refuting {
		return max(inherited, likely)
	}
	return inherited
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
	cannotBothBeLive := l.overwritten > 0 && l.equalValue+l.otherValue > 0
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
	for to, l := range t.facts.links {
		if c.isFinishedOutput(to) {
			sum.proving += l.proving
			sum.equalValue += l.equalValue
			sum.otherValue += l.otherValue
			sum.refuting += l.refuting
		}
	}
	return sum
}

// findUnfinishedOutput returns the oldest table that seems to be made from the live table t, but
// was dropped as the output of an unfinished compaction; nil if there is none. If that compaction
// did finish, t is in fact replaced.
func (c *choice) findUnfinishedOutput(t *table) (by *table) {
	for to, l := range t.facts.links {
		if !c.installed[to] && l.proving+l.equalValue+l.otherValue > l.refuting &&
			(by == nil || to.Number < by.Number) {
			by = to
		}
	}
	return by
}

// findPossibleOutput returns the oldest table that may have been made from the live table t, if the
// evidence is too strong to ignore. Otherwise it returns nil.
func (c *choice) findPossibleOutput(t *table) (by *table) {
	sum := c.sumLinks(t)
	// One of these signs is needed:
	//   - Equal values are more than a sixteenth of the evidence that t is live.
	//   - The shared keys outweigh the refuting ones, and the next flush is gone.
	liveEvidence := sum.otherValue + t.facts.newestPuts + refutingWeight*sum.refuting
	manyEqual := 16*sum.equalValue > liveEvidence
	if !manyEqual {
		sharesKeys := sum.equalValue+sum.otherValue > refutingWeight*sum.refuting
		if !sharesKeys || !c.isNextFlushGone(t) {
			return nil
		}
	}
	for to, l := range t.facts.links {
		if l.equalValue+l.otherValue > 0 && (by == nil || to.Number < by.Number) {
			by = to
		}
	}
	return by
}

// small is the largest number of records of a table that a compaction is assumed to drop entirely.
// findRecentCompactions also uses it as a distance between file numbers.
const small = 32

// recentCompaction is the sign of a recent compaction: an output, one of whose inputs still exists.
// Other inputs of that compaction may then exist, too.
type recentCompaction struct {
	output *table
	// below bounds the file numbers of these other inputs. They are older than the output, and are
	// assumed to be fewer than small numbers after the known input.
	below uint64
}

// findRecentCompactions returns a trace for each existing input and its output, the oldest outputs
// first. A pair counts if the input is certainly replaced, or if the output is dropped as
// unfinished.
func (c *choice) findRecentCompactions() (out []recentCompaction) {
	for _, t := range c.tables {
		for to, l := range t.facts.links {
			if (c.replaced[t] == certain || !c.installed[to]) && l.proving+l.equalValue > 0 {
				out = append(out, recentCompaction{to, min(to.Number, t.Number+small)})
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
// the limit of a trace.
func findOutputOfSmallTable(t *table, traces []recentCompaction) *table {
	if t.facts.records > small {
		return nil
	}
	for _, l := range t.facts.links {
		if l.proving+l.equalValue+l.otherValue+l.overwritten > 0 {
			return nil
		}
	}
	for _, r := range traces {
		if t.Number < r.below {
			return r.output
		}
	}
	return nil
}
