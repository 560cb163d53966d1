package check

import (
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan/problem"
)

// reportStaleLocks reports the locks of the current key whose transaction has already committed the
// write record p. TiKV deletes a lock in the batch that commits it, so a late request has written
// such a lock again.
func (w *shard) reportStaleLocks(p mvcc.Peeked, commit mvcc.TS) {
	for _, l := range w.keyLocks {
		if l.StartTS != p.StartTS || p.Type == mvcc.WriteRollback {
			continue
		}
		w.add(&problem.StaleLock{Store: w.c.storeID(), Key: w.userKeyHex(), StartTS: l.StartTS,
			CommitTS: commit, Pessimistic: l.Pessimistic()})
		if !l.Pessimistic() && w.part.live {
			w.staleLocks = true
			w.noteDoubt(w.key)
		}
	}
}
