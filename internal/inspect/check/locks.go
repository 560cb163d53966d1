package check

import (
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// reportStaleLocks compares the locks of the current key with one of its write records, p. A lock
// is stale if p is the commit record of the same transaction. TiKV deletes a lock in the batch that
// commits it, so a late request must have written the lock again.
func (w *shard) reportStaleLocks(p mvcc.Peeked, commit mvcc.TS) {
	for _, l := range w.keyLocks {
		if l.StartTS != p.StartTS || p.Type == mvcc.WriteRollback {
			continue
		}
		w.addProblem(&problem.StaleLock{Store: w.checker.storeID(), Key: w.userKeyHex(),
			StartTS:  l.StartTS,
			CommitTS: commit, Pessimistic: l.Pessimistic()})
		// Tell a repair about a prewritten lock in a live region, so that it reads this row again.
		// A pessimistic lock changes no row.
		if !l.Pessimistic() && w.span.live {
			w.staleLocks = true
			w.noteDoubt(w.key)
		}
	}
}
