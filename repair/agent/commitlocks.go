package agent

import (
	"cmp"
	"errors"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/txn"
	"github.com/tikv-repair/tikv-repair/scan"
)

// commitLock commits one key in the overlay of the data. It changes nothing if the key has its
// commit record already, because other replicas have brought it.
func commitLock(s *scan.Store, c plan.LockCommit) error {
	ev, err := s.Evidence()
	if err != nil {
		return err
	}
	_, _, done, err1 := ev.WriteByStart(c.Key, c.StartTS)
	overlaps, err2 := ev.RollbackAt(c.Key, c.CommitTS)
	locks, err3 := ev.LockOf(c.Key)
	if errors.Is(err3, txn.ErrHidden) {
		err3 = nil
	}
	if err := cmp.Or(err1, err2, err3, ev.Close()); err != nil || done {
		return err
	}
	// Only the transaction's own prewrite tells how the row changes. Without it, the commit record
	// has the type Lock, which changes no data.
	w := mvcc.Write{Type: mvcc.WriteLock, StartTS: c.StartTS}
	own := len(locks) == 1 && locks[0].StartTS == c.StartTS
	if own && !locks[0].Pessimistic() {
		w = locks[0].CommitRecord(c.CommitTS)
	}
	// The commit record overwrites a rollback record at its timestamp, so it must carry the flag.
	w.OverlappedRollback = w.OverlappedRollback || overlaps
	ov := s.DB.NewOverlay()
	defer ov.Close()
	if own {
		if err := ov.Add(scan.CFLock, ikey.KindDelete, mvcc.LockKey(c.Key), nil); err != nil {
			return err
		}
	}
	return ov.Add(scan.CFWrite, ikey.KindPut, mvcc.DataKey(c.Key, c.CommitTS), w.Append(nil))
}
