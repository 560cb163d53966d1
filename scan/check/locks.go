package check

import (
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan/problem"
)

// besideLock reports a lock of the current key whose transaction has committed this write record.
// TiKV deletes a lock in the batch that commits it, so a late request has written this one again.
func (w *shard) besideLock(p mvcc.Peeked, commit mvcc.TS) {
	for _, l := range w.held {
		if l.StartTS != p.StartTS || p.Type == mvcc.WriteRollback {
			continue
		}
		w.add(&problem.StaleLock{Store: w.c.store(), Key: w.user(), StartTS: l.StartTS,
			CommitTS: commit, Pessimistic: l.Pessimistic()})
		if !l.Pessimistic() && w.at.live {
			w.staleLocks = true
			w.doubt(w.key)
		}
	}
}
