package agent

import (
	"cmp"
	"errors"

	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// commitLock finishes a transaction at the key c.Key. The planner has found that the transaction
// has committed at another key. commitLock deletes the transaction's lock, if the key has it, and
// adds the commit record. Both changes go into the overlay, not yet to disk.
//
// It changes nothing if the key already has a write record of the transaction. The repair may have
// copied that record from another replica.
func commitLock(s *scan.Store, c report.LockCommit) error {
	hasWriteRecord, overwritesRollback, locks, err := readKeyState(s, c)
	if err != nil {
		return err
	}
	if hasWriteRecord {
		return nil
	}
	// Only the transaction's own prewrite lock tells how the row changes. Without that lock, write
	// a record of type Lock. It changes no data, but at a primary key it shows clients that the
	// transaction has committed.
	w := mvcc.Write{Type: mvcc.WriteLock, StartTS: c.StartTS}
	own := len(locks) == 1 && locks[0].StartTS == c.StartTS
	if own && !locks[0].Pessimistic() {
		w = locks[0].CommitRecord(c.CommitTS)
	}
	// Another transaction may have its rollback record at c.CommitTS, under the same database key.
	// The commit record then overwrites it, and keeps the rollback as a flag, as in TiKV.
	w.OverlappedRollback = w.OverlappedRollback || overwritesRollback
	ov := s.DB.NewOverlay()
	defer ov.Close()
	if own {
		if err := ov.Add(scan.CFLock, ikey.KindDelete, mvcc.LockKey(c.Key), nil); err != nil {
			return err
		}
	}
	return ov.Add(scan.CFWrite, ikey.KindPut, mvcc.DataKey(c.Key, c.CommitTS), w.Append(nil))
}

// readKeyState reads the records of c.Key. hasWriteRecord means that the transaction has its record
// in the write column family. overwritesRollback means that there is a rollback at c.CommitTS.
func readKeyState(s *scan.Store, c report.LockCommit) (hasWriteRecord, overwritesRollback bool,
	locks []mvcc.Lock,
	err error) {
	ev, err := s.Evidence()
	if err != nil {
		return false, false, nil, err
	}
	_, _, hasWriteRecord, writeErr := ev.WriteByStart(c.Key, c.StartTS)
	overwritesRollback, rollbackErr := ev.RollbackAt(c.Key, c.CommitTS)
	locks, lockErr := ev.LockOf(c.Key)
	if errors.Is(lockErr, txn.ErrHidden) { // a lock that damage may hide does not stop the commit
		lockErr = nil
	}
	closeErr := ev.Close()
	return hasWriteRecord, overwritesRollback, locks,
		cmp.Or(writeErr, rollbackErr, lockErr, closeErr)
}
