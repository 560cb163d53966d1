package rebuild

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
)

// Without a MANIFEST, nothing lists the live SSTs (tables). The directory may hold both the inputs
// and the outputs of a compaction. This file collects evidence of which table was made from which,
// by comparing their records of the same key. For example, 10.sst has a put with sequence number 7:
//   - 12.sst has the key with number 7, too. A compaction has copied the put.
//   - 12.sst has the same value with number 0. That is a copy on the last level, or a second write.
//   - 12.sst has the key with number 9. The key was overwritten, which proves no compaction.
//
// compareKey is called once for each user key of a column family. It only counts such cases, in the
// facts of each table. live.go decides from the counts.
//
// A record has its table in t, and only a hash of its value. Ingested tables are special: no
// compaction has made them, and their sequence number may be only a guess (seqGuessed).
//
// Tables are "older" or "younger" by file number. Records are "older" or "newer" by the time of the
// write, which the sequence number shows unless a compaction has set it to 0.

// facts are what the records of one table show about it.
//
// A compaction copies records of older tables into new ones with higher numbers. On the last level
// it sets their sequence number to 0.
type facts struct {
	// hasOriginal is set if one of the table's records is in no older table, or if the table was
	// ingested. Such a table is more than a copy of older tables.
	hasOriginal bool
	// sources has, for each record, the set of older tables with the same record. Equal sets appear
	// once. It is nil once hasOriginal is set.
	sources [][]*table
	// unorderedRangeDel is set by compareRangeDels if the table has a range tombstone that may be
	// older or newer than the records of another table in its range.
	unorderedRangeDel bool
	// records counts the point records of the table.
	records uint64
	// newestPuts counts the keys whose newest record is a put of this table, and has no copy in a
	// younger table.
	newestPuts int
	// links are to younger tables that may have been made from this one.
	links map[*table]*link
	// seqEvidence is filled only for an ingested table whose sequence number is guessed.
	seqEvidence seqEvidence
}

// link counts the keys that show whether a younger table was made from an older one.
type link struct {
	// proving counts the keys that prove the compaction: both records have the same sequence
	// number, or the values show that the younger table's record is newer (see link.count).
	proving int
	// The next three count keys whose sequence numbers prove nothing: the younger table's is 0, or
	// the older table's is guessed.
	//
	// equalValue counts equal values. Each is a copy, or a second write of the same value.
	equalValue int
	// otherValue counts different values.
	otherValue int
	// refuting counts the signs that the older table has the newer one of two different values. A
	// compaction of the older table would have kept that value.
	refuting int
	// overwritten counts the records for which the younger table has a higher sequence number.
	overwritten int
	// absent counts puts that only the older table has, although the younger one has the keys
	// around them.
	absent int
}

// linkTo returns the link to the younger table t, and creates it if necessary.
func (f *facts) linkTo(t *table) *link {
	l := f.links[t]
	if l == nil {
		l = &link{}
		f.links[t] = l
	}
	return l
}

// addSources notes which older tables also have one record of this table. An empty list means that
// the record is an original.
func (f *facts) addSources(older []*table) {
	if f.hasOriginal {
		return
	}
	if len(older) == 0 {
		f.hasOriginal, f.sources = true, nil
		return
	}
	for _, s := range f.sources {
		if slices.Equal(s, older) {
			return
		}
	}
	f.sources = append(f.sources, slices.Clone(older))
}

// mayBeCopy tells whether the record b of a younger table can be a copy of a.
func mayBeCopy(a, b record) bool {
	equal := a.kind == b.kind && a.valueHash == b.valueHash
	switch {
	case a.table.Number >= b.table.Number || b.table.ingested:
		return false
	case a.table.seqGuessed: // its true sequence number is not known
		return equal
	case b.seq == 0:
		return equal
	}
	return a.seq == b.seq // a compaction filter may have changed the value
}

// isOlder tells whether the record a was surely written before b.
func isOlder(a, b record) bool {
	if a.seq == 0 { // a compaction has cleared the number, so b's table must be younger, too
		return b.seq > 0 && a.table.Number < b.table.Number
	}
	return a.seq < b.seq
}

// compareKey adds the evidence of one user key to r and to the facts of the tables. group has the
// key's records from all tables, and is sorted here, newest first. open has the cursors of the
// tables that are being read and have more keys.
func compareKey(r *relations, key []byte, group []record, open cursors) {
	if len(group) == 0 {
		return
	}
	slices.SortStableFunc(group, func(a, b record) int {
		return cmp.Or(cmp.Compare(b.seq, a.seq), cmp.Compare(b.table.Number, a.table.Number))
	})
	// Note for each record the older tables from which it may have been copied.
	var older []*table
	for _, b := range group {
		f := b.table.facts
		f.records++
		if f.hasOriginal {
			continue
		}
		older = older[:0]
		for _, a := range group {
			if mayBeCopy(a, b) && !slices.Contains(older, a.table) {
				older = append(older, a.table)
			}
		}
		slices.SortFunc(older, func(x, y *table) int { return cmp.Compare(x.Number, y.Number) })
		f.addSources(older)
	}
	noteNewestRecord(r, key, group, open)
	if len(group) > 1 {
		comparePairs(r, group)
	}
}

// noteNewestRecord collects the evidence from the newest record of a key:
//   - r.compactedWith gets the tables whose older records a compaction must have taken along with
//     it.
//   - For a put, newestPuts grows in the youngest table that has a copy.
//   - For a put, link.absent grows for still younger tables that lack the key.
func noteNewestRecord(r *relations, key []byte, group []record, open cursors) {
	// newest is the newest record, in the youngest table that has it with its sequence number.
	// lastCopy is its youngest possible copy, which may have lost that number on the last level.
	newest, lastCopy := group[0], group[0]
	for _, b := range group[1:] {
		if b.table.Number > newest.table.Number && b.seq == newest.seq {
			newest = b
		}
		if b.table.Number > lastCopy.table.Number && mayBeCopy(group[0], b) {
			lastCopy = b
		}
	}
	// A compaction drops a deletion, or moves a record to the last level, only together with the
	// older records of the key. So if newest's table turns out to be replaced, the tables with
	// these older records count as replaced, too.
	if !isPut(newest.kind) || lastCopy.table != newest.table {
		for _, b := range group {
			if b.table != newest.table && !b.table.ingested && isOlder(b, newest) {
				addToSet(r.compactedWith, b.table, newest.table)
			}
		}
	}
	if !isPut(newest.kind) {
		return
	}
	lastCopy.table.facts.newestPuts++
	// Count the put as absent from each younger table that spans the key but lacks it. Only tables
	// that may consist of copies matter.
	for _, c := range open {
		if c.table.facts.hasOriginal || c.table.Number <= lastCopy.table.Number ||
			bytes.Compare(c.table.Smallest.User, key) > 0 ||
			slices.ContainsFunc(group, func(b record) bool { return b.table == c.table }) {
			continue
		}
		lastCopy.table.facts.linkTo(c.table).absent++
	}
}

// comparePairs compares every two records of one key that are in different tables. It notes in
// r.mustBeAbove which table has the newer record, and counts the pair in the link from the older
// table to the younger one. group is sorted newest first.
func comparePairs(r *relations, group []record) {
	for i, a := range group {
		// The other records help to find the true sequence number of an ingested table.
		if a.table.seqGuessed {
			for _, b := range group {
				a.table.facts.seqEvidence.observe(a, b)
			}
		}
		newestInTable := !slices.ContainsFunc(group[:i], func(b record) bool { return b.table == a.table })
		for _, b := range group[i+1:] {
			if a.table == b.table {
				continue
			}
			// With equal sequence numbers, the younger table's record counts as a copy.
			if a.seq == b.seq && !a.table.seqGuessed && !b.table.seqGuessed {
				from, to := a.table, b.table
				if from.Number > to.Number {
					from, to = to, from
				}
				if !to.ingested {
					from.facts.linkTo(to).proving++
				}
				continue
			}
			// Otherwise a counts as the newer record, unless b may be its copy.
			if !mayBeCopy(a, b) {
				addToSet(r.mustBeAbove, a.table, b.table)
			}
			if a.table.Number > b.table.Number && !a.table.ingested && !b.table.ingested {
				b.table.facts.linkTo(a.table).overwritten++
			}
			// If b's table is younger and the sequence numbers prove nothing, compare the values.
			seqsProveNothing := b.seq == 0 || a.table.seqGuessed
			mayBeOutput := a.table.Number < b.table.Number && !b.table.ingested
			if newestInTable && seqsProveNothing && mayBeOutput {
				l := a.table.facts.linkTo(b.table)
				l.countByValue(a, b)
				// If b looks like the copy of a record older than a, its compaction did not take
				// a's table: it would have kept a.
				isOlderSource := func(m record) bool {
					return m.table.Number < b.table.Number && mayBeCopy(m, b) && isOlder(m, a)
				}
				if !mayBeCopy(a, b) && slices.ContainsFunc(group, isOlderSource) {
					l.refuting++
				}
			}
		}
	}
}

// countByValue classifies a pair whose sequence numbers prove nothing, by its values. a is the
// older table's newest record of a key, and b is the younger table's record.
//
// Some values show their own age: rank is higher for a newer value, and 0 if unknown. If b has the
// newer value, a live table of a would wrongly hide it, so that table counts as compacted. If a has
// the newer value, a compaction of a's table would have kept it, and not b.
func (l *link) countByValue(a, b record) {
	ranked := a.rank != 0 && b.rank != 0
	switch {
	case mayBeCopy(a, b):
		l.equalValue++
	case ranked && a.rank < b.rank:
		l.proving++
	case ranked && a.rank > b.rank:
		l.refuting++
		l.otherValue++
	default:
		l.otherValue++
	}
}

// addToSet adds b to the set m[a].
func addToSet[K comparable](m map[*table]map[K]bool, a *table, b K) {
	if m[a] == nil {
		m[a] = map[K]bool{}
	}
	m[a][b] = true
}

func isPut(k ikey.Kind) bool { return k == ikey.KindPut || k == ikey.KindBlobIndex }
