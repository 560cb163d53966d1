package scan

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file reads the locks of a store. Package txn then decides: did the transaction of a
// lock commit, and when? The "evidence" for that are the commit records, rollback records and locks
// of the transaction, above all at its primary key.

// LockAt is one record of the lock column family.
type LockAt struct {
	User   []byte // raw user key
	Locks  []mvcc.Lock
	Shared bool
	Raw    []byte
}

// EachLock calls fn for the records of the lock column family, in key order. Raw and the slices in
// Locks are valid until fn returns. EachLock returns errors of fn unchanged.
func (s *Store) EachLock(fn func(LockAt) error) error {
	ph := progress.Begin(s.FS, "reading the locks").Items(0, "locks")
	defer ph.End()
	return s.eachLock(ph, fn)
}

func (s *Store) eachLock(ph *progress.Phase, fn func(LockAt) error) error {
	v, err := s.DB.CF(CFLock).NewStream([]byte{'z'}, []byte{'z' + 1}, nil)
	if err != nil {
		return err
	}
	defer v.Close()
	for ok := v.First(); ok; ok = v.Next() {
		if err := ph.Did(1); err != nil {
			return err
		}
		l, err := s.parseLock(v.User(), v.Value())
		if err != nil {
			return err
		}
		if err := fn(l); err != nil {
			return err
		}
	}
	return v.Err()
}

func (s *Store) parseLock(key, raw []byte) (LockAt, error) {
	user, err := mvcc.UserKey(key)
	l := LockAt{User: user, Raw: raw}
	if err != nil {
		return l, s.BadRecord("read lock", CFLock, key, err)
	}
	l.Locks, l.Shared, err = mvcc.ParseLocks(raw)
	if err != nil {
		return l, s.BadRecord("read lock", CFLock, key, err)
	}
	return l, nil
}

// LockEvidence is evidence from one store or several.
type LockEvidence interface {
	txn.Evidence
	Close() error
}

// OpenEvidence opens the evidence for one goroutine, which must close it.
type OpenEvidence func() (LockEvidence, error)

// ownEvidence returns the evidence of this store alone, for decisions at t.
func (s *Store) ownEvidence(t mvcc.TS) OpenEvidence {
	commits := NewCommits(s, t)
	return func() (LockEvidence, error) {
		ev, err := s.Evidence()
		return struct {
			*Evidence
			*Commits
		}{ev, commits}, err
	}
}

// Evidence looks up the records that decide locks, in this store alone. It keeps one iterator open
// and must be used by one goroutine only.
type Evidence struct {
	s      *Store
	write  *rocks.Stream
	finder RegionFinder
	// runs has the versions that WriteByStart has passed, by key, for keys with many versions.
	runs map[string][]versionRun
}

// Evidence opens the iterator. The caller must call Close.
func (s *Store) Evidence() (*Evidence, error) {
	w, err := s.DB.CF(CFWrite).NewStream([]byte{'z'}, []byte{'z' + 1}, nil)
	if err != nil {
		return nil, err
	}
	return &Evidence{s: s, write: w, finder: s.RegionFinder(),
		runs: map[string][]versionRun{}}, nil
}

// Close closes the iterator.
func (e *Evidence) Close() error { return e.write.Close() }

// Here reports whether a live region of this store holds the key.
func (e *Evidence) Here(user []byte) bool {
	_, ok := e.Region(user)
	return ok
}

// Region returns the live region of this store that holds the key.
func (e *Evidence) Region(user []byte) (Region, bool) { return e.finder.Find(mvcc.LockKey(user)) }

// RollbackAt reports whether the write record at (key, start) says that the transaction was rolled
// back.
func (e *Evidence) RollbackAt(user []byte, start mvcc.TS) (bool, error) {
	key := mvcc.DataKey(user, start)
	valid := e.write.Jump(key)
	if !valid || !bytes.Equal(e.write.User(), key) {
		return false, e.write.Err()
	}
	w, err := e.parseCurrentWrite()
	if err != nil {
		return false, err
	}
	isRollback := w.Type == mvcc.WriteRollback && w.StartTS == start
	return isRollback || w.OverlappedRollback, nil
}

// LockOf reads the lock record of a key. If there is none, the transaction may have committed the
// key. So the error wraps txn.ErrHidden if damage may hide records of the key.
func (e *Evidence) LockOf(user []byte) ([]mvcc.Lock, error) {
	key, last := mvcc.LockKey(user), mvcc.DataKey(user, 0)
	v, _, ok, err := e.s.DB.CF(CFLock).Get(key)
	if !ok && (err == nil || errs.Unreadable(err)) {
		for _, cf := range []string{CFWrite, CFLock} {
			if gap := e.s.DB.CF(cf).GapIn(key, last); gap != nil {
				return nil, fmt.Errorf("%w: %w", txn.ErrHidden, gap)
			}
		}
	}
	if err != nil || !ok {
		return nil, err
	}
	l, err := e.s.parseLock(key, v)
	return l.Locks, err
}

func (e *Evidence) parseCurrentWrite() (mvcc.Write, error) {
	w, err := mvcc.ParseWrite(e.write.Value())
	if err != nil {
		return w, e.s.BadRecord("read write record", CFWrite, e.write.User(), err)
	}
	return w, nil
}

// DecideLocks decides for every lock at t whether its transaction committed, from this store alone.
// It calls fn with the decisions in key order. A shared lock record without holders comes as a
// removal. The slices of a decision are valid until fn returns. The problems are complete when
// DecideLocks returns.
func (s *Store) DecideLocks(t mvcc.TS, fn func(txn.LockDecision) error) ([]problem.Problem, error) {
	return s.decideLocks(s.ownEvidence(t), fn,
		func(ev txn.Evidence) *txn.Decider { return txn.NewDecider(t, ev) })
}

// DecideLocksBy is DecideLocks with verdicts that were made from the evidence of all stores.
func (s *Store) DecideLocksBy(t mvcc.TS, verdicts []txn.TxnVerdict,
	fn func(txn.LockDecision) error) ([]problem.Problem, error) {
	return s.decideLocks(s.ownEvidence(t), fn, func(ev txn.Evidence) *txn.Decider {
		return txn.NewVerdictDecider(t, verdicts, ev)
	})
}

// decideLocks reads the locks twice, with the decider from newDecider. The first pass shows all
// locks to the decider. The second pass decides each lock, and calls fn.
func (s *Store) decideLocks(open OpenEvidence, fn func(txn.LockDecision) error,
	newDecider func(txn.Evidence) *txn.Decider) ([]problem.Problem, error) {
	ev, err := open()
	if err != nil {
		return nil, err
	}
	defer ev.Close()
	d := newDecider(ev)
	total, err := s.noteLocks(d)
	if err != nil || total == 0 {
		return nil, err
	}
	ph := progress.Begin(s.FS, "deciding the locks").Items(total, "locks")
	defer ph.End()
	err = s.eachLock(ph, func(l LockAt) error {
		if len(l.Locks) == 0 {
			return fn(txn.LockDecision{UserKey: l.User, Shared: l.Shared, Act: txn.Remove,
				Reason: "a shared lock that no transaction holds any more"})
		}
		for _, one := range l.Locks {
			x, err := d.Decide(txn.LockAt{UserKey: l.User, Lock: one, Shared: l.Shared})
			if err != nil {
				return err
			}
			if err := fn(x); err != nil {
				return err
			}
		}
		return nil
	})
	return d.Problems(), err
}

// noteLocks passes all locks to the decider and counts their records.
func (s *Store) noteLocks(d *txn.Decider) (n int, err error) {
	err = s.EachLock(func(l LockAt) error {
		n++
		for _, one := range l.Locks {
			d.Note(txn.LockAt{UserKey: l.User, Lock: one, Shared: l.Shared})
		}
		return nil
	})
	return n, err
}

// LookUp returns the records that transactions have left at keys.
func (s *Store) LookUp(ctx context.Context, keys []txn.AtKey) ([]txn.KeyState, error) {
	ev, err := s.Evidence()
	if err != nil {
		return nil, err
	}
	defer ev.Close()
	out := make([]txn.KeyState, len(keys))
	for i, k := range keys {
		commit, w, found, commitErr := ev.WriteByStart(k.Key, k.Start)
		if found {
			out[i].CommitTS, out[i].Type = commit, w.Type
		}
		rolledBack, rollbackErr := ev.RollbackAt(k.Key, k.Start)
		locks, lockErr := ev.LockOf(k.Key)
		out[i].RolledBack = rolledBack
		if errors.Is(lockErr, txn.ErrHidden) {
			out[i].Hidden, lockErr = true, nil
		}
		if err := cmp.Or(context.Cause(ctx), commitErr, rollbackErr, lockErr); err != nil {
			return nil, err
		}
		for _, l := range locks {
			out[i].Locks = append(out[i].Locks, txn.WithoutValue(l))
		}
	}
	return out, nil
}
