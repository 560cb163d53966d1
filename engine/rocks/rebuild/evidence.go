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
//
//	12.sst has                     counter      was 12.sst made from 10.sst?
//	the key with number 7          proving      yes: a compaction has copied the put
//	the same value with number 0   equalValue   likely: the last level sets numbers to 0
//	another value with number 0    otherValue   less likely
//	an older value with number 0   refuting     no: a compaction would have kept the put
//	the key with number 9          overwritten  open: a second write needs no compaction
//	only the keys around it        absent       if so, the compaction has dropped the put
//
// compareKey is called once for each user key of a column family. It only counts such cases, in the
// facts of each table. live.go decides from the counts.
//
// A table is "younger" if it has a higher file number, as an output has. A record is "newer" if it
// was written later. So a younger table can have older records. No compaction has made an ingested
// table, and its sequence number may be only a guess (seqGuessed).

// compareKey adds the evidence of one user key to the facts of each table, and to r, which orders
// the tables among each other. group has the key's records from all tables, and is sorted here,
// newest first. open has the cursors of the tables that are being read and have more keys.
func compareKey(r *relations, key []byte, group []record, open cursors) {
	if len(group) == 0 {
		return
	}
	slices.SortStableFunc(group, func(a, b record) int {
		return cmp.Or(cmp.Compare(b.seq, a.seq), cmp.Compare(b.table.Number, a.table.Number))
	})
	noteSources(group)
	noteNewestRecord(r, key, group, open)
	if len(group) > 1 {
		comparePairs(r, group)
	}
}

// noteSources counts each record, and notes the tables from which it may have been copied.
func noteSources(group []record) {
	var sources []*table
	for _, rec := range group {
		f := rec.table.facts
		f.records++
		if f.hasOriginal { // the table is already known to be more than a copy
			continue
		}
		sources = sources[:0]
		for _, original := range group {
			if rec.mayBeCopyOf(original) && !slices.Contains(sources, original.table) {
				sources = append(sources, original.table)
			}
		}
		slices.SortFunc(sources, func(x, y *table) int { return cmp.Compare(x.Number, y.Number) })
		f.addSources(sources)
	}
}

// noteNewestRecord collects the evidence from the record that decides the current value of a key.
func noteNewestRecord(r *relations, key []byte, group []record, open cursors) {
	newest, lastCopy := findNewest(group)
	copiedToLastLevel := lastCopy.table != newest.table
	if !isPut(newest.kind) || copiedToLastLevel {
		r.noteCompactedWith(newest, group)
	}
	if isPut(newest.kind) {
		lastCopy.table.facts.newestPuts++ // dropping this table could lose a current value
		noteAbsentPut(lastCopy.table, key, group, open)
	}
}

// noteCompactedWith ties the tables with older records of a key to the table of its newest record.
// A compaction drops a deletion, or moves a record to the last level, only together with the older
// records. For example, 11.sst deletes a put of 10.sst. If a compaction has replaced 11.sst, then
// 10.sst counts as replaced, too. Keeping it alone would bring the deleted row back.
func (r *relations) noteCompactedWith(newest record, group []record) {
	for _, rec := range group {
		if rec.table != newest.table && !rec.table.ingested && isOlder(rec, newest) {
			addToSet(r.compactedWith, rec.table, newest.table)
		}
	}
}

// findNewest returns the newest record, from the youngest table that has it with its sequence
// number. lastCopy is its youngest possible copy, which may have lost that number on the last
// level. Without such a copy, both are the same. For example, newest has the number 7 in
// 10.sst, and lastCopy has the same value with the number 0 in 12.sst.
func findNewest(group []record) (newest, lastCopy record) {
	newest, lastCopy = group[0], group[0]
	for _, rec := range group[1:] {
		if rec.table.Number > newest.table.Number && rec.seq == newest.seq {
			newest = rec
		}
		if rec.table.Number > lastCopy.table.Number && rec.mayBeCopyOf(group[0]) {
			lastCopy = rec
		}
	}
	return newest, lastCopy
}

// noteAbsentPut counts a put of holder as absent from each younger table that spans the key but
// lacks it. Only tables that may consist of copies matter.
func noteAbsentPut(holder *table, key []byte, group []record, open cursors) {
	for _, c := range open {
		t := c.table
		if t.facts.hasOriginal || t.Number <= holder.Number {
			continue
		}
		spansKey := bytes.Compare(t.Smallest.User, key) <= 0
		if spansKey && !hasRecordOf(group, t) {
			holder.facts.linkTo(t).absent++
		}
	}
}

// comparePairs compares every two records of one key that are in different tables. group is sorted
// by descending sequence number.
func comparePairs(r *relations, group []record) {
	for i, a := range group {
		// The other records help to find the true sequence number of an ingested table.
		if a.table.seqGuessed {
			for _, b := range group {
				a.table.facts.seqEvidence.observe(a, b)
			}
		}
		newestInTable := !hasRecordOf(group[:i], a.table)
		for _, b := range group[i+1:] {
			if a.table == b.table {
				continue
			}
			if a.seq == b.seq && !a.table.seqGuessed && !b.table.seqGuessed {
				noteSameRecord(a.table, b.table)
				continue
			}
			r.noteOverwrite(a, b)
			// The order is unknown if the number of b was cleared, or that of a is a guess. Then
			// compare the values. Of several records in the supposed input, only the newest counts.
			seqsProveNothing := b.seq == 0 || a.table.seqGuessed
			if newestInTable && seqsProveNothing && b.table.mayBeOutputOf(a.table) {
				a.table.facts.linkTo(b.table).countByValue(a, b, group)
			}
		}
	}
}

// noteSameRecord counts a record that two tables share as proof that the younger one has copied it.
func noteSameRecord(a, b *table) {
	input, output := a, b
	if a.Number > b.Number {
		input, output = b, a
	}
	if !output.ingested {
		input.facts.linkTo(output).proving++
	}
}

// noteOverwrite notes the order of two records, as their sequence numbers show it.
func (r *relations) noteOverwrite(newer, older record) {
	if !older.mayBeCopyOf(newer) { // a copy with the number 0 only looks older
		addToSet(r.mustBeAbove, newer.table, older.table)
	}
	if newer.table.mayBeOutputOf(older.table) && !older.table.ingested {
		older.table.facts.linkTo(newer.table).overwritten++
	}
}

// countByValue classifies two records whose sequence numbers prove nothing. They are from a
// supposed input of a compaction, and from its supposed output.
func (l *link) countByValue(input, output record, group []record) {
	if output.mayBeCopyOf(input) {
		l.equalValue++
		return
	}
	// Some values show their own age: rank is higher for a newer value, and 0 if unknown.
	ranked := input.rank != 0 && output.rank != 0
	switch {
	case ranked && input.rank < output.rank:
		// If the input were live, it would wrongly hide the newer value. So it counts as compacted.
		l.proving++
	case ranked && input.rank > output.rank:
		// A compaction of the input would have kept the input's newer value.
		l.refuting++
		l.otherValue++
	default:
		l.otherValue++
	}
	// Nor would such a compaction have copied a record that the input has overwritten.
	copiesOverwritten := slices.ContainsFunc(group, func(third record) bool {
		return output.mayBeCopyOf(third) && isOlder(third, input)
	})
	if copiesOverwritten {
		l.refuting++
	}
}

// mayBeCopyOf tells whether a compaction can have made rec from original.
func (rec record) mayBeCopyOf(original record) bool {
	equal := original.kind == rec.kind && original.valueHash == rec.valueHash
	switch {
	case !rec.table.mayBeOutputOf(original.table):
		return false
	case original.table.seqGuessed: // its true sequence number is not known
		return equal
	case rec.seq == 0:
		return equal
	}
	return original.seq == rec.seq // a compaction filter may have changed the value
}

// isOlder tells whether the record a was surely written before b.
func isOlder(a, b record) bool {
	if a.seq == 0 { // a compaction has cleared the number, so b's table must be younger, too
		return b.seq > 0 && a.table.Number < b.table.Number
	}
	return a.seq < b.seq
}

func (t *table) mayBeOutputOf(input *table) bool { return t.Number > input.Number && !t.ingested }

func hasRecordOf(records []record, t *table) bool {
	return slices.ContainsFunc(records, func(rec record) bool { return rec.table == t })
}

// addToSet adds b to the set m[a].
func addToSet[K comparable](m map[*table]map[K]bool, a *table, b K) {
	if m[a] == nil {
		m[a] = map[K]bool{}
	}
	m[a][b] = true
}

func isPut(k ikey.Kind) bool { return k == ikey.KindPut || k == ikey.KindBlobIndex }
