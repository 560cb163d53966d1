package rebuild

import (
	"bytes"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
)

// Without the MANIFEST, nothing says on which level an SST ("table") belongs, or whether a
// compaction has replaced it. Keys that are in several SSTs give evidence for both. This file
// merges the SSTs of one column family in key order, and passes all records of each key to
// compareKey, which notes the evidence.

// relations is what the shared keys of the tables of one column family show.
type relations struct {
	// mustBeAbove[a][b] is set if table a has a newer record of some key than table b. Then a must
	// be on a level above b.
	mustBeAbove map[*table]map[*table]bool
	// compactedWith[a][b] means: if a compaction has replaced b, then a counts as replaced, too.
	// For example, a has a put, and b has the deletion of that key. A compaction drops the deletion
	// only together with the put. noteNewestRecord has the exact rule.
	compactedWith map[*table]map[*table]bool
}

// record is one record of the current key in one table.
type record struct {
	table     *table
	seq       uint64
	kind      ikey.Kind
	valueHash uint64
	rank      uint64 // higher for a newer value, from Options.Rank; 0 if unknown
}

// relate reads all tables in the order of their keys, and compares the records of shared keys. At
// any time, only the tables are open that have the current key in their range.
//
// relate also replaces t.facts of each table: the evidence of whether t only has copies of the
// records of older tables, as the output of a compaction does.
func (b *builder) relate(tables []*table) (*relations, error) {
	r := &relations{mustBeAbove: map[*table]map[*table]bool{},
		compactedWith: map[*table]map[*table]bool{}}
	for _, t := range tables {
		// An ingested table comes from outside, so its records are never copies.
		t.facts = &facts{hasOriginal: t.ingested, links: map[*table]*link{}}
	}
	waiting := slices.Clone(tables)
	slices.SortFunc(waiting, func(x, y *table) int {
		return bytes.Compare(x.Smallest.User, y.Smallest.User)
	})
	var size int64
	for _, t := range tables {
		size += int64(t.Size)
	}
	defer progress.Begin(b.fs, "comparing the SSTs").Reads(size).End()
	var open cursors
	defer open.close()
	var key []byte
	var group []record // the records of key so far
	for len(open)+len(waiting) > 0 {
		// Open the tables that begin at or before the next key.
		for len(waiting) > 0 && !open.hasKeyBefore(waiting[0].Smallest.User) {
			if err := open.add(b.fs, waiting[0]); err != nil {
				return nil, err
			}
			waiting = waiting[1:]
		}
		if len(open) == 0 {
			continue
		}
		// Take the next record. If it has a new key, the group of the key before is complete.
		c := open[0]
		if user := c.user(); !bytes.Equal(user, key) {
			compareKey(r, key, group, open)
			key, group = append(key[:0], user...), group[:0]
		}
		group = append(group, b.recordAt(c))
		if err := open.advance(); err != nil {
			return nil, err
		}
	}
	compareKey(r, key, group, open)
	r.compareRangeDels(tables)
	return r, nil
}

// recordAt returns the current record of a cursor.
func (b *builder) recordAt(c *cursor) record {
	key, value := c.batch.Key(c.pos), c.batch.Value(c.pos)
	rec := record{table: c.table, seq: key.Seq, kind: key.Kind, valueHash: xxhash.Sum64(value)}
	if b.options.Rank != nil && isPut(key.Kind) {
		rec.rank = b.options.Rank(key.User, value)
	}
	return rec
}
