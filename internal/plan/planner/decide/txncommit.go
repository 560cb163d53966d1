package decide

import (
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// After a repair, clients may be unable to finish a committed transaction. The repair then commits
// some of its locks itself. Clients follow these rules
// (tikv/client-go txnkv/txnlock/lock_resolver.go):
//   - If the primary has a commit record, they commit the other locks. TiKV refuses that for a lock
//     whose min_commit_ts is above the commit_ts.
//   - If the primary has an async-commit lock, they commit if every secondary has such a lock or a
//     commit record. If one has a commit record and another one has nothing, they fail for ever.
//   - In all other cases they roll the locks back, also if another key has committed.
//
// So it is nearly always enough to commit the primary.

// commitLocks plans the commits that clients need to finish a committed transaction.
func (tj *txnJudge) commitLocks(t *lockedTxn, commit mvcc.TS) {
	if !slices.ContainsFunc(t.Locks, tj.txns.Evidence.IsKept) {
		return
	}
	if tj.Opt.Running && !slices.ContainsFunc(t.NamedKeys(),
		func(key string) bool { return !tj.ends.isServing(tj.keys.RangeAt([]byte(key))) }) {
		return // its client is committing it right now
	}
	toCommit := tj.keysToCommit(t, commit)
	// Commit all of them or none. The repair can write only to a replica whose log it can apply.
	for key := range toCommit {
		if x := tj.keys.RangeAt([]byte(key)); x.HasReplica() &&
			!appliesOffline(x.Replica, tj.replicas.follow(x.Replica)) {
			tj.txns.StuckCount++
			return
		}
	}
	tj.txns.CompletedCount += replicastate.Btoi(len(toCommit) > 0)
	for _, key := range slices.Sorted(maps.Keys(toCommit)) {
		x := tj.keys.RangeAt([]byte(key))
		tj.txns.locksToCommit[string(x.Start)] = append(tj.txns.locksToCommit[string(x.Start)],
			report.LockCommit{Key: raftstate.Key(key), StartTS: t.StartTS, CommitTS: commit})
		if x.HasReplica() {
			tj.txns.regionsWithLocksToCommit = append(tj.txns.regionsWithLocksToCommit, x.Survivors)
		}
	}
}

// keysToCommit returns the primary if clients would not find the commit, and the key of each lock
// that TiKV would refuse to commit.
func (tj *txnJudge) keysToCommit(t *lockedTxn, commit mvcc.TS) map[string]bool {
	toCommit := map[string]bool{}
	state := func(key string) keyState { return tj.txns.Evidence.state([]byte(key), t.StartTS) }
	stopsAsyncCommit := func(key string) bool {
		return state(key) != keyLockedAsync && state(key) != keyCommitted
	}
	if state(t.Primary) != keyCommitted && slices.ContainsFunc(t.NamedKeys(), stopsAsyncCommit) {
		toCommit[t.Primary] = true
	}
	for _, l := range t.Locks {
		if l.MinCommitTS > commit && tj.txns.Evidence.IsKept(l) &&
			state(string(l.Key)) != keyCommitted {
			toCommit[string(l.Key)] = true
		}
	}
	return toCommit
}

// mayBeStuck tells whether clients may fail on the locks of an async commit. They do if one
// secondary has committed and another one is missing: "commit TS mismatch in async commit
// recovery".
func (tj *txnJudge) mayBeStuck(t *lockedTxn) bool {
	kept := map[string]bool{}
	for _, l := range t.Locks {
		kept[string(l.Key)] = kept[string(l.Key)] || tj.txns.Evidence.IsKept(l)
	}
	unlocked := 0
	for _, key := range t.NamedKeys() {
		unlocked += replicastate.Btoi(!kept[key])
	}
	// That needs a primary that is still locked, and two secondaries without a lock.
	return kept[t.Primary] && unlocked >= 2
}

// appliesOffline tells whether the repair can apply the entire log of a replica, and so can change
// its data afterwards.
func appliesOffline(p *report.PeerReport, o outcome) bool {
	return !p.HasSnapshot() && !slices.ContainsFunc(p.EntriesAbove(p.Applied),
		func(g report.LogGroup) bool {
			return g.Last <= o.Index && (g.Blocked != "" || g.Kind == report.GroupOpaque)
		})
}
