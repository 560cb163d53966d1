package txn

import (
	"hash/crc32"
	"maps"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Changes counts committed transactions and the rows that they have written, in bounded memory.
// What several replicas report counts once. The zero value is empty.
type Changes struct {
	// Level holds for all tables. Each table also has its own, so that a busy one does not hide the
	// others.
	Level Level `json:"level"`
	// Tables has the transactions by start_ts. It has the key SchemaTable for TiDB's schema, and 0
	// for other keys outside of tables.
	Tables map[int64]*thinned[change] `json:"tables,omitempty"`
	// Rows has the written rows of all tables, by a hash of key and start_ts.
	Rows thinned[rowChange] `json:"rows"`
	size int                // of all Tables together
}

// thinned has the values whose ids its Level keeps.
type thinned[V any] struct {
	Level Level         `json:"level"`
	ByID  map[mvcc.TS]V `json:"by_id,omitempty"`
}

// change stands for the rows that one transaction has written in one table.
type change struct {
	CommitTS mvcc.TS `json:"commit_ts"`
	Row      uint32  `json:"row,omitempty"` // the checksum of the only row, or one of:
}

const (
	severalRows = iota
	onlyIndexes
)

// join returns the change that has the rows of both.
func (x change) join(y change) change {
	if x.Row == onlyIndexes {
		return y
	}
	if y.Row != onlyIndexes && y.Row != x.Row {
		x.Row = severalRows
	}
	return x
}

func (x change) hasOneRow() bool { return x.Row != severalRows && x.Row != onlyIndexes }

// rowChange is the write of one row.
type rowChange struct {
	change
	Table   int64   `json:"table"`
	StartTS mvcc.TS `json:"start_ts"`
}

// SchemaTable is the table of keyrange.SchemaSpan.
const SchemaTable = -1

const (
	// smallTable is how many transactions a table may keep while larger ones are thinned out.
	smallTable = 256
	// maxRows is how many rows Changes counts exactly. Above, its error is about 4 %.
	maxRows = 1024
)

// Add adds the write record of an encoded key. It ignores locks and rollbacks.
func (c *Changes) Add(key []byte, commit mvcc.TS, w mvcc.Peeked) {
	if w.Type != mvcc.WritePut && w.Type != mvcc.WriteDelete {
		return
	}
	table := keyrange.TableOf(key)
	if table == 0 && keyrange.SchemaSpan.Has(key) {
		table = SchemaTable
	}
	x := change{commit, onlyIndexes}
	if !keyrange.IsIndexKey(key) {
		x.Row = crc32.ChecksumIEEE(key)
		c.addRow(rowChange{x, table, w.StartTS})
	}
	c.addTxn(c.table(table), w.StartTS, x)
}

// Join adds the changes of another sample for which keep is true.
func (c *Changes) Join(o *Changes, keep func(table int64, start, commit mvcc.TS) bool) {
	for _, id := range slices.Sorted(maps.Keys(o.Tables)) { // the order can change the levels
		theirs := o.Tables[id]
		if theirs == nil {
			continue // a damaged answer
		}
		t := c.table(id)
		c.size -= t.thin(theirs.Level)
		for _, start := range slices.Sorted(maps.Keys(theirs.ByID)) {
			if x := theirs.ByID[start]; keep(id, start, x.CommitTS) {
				c.addTxn(t, start, x)
			}
		}
	}
	c.Rows.thin(o.Rows.Level)
	for _, r := range o.Rows.ByID {
		if keep(r.Table, r.StartTS, r.CommitTS) {
			c.addRow(r)
		}
	}
}

func (c *Changes) table(id int64) *thinned[change] {
	if c.Tables == nil {
		c.Tables = map[int64]*thinned[change]{}
	}
	if c.Tables[id] == nil {
		c.Tables[id] = &thinned[change]{Level: c.Level}
	}
	return c.Tables[id]
}

func (c *Changes) addTxn(t *thinned[change], start mvcc.TS, x change) {
	if !t.Level.Keeps(start) {
		return
	}
	if known, isKnown := t.ByID[start]; isKnown {
		x = x.join(known)
	} else {
		c.size++
	}
	t.set(start, x)
	for c.size > maxSample {
		c.shrink()
	}
}

// shrink halves the large tables, or else the small ones.
func (c *Changes) shrink() {
	before := c.size
	for _, t := range c.Tables {
		if len(t.ByID) > smallTable {
			c.size -= t.thin(t.Level + 1)
		}
	}
	if c.size == before {
		c.Level++
		for _, t := range c.Tables {
			c.size -= t.thin(c.Level)
		}
	}
}

func (c *Changes) addRow(r rowChange) {
	if id := r.StartTS ^ mvcc.TS(r.Row)<<32; c.Rows.Level.Keeps(id) {
		c.Rows.set(id, r)
	}
	for len(c.Rows.ByID) > maxRows {
		c.Rows.thin(c.Rows.Level + 1)
	}
}

func (t *thinned[V]) set(id mvcc.TS, v V) {
	if t.ByID == nil {
		t.ByID = map[mvcc.TS]V{}
	}
	t.ByID[id] = v
}

// thin raises the level to at least l, and returns the number of values that it has dropped.
func (t *thinned[V]) thin(l Level) int {
	before := len(t.ByID)
	t.Level = max(t.Level, l)
	maps.DeleteFunc(t.ByID, func(id mvcc.TS, _ V) bool { return !l.Keeps(id) })
	return before - len(t.ByID)
}

// Counts are the numbers of some Changes.
type Counts struct {
	// Commits and Rows leave out the heartbeat.
	Commits, Rows int64
	// Beats counts the commits of the heartbeat. That is the busiest row which commits update by
	// itself, at most twice a second, and which is the only such row of its table. No other row may
	// have half as many such commits.
	Beats int64
	// Estimated is true if Commits is from a sample.
	Estimated bool
}

// Count counts the transactions and their rows.
func (c *Changes) Count() (n Counts) {
	txns := c.listTxns()
	heartbeat := findHeartbeat(txns)
	isBeat := func(x change) bool { return x.hasOneRow() && x.Row == heartbeat }
	for _, t := range txns {
		if isBeat(t.change) {
			n.Beats += 1 << t.level
		} else {
			n.Commits += 1 << t.level
			n.Estimated = n.Estimated || t.level > 0
		}
	}
	for _, r := range c.Rows.ByID {
		if !isBeat(r.change) {
			n.Rows += 1 << c.Rows.Level
		}
	}
	return n
}

// ListAlike returns, by the start_ts of a transaction, the sorted commit_ts of all that are like
// it: those that have written the least busy of its tables. Tables with only a sample do not count.
func (c *Changes) ListAlike() map[mvcc.TS][]mvcc.TS {
	alike := map[mvcc.TS][]mvcc.TS{}
	for _, id := range slices.Sorted(maps.Keys(c.Tables)) {
		t := c.Tables[id]
		if t.Level > 0 {
			continue
		}
		var commits []mvcc.TS
		for _, x := range t.ByID {
			commits = append(commits, x.CommitTS)
		}
		slices.Sort(commits)
		for start := range t.ByID {
			if alike[start] == nil || len(commits) < len(alike[start]) {
				alike[start] = commits
			}
		}
	}
	return alike
}

// sampledTxn is a transaction that stands for 2^level of them.
type sampledTxn struct {
	change
	table int64 // that of its row, if it has only one
	level Level
}

// listTxns joins the changes of each transaction, and returns them by start_ts.
func (c *Changes) listTxns() map[mvcc.TS]sampledTxn {
	txns := map[mvcc.TS]sampledTxn{}
	for id, t := range c.Tables {
		for start, x := range t.ByID {
			txn := sampledTxn{x, id, t.Level}
			// The table with the lowest level decides whether a transaction is in the sample.
			if known, isKnown := txns[start]; isKnown {
				txn.change, txn.level = x.join(known.change), min(known.level, t.Level)
				if x.Row == onlyIndexes {
					txn.table = known.table
				}
			}
			txns[start] = txn
		}
	}
	return txns
}

// findHeartbeat returns the row of Counts.Beats; severalRows if there is none. A faster row is the
// work of an application, such as a counter. So are a few rows of one table, such as stock, and
// rows of several tables that are about as busy as each other.
func findHeartbeat(txns map[mvcc.TS]sampledTxn) (row uint32) {
	const leastBeats, leastPause = 3, 500 * time.Millisecond
	type updates struct { // the commits of a table that have only one row
		row         uint32
		commits     int64
		first, last mvcc.TS
	}
	byTable, byRow := map[int64]*updates{}, map[uint32]int64{}
	for _, t := range txns {
		if !t.hasOneRow() {
			continue
		}
		u := byTable[t.table]
		if u == nil {
			u = &updates{row: t.Row, first: t.CommitTS}
			byTable[t.table] = u
		} else if u.row != t.Row {
			u.row = severalRows
		}
		u.commits += 1 << t.level
		byRow[t.Row] += 1 << t.level
		u.first, u.last = min(u.first, t.CommitTS), max(u.last, t.CommitTS)
	}
	most := int64(leastBeats - 1)
	for _, table := range slices.Sorted(maps.Keys(byTable)) {
		u := byTable[table]
		isSlow := u.commits-1 <= int64(u.last.Time().Sub(u.first.Time())/leastPause)
		if u.row != severalRows && isSlow && u.commits > most {
			row, most = u.row, u.commits
		}
	}
	for other, commits := range byRow {
		if other != row && 2*commits >= most {
			return severalRows
		}
	}
	return row
}
