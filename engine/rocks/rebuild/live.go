package rebuild

import (
	"slices"
)

// This file decides, without a MANIFEST, which SSTs (tables) are live. The directory can have both
// the inputs and the outputs of a compaction. Example: a compaction merges tables 5 and 6 into 9.
//   - If all three exist, the compaction may be unfinished. 5 and 6 have all records of 9, so they
//     are live, and 9 is dropped.
//   - If 5 is gone, the compaction has finished, because RocksDB deletes inputs only then. 9 has
//     the only copy of some records, so it was "installed": it has reached the MANIFEST. The other
//     input, 6, is "replaced". Keeping 6 could bring back rows that the compaction has deleted.
//
// A table is live if it was installed, and was not replaced later. This file finds the installed
// tables, and replaced.go the replaced ones. doubts.go reports the decisions that may be wrong.
//
// The evidence is in t.facts.links. A link leads from t to a possible output, a table with a higher
// file number. It counts the keys for and against a compaction of t into that table.

// choice decides which tables of one column family are live.
type choice struct {
	*relations
	tables []*table
	// filtered is set if a compaction filter drops records of this column family. A record that is
	// absent from an output then proves nothing.
	filtered bool
	// onlyCF is set if the database has no other column family.
	onlyCF bool
	// recordsLost is set if a table is missing or unreadable, or if an installed table lacks its
	// end. The lost records may have included the copy of a deletion.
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
	c := b.newChoice(tables, r)
	c.decide()
	var live []*table
	for _, t := range tables {
		if c.installed[t] && c.replaced[t] == notReplaced {
			live = append(live, t)
		} else {
			b.reportDropped(c, t)
		}
	}
	b.reportDoubtfulLive(c, live)
	return live
}

func (b *builder) newChoice(tables []*table, r *relations) *choice {
	inFamily := func(l Lost) bool { return len(tables) > 0 && l.CF == tables[0].cf }
	filtered := len(tables) > 0 && slices.Contains(b.options.Filtered, b.history.CFs[tables[0].cf])
	return &choice{
		relations:   r,
		tables:      tables,
		filtered:    filtered,
		onlyCF:      len(b.history.CFs) == 1,
		recordsLost: len(b.broken) > 0 || slices.ContainsFunc(b.report.Lost, inFamily),
		firstWALSeq: b.options.Logged,
		installed:   map[*table]bool{},
		replaced:    map[*table]certainty{},
	}
}

// decide starts from the tables that are known to be live, and draws conclusions until none is
// left.
func (c *choice) decide() {
	for _, t := range c.tables {
		c.installed[t] = t.knownLive
	}
	for {
		c.propagate()
		output := c.findOutputLackingRecord()
		if output == nil {
			return
		}
		c.installed[output] = true
	}
}

// propagate marks tables as installed or replaced until nothing changes. One decision can lead to
// the next: if an input is replaced, the output with its records was installed.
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
		for output, l := range t.facts.links {
			if sure == certain && l.suggestsCopy() {
				c.hasSurvivingInput[output] = true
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
	return f.hasOriginal || slices.ContainsFunc(f.sources, c.areAllReplaced)
}

func (c *choice) areAllReplaced(tables []*table) bool {
	return !slices.ContainsFunc(tables, func(t *table) bool {
		return c.replaced[t] == notReplaced
	})
}

// findOutputLackingRecord finds a finished compaction that mustBeInstalled misses. It returns the
// oldest output that is not marked as installed, and that lacks a put of one of its inputs; nil if
// there is none.
//
// Example: table 5 has the keys a, b and c, and its output 9 has only a and c. So another input had
// a deletion of b. No table has that deletion now, so RocksDB has deleted that input, and the
// compaction had finished.
func (c *choice) findOutputLackingRecord() (oldest *table) {
	for _, input := range c.tables {
		if c.filtered || c.replaced[input] != notReplaced {
			continue
		}
		for t, l := range input.facts.links {
			isOutput := l.proving > 0 || l.equalValue > l.otherValue
			if !c.installed[t] && l.absent > 0 && isOutput &&
				(oldest == nil || t.Number < oldest.Number) {
				oldest = t
			}
		}
	}
	return oldest
}
