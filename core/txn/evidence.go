package txn

import (
	"errors"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Evidence looks up the records that tell the outcome of a transaction. It reads the given stores
// as they are before the repair. All keys are raw user keys. If several stores hold the region of a
// key, Evidence looks into all of them.
type Evidence interface {
	// WriteByStart finds the Put, Delete or Lock record with this start_ts; its commit_ts is ≥
	// start.
	WriteByStart(user []byte, start mvcc.TS) (commit mvcc.TS, w mvcc.Write, found bool, err error)
	// RollbackAt reports a Rollback record, or a record with the overlapped-rollback flag, at ts =
	// start.
	RollbackAt(user []byte, start mvcc.TS) (bool, error)
	// LockOf gives the locks of a key: none, one, or the inner ones of a shared lock. The error is
	// ErrHidden if there is none, and damage may hide what became of the key.
	LockOf(user []byte) ([]mvcc.Lock, error)
	// Here reports whether the key's region is on the stores that were given.
	Here(user []byte) bool
	// CommitOf searches all keys for a Put, Delete or Lock record with this start_ts, and returns
	// its commit_ts; 0 if there is none. It may ignore commits after the T of the Judge.
	CommitOf(start mvcc.TS) (mvcc.TS, error)
}

// ErrHidden is the error of Evidence for a key whose records are damaged.
var ErrHidden = errors.New("the records of the key are damaged")

// undecidingEvidence is the Evidence of a store that carries out a plan. The plan has the outcome
// of each transaction, so the store itself decides none.
type undecidingEvidence struct{ Evidence }

func (undecidingEvidence) Here([]byte) bool                  { return false }
func (undecidingEvidence) CommitOf(mvcc.TS) (mvcc.TS, error) { return 0, nil }
