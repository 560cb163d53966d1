package recoverypoint

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// maxKeys is how many keys of logged transactions a report or an answer names.
const maxKeys = 10_000

// Logged collects evidence of partial transactions from the raft logs of one store, for its report.
//
// A prewritten lock names other keys of its transaction: the primary key, and with async commit the
// secondaries. Say the log of region 5 has the prewrite and the commit of key a, and the lock names
// the primary key x in region 9. If region 9 has neither a record nor a lock of that transaction at
// x, the transaction is partial. So Logged keeps, for each committed transaction, the named keys
// that lie in other regions.
//
// Call Prewrite and Commit in log order, one region after the other, and then Txns. If there are
// too many transactions, Logged keeps a sample. The zero value is empty.
type Logged struct {
	// Only selects the keys to keep; nil: all.
	Only *report.LateKeysQuery

	// level selects the sample: one of 2^level transactions, by a hash of start_ts. Commit raises
	// it until keys is at most maxKeys.
	level txn.Level
	// keys counts the keys of all txns.
	keys int
	// txns has the transactions of the sample for which Commit was called, by start_ts.
	txns map[mvcc.TS]*LoggedTxn
	// named has the keys that the prewrites of the current region name, by start_ts.
	named map[mvcc.TS][]raftstate.Key
	// region is the id of the current region, and begins the first commit_ts in its log.
	region uint64
	begins mvcc.TS
}

// enter makes a region the current one.
func (g *Logged) enter(region uint64) {
	if g.region != region || g.named == nil {
		g.region, g.begins, g.named = region, 0, map[mvcc.TS][]raftstate.Key{}
	}
}

// LoggedTxn is a report.LoggedTxn with the evidence of its commit.
type LoggedTxn struct {
	report.LoggedTxn
	// Applied is a user key at which the store has applied the commit; nil: only the log has it.
	Applied []byte
}

// Prewrite takes a lock from a committed log entry of the region r. It remembers the keys outside
// of r that the lock names, until Commit sees the commit of the transaction.
func (g *Logged) Prewrite(r *raftstate.Region, l mvcc.Lock) {
	g.enter(r.ID)
	if l.Pessimistic() || !g.level.Keeps(l.StartTS) {
		return
	}
	for _, user := range append([][]byte{l.Primary}, l.Secondaries...) {
		key := mvcc.EncodeBytes(nil, user)
		inRegion := keyrange.Overlaps(r.StartKey, r.EndKey, key, append(key, 0))
		if !inRegion {
			g.named[l.StartTS] = addKey(g.named[l.StartTS], user)
		}
	}
}

// addKey appends a copy of key, unless the list has that key already. A transaction names
// few keys: one primary, and with async commit at most 256 others.
func addKey(keys []raftstate.Key, key []byte) []raftstate.Key {
	if slices.ContainsFunc(keys, func(k raftstate.Key) bool { return bytes.Equal(k, key) }) {
		return keys
	}
	return append(keys, bytes.Clone(key))
}

// Commit takes a commit record from a committed log entry of a region. It adds the transaction to
// the result if Prewrite has remembered keys for it in the same region. key is the encoded key of
// the record, and applied tells whether the store has applied the entry.
func (g *Logged) Commit(region uint64, key []byte, start, commit mvcc.TS, applied bool) {
	g.enter(region)
	g.begins = cmp.Or(g.begins, commit)
	named := g.named[start]
	if len(named) == 0 || !g.level.Keeps(start) {
		return
	}
	delete(g.named, start)
	named = slices.DeleteFunc(named, func(user raftstate.Key) bool {
		return g.Only != nil && !g.Only.Selects(mvcc.EncodeBytes(nil, user), commit)
	})
	if len(named) == 0 {
		return
	}
	if g.txns == nil {
		g.txns = map[mvcc.TS]*LoggedTxn{}
	}
	t := g.txns[start]
	if t == nil {
		t = &LoggedTxn{StartTS: start, CommitTS: commit, LogBegins: g.begins}
		g.txns[start] = t
		if applied {
			t.Applied, _, _ = mvcc.DecodeBytes(key)
		}
	}
	g.keys -= len(t.Keys)
	for _, k := range named {
		t.Keys = addKey(t.Keys, k)
	}
	g.keys += len(t.Keys)
	// Thin out the sample until its keys fit into a report.
	for g.keys > limits.Of(maxKeys) {
		g.level++
		for start, t := range g.txns {
			if !g.level.Keeps(start) {
				g.keys -= len(t.Keys)
				delete(g.txns, start)
			}
		}
	}
}

// IsSample tells whether Txns leaves transactions out.
func (g *Logged) IsSample() bool { return g.level > 0 }

// Txns returns the transactions by start_ts.
func (g *Logged) Txns() (out []*LoggedTxn) {
	for _, start := range slices.Sorted(maps.Keys(g.txns)) {
		out = append(out, g.txns[start])
	}
	return out
}
