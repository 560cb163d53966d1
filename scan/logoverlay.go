package scan

import (
	"bytes"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// LogOverlay lets a reader see the effect of raft log entries without changing the store. It keeps
// their puts and deletes in memory, and a Cursor shows them on top of the stored records.
//
// For each replica, call Begin or BeginExactly, and then Add for each entry from the returned index
// on. The overlay skips entries that TiKV would refuse, such as those with a stale epoch. It also
// leaves out range deletes and ingested files; package replay can apply those.
type LogOverlay struct {
	// Spans limits the overlay to these keys. They must be sorted and disjoint, as from
	// keyrange.Union.
	Spans []keyrange.Span
	// Keep, unless nil, is a further filter: Add skips a request for which it returns false.
	Keep func(raftstate.Request) bool
	// History keeps every record that was ever written. Deletes are ignored, and a put hides no
	// earlier record. The cursor yields the stored record of a database key, and then each put.
	History bool
	// Ingests is set once an entry has ingested a file.
	Ingests bool

	// Begin and BeginExactly set follower and after for each replica. follower tells which entries
	// TiKV would refuse. Add keeps only the changes of entries with index > after.
	follower *raftstate.Follower
	after    uint64
	changes  map[string][]change // by column family
	// sorted tells that changes is in key order. Add clears it, and sortedChanges sets it.
	sorted bool
}

// change is a put or a delete in a log entry.
type change struct {
	key   []byte // of the database
	value []byte // nil: deleted
}

func compareChange(c change, key []byte) int { return bytes.Compare(c.key, key) }

// Begin prepares the overlay to collect the writes of a replica's entries with index > after. It
// returns the first index to pass to Add, which can be lower.
//
// For example, the replica has applied entry 10, and after is 15. Begin returns 11, because entry
// 12 may be a split that makes TiKV refuse entry 16. Only the writes from 16 on are collected.
func (l *LogOverlay) Begin(r Region, after uint64) (first uint64) {
	// Start at the applied index. If that is unknown or too late, start without a region state.
	state, applied := raftstate.RegionLocalState{}, after
	if r.Apply != nil && r.Apply.AppliedIndex <= after {
		state, applied = r.State, r.Apply.AppliedIndex
	}
	l.follower, l.after = raftstate.NewFollower(state, applied), after
	l.follower.TrustHeaders = true
	return applied + 1
}

// BeginExactly is Begin for a replica whose region state at the applied index is certain. It checks
// the epoch of each entry against that state, as TiKV does. Begin instead believes a newer epoch in
// the header of an entry, because damage may have left an old region record.
func (l *LogOverlay) BeginExactly(state raftstate.RegionLocalState, applied uint64) (first uint64) {
	l.follower, l.after = raftstate.NewFollower(state, applied), applied
	return applied + 1
}

// Add takes the next entry that can be read. It returns false if the entry does not decode, or is
// not understood.
func (l *LogOverlay) Add(e raftstate.Entry) bool {
	outcome, err := l.follower.Next(e)
	if err != nil || !outcome.Understood() {
		return false
	}
	if !outcome.Applied() || e.Index <= l.after {
		return true
	}
	if l.changes == nil {
		l.changes = map[string][]change{}
	}
	// With History, the overlay keeps all records that were written, and ignores deletions.
	for _, req := range outcome.Requests {
		l.Ingests = l.Ingests || req.Op == raftstate.OpIngest
		put := req.Op == raftstate.OpPut
		deletes := req.Op == raftstate.OpDelete && !l.History
		changesKey := put || deletes
		if !changesKey || !keyrange.HasKey(l.Spans, req.Key) {
			continue
		}
		if l.Keep != nil && !l.Keep(req) {
			continue
		}
		c := change{key: append([]byte{mvcc.DataPrefix}, req.Key...)}
		if put {
			c.value = append([]byte{}, req.Value...) // not nil, even if it is empty
		}
		l.changes[req.CF] = append(l.changes[req.CF], c)
		l.sorted = false
	}
	return true
}

// sortedChanges returns the changes of a column family by key. Without History, a key has only its
// last one.
func (l *LogOverlay) sortedChanges(cf string) []change {
	if l == nil {
		return nil
	}
	if !l.sorted {
		for name, all := range l.changes {
			slices.SortStableFunc(all, func(a, b change) int { return compareChange(a, b.key) })
			kept := all[:0]
			for i, c := range all {
				if l.History || i+1 == len(all) || !bytes.Equal(c.key, all[i+1].key) {
					kept = append(kept, c)
				}
			}
			l.changes[name] = kept
		}
		l.sorted = true
	}
	return l.changes[cf]
}

// Value returns what the entries do to a database key of the default column family. The value is
// nil if they delete it.
func (l *LogOverlay) Value(key []byte) (value []byte, changed bool) {
	all := l.sortedChanges(CFDefault)
	i, _ := slices.BinarySearchFunc(all, key, compareChange)
	for ; i < len(all) && bytes.Equal(all[i].key, key); i++ { // with History, the last one counts
		value, changed = all[i].value, true
	}
	return value, changed
}
