package scan

import (
	"bytes"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// LogOverlay holds in memory the puts and deletes of log entries that TiKV applies. A Cursor shows
// them on top of the stored records. The store does not change.
//
// It leaves out range deletes and ingested files. Package replay applies those, too.
type LogOverlay struct {
	// Spans are the keys that it takes, as plan.Union returns them.
	Spans []plan.Span
	// Keep, unless nil, selects the requests that it takes.
	Keep func(raftstate.Request) bool
	// History: an entry deletes and replaces nothing. The cursor yields the stored record of a
	// database key, and then each put of that key.
	History bool
	// Ingests is set once an entry has ingested a file.
	Ingests bool

	// Begin and BeginExactly set follower and after for each replica. follower tells which entries
	// TiKV would refuse. Add keeps only the changes of entries above the index after.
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

// Begin prepares the overlay for the entries of a replica above the index after. It returns the
// first index to pass to Add. That index can be lower: earlier unapplied entries decide which later
// ones TiKV refuses.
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

// BeginExactly is Begin for a replica whose region state at the applied index is certain. Begin
// lets the headers of entries overrule a region state, because it may be old. BeginExactly trusts
// the state, as TiKV does.
func (l *LogOverlay) BeginExactly(state raftstate.RegionLocalState, applied uint64) (first uint64) {
	l.follower, l.after = raftstate.NewFollower(state, applied), applied
	return applied + 1
}

// Add takes the next entry that can be read. It returns false if the entry does not decode.
func (l *LogOverlay) Add(e raftstate.Entry) bool {
	o, err := l.follower.Next(e)
	if err != nil {
		return false
	}
	if !o.Applied() || e.Index <= l.after {
		return true
	}
	if l.changes == nil {
		l.changes = map[string][]change{}
	}
	// With History, the overlay keeps all records that were written, and ignores deletions.
	for _, q := range o.Requests {
		l.Ingests = l.Ingests || q.Op == raftstate.OpIngest
		put := q.Op == raftstate.OpPut
		deletes := q.Op == raftstate.OpDelete && !l.History
		changesKey := put || deletes
		if !changesKey || !plan.HasKey(l.Spans, q.Key) {
			continue
		}
		if l.Keep != nil && !l.Keep(q) {
			continue
		}
		c := change{key: append([]byte{mvcc.DataPrefix}, q.Key...)}
		if put {
			c.value = append([]byte{}, q.Value...) // not nil, even if it is empty
		}
		l.changes[q.CF] = append(l.changes[q.CF], c)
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
