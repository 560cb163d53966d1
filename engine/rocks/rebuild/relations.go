package rebuild

import (
	"bytes"
	"container/heap"
	"errors"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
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
	// compactedWith[a][b] is set if table b has the newest record of a key of table a, and that
	// record is a deletion or has a copy on the last level. A compaction drops a deletion, or moves
	// a record to the last level, only together with the older records of the key. So if b was
	// replaced, a counts as replaced, too.
	compactedWith map[*table]map[*table]bool
}

// cursor walks the records of one table.
type cursor struct {
	table  *table
	reader *sst.Reader
	batch  *sst.Batches
	// pos is the index of the current record in the current batch.
	pos int
}

// cursors is a heap by user key.
type cursors []*cursor

func (c cursors) Len() int { return len(c) }
func (c cursors) Less(i, j int) bool {
	return bytes.Compare(c[i].batch.User(c[i].pos), c[j].batch.User(c[j].pos)) < 0
}
func (c cursors) Swap(i, j int) { c[i], c[j] = c[j], c[i] }
func (c *cursors) Push(x any)   { *c = append(*c, x.(*cursor)) }
func (c *cursors) Pop() any {
	last := (*c)[len(*c)-1]
	*c = (*c)[:len(*c)-1]
	return last
}

// next goes to the next record. It returns false at the end, and closes the table then.
func (c *cursor) next() (bool, error) {
	c.pos++
	if c.pos < c.batch.Len() {
		return true, nil
	}
	c.pos = 0
	if c.batch.Next() {
		return true, nil
	}
	err := c.batch.Err()
	c.batch.Close()
	return false, errors.Join(err, c.reader.Close())
}

// record is one record of the current key, and t is the table that has it.
type record struct {
	table     *table
	seq       uint64
	kind      ikey.Kind
	valueHash uint64 // the hash of the value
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
	defer func() {
		for _, c := range open {
			c.batch.Close()
			c.reader.Close()
		}
	}()
	var key []byte
	var group []record // the records of key so far
	for len(open)+len(waiting) > 0 {
		// Open the tables that begin at or before the next key. open is a heap, so open[0] has it.
		for len(waiting) > 0 {
			t := waiting[0]
			if len(open) > 0 && bytes.Compare(t.Smallest.User, open[0].batch.User(open[0].pos)) > 0 {
				break
			}
			waiting = waiting[1:]
			if err := open.add(b.fs, t); err != nil {
				return nil, err
			}
		}
		if len(open) == 0 {
			continue
		}
		// Take the next record. If it has a new key, the group of the key before is complete.
		c := open[0]
		if user := c.batch.User(c.pos); !bytes.Equal(user, key) {
			compareKey(r, key, group, open)
			key, group = append(key[:0], user...), group[:0]
		}
		k := c.batch.Key(c.pos)
		n := record{table: c.table, seq: k.Seq, kind: k.Kind, valueHash: xxhash.Sum64(c.batch.Value(c.pos))}
		if b.options.Rank != nil && isPut(k.Kind) {
			n.rank = b.options.Rank(k.User, c.batch.Value(c.pos))
		}
		group = append(group, n)
		more, err := c.next()
		if err != nil {
			return nil, err
		}
		if more {
			heap.Fix(&open, 0)
		} else {
			heap.Pop(&open)
		}
	}
	compareKey(r, key, group, open)
	r.compareRangeDels(tables)
	return r, nil
}

// add opens a table, if it has any record.
func (c *cursors) add(fs base.FS, t *table) error {
	r, err := t.open(fs)
	if err != nil {
		return err
	}
	n := &cursor{table: t, reader: r, batch: r.NewBatches(), pos: -1}
	hasRecord, err := n.next()
	if err != nil {
		return err
	}
	if hasRecord {
		heap.Push(c, n)
	}
	return nil
}
