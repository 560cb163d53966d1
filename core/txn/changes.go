package txn

import (
	"hash/crc32"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Changes is a sample of committed transactions, with the rows that each has changed. It tells the
// work of applications from the repeated update of one row. Each table is thinned out by itself, so
// that a busy one does not hide the others. The zero value is empty.
type Changes struct {
	// Level holds for all tables.
	Level Level `json:"level"`
	// Tables has the key SchemaTable for TiDB's schema, and 0 for other keys outside of tables.
	Tables map[int64]*tableChanges `json:"tables,omitempty"`
	size   int                     // of all ByStart together
}

type tableChanges struct {
	Level   Level              `json:"level"`
	ByStart map[mvcc.TS]change `json:"by_start_ts"`
}

// change stands for the rows that one transaction has changed in one table.
type change struct {
	CommitTS mvcc.TS `json:"commit_ts"`
	Rows     uint32  `json:"rows"` // the sum of the checksums of their keys
}

// SchemaTable is the table of keyrange.SchemaSpan.
const SchemaTable = -1

// maxOfTable is how many transactions Changes holds for a table. Above, its error is about 8 %.
const maxOfTable = 256

// Add adds the write record of an encoded key. It ignores index entries, locks and rollbacks.
func (c *Changes) Add(key []byte, commit mvcc.TS, w mvcc.Peeked) {
	if w.Type != mvcc.WritePut && w.Type != mvcc.WriteDelete || keyrange.IsIndexKey(key) {
		return
	}
	id := keyrange.TableOf(key)
	if id == 0 && keyrange.SchemaSpan.Has(key) {
		id = SchemaTable
	}
	if t := c.table(id); t.Level.Keeps(w.StartTS) {
		c.add(t, w.StartTS, change{commit, crc32.ChecksumIEEE(key)})
	}
}

// Join adds the changes of another sample for which keep is true.
func (c *Changes) Join(o *Changes, keep func(table int64, start, commit mvcc.TS) bool) {
	for _, id := range slices.Sorted(maps.Keys(o.Tables)) { // the order can change the levels
		theirs := o.Tables[id]
		if theirs == nil {
			continue // a damaged answer
		}
		t := c.table(id)
		c.thin(t, theirs.Level)
		for _, start := range slices.Sorted(maps.Keys(theirs.ByStart)) {
			if x := theirs.ByStart[start]; t.Level.Keeps(start) && keep(id, start, x.CommitTS) {
				c.add(t, start, x)
			}
		}
	}
}

func (c *Changes) table(id int64) *tableChanges {
	t := c.Tables[id]
	if t == nil {
		if c.Tables == nil {
			c.Tables = map[int64]*tableChanges{}
		}
		t = &tableChanges{c.Level, map[mvcc.TS]change{}}
		c.Tables[id] = t
	}
	return t
}

func (c *Changes) add(t *tableChanges, start mvcc.TS, x change) {
	known, isKnown := t.ByStart[start]
	t.ByStart[start] = change{x.CommitTS, known.Rows + x.Rows}
	if !isKnown {
		c.size++
	}
	for len(t.ByStart) > maxOfTable {
		c.thin(t, t.Level+1)
	}
	for c.size > maxSample {
		c.Level++
		for _, t := range c.Tables {
			c.thin(t, c.Level)
		}
	}
}

// thin raises the level of a table to at least l, and drops the transactions that l does not keep.
func (c *Changes) thin(t *tableChanges, l Level) {
	t.Level, c.size = max(t.Level, l), c.size-len(t.ByStart)
	maps.DeleteFunc(t.ByStart, func(start mvcc.TS, _ change) bool { return !l.Keeps(start) })
	c.size += len(t.ByStart)
}

// CountDistinct estimates the number of transactions. Those that change the same rows count once.
func (c *Changes) CountDistinct() (n int64) {
	// The table with the lowest level decides whether a transaction is in the sample.
	rowsOf, levelOf := map[mvcc.TS]uint32{}, map[mvcc.TS]Level{}
	for _, t := range c.Tables {
		for start, x := range t.ByStart {
			if l, isKnown := levelOf[start]; !isKnown || t.Level < l {
				levelOf[start] = t.Level
			}
			rowsOf[start] += x.Rows
		}
	}
	// Rows that the sample has only once stand for as many others as it has left out.
	weightOf := map[uint32]int64{}
	for start, rows := range rowsOf {
		if weightOf[rows] == 0 {
			weightOf[rows] = 1 << levelOf[start]
		} else {
			weightOf[rows] = 1
		}
	}
	for _, weight := range weightOf {
		n += weight
	}
	return n
}
