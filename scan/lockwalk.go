package scan

import (
	"bytes"
	"errors"

	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// A transaction is committed once its primary key is, while its other keys may still have locks. A
// read must treat such a "committed lock" as a version. A txn.Decider looks up the outcome of a
// lock's transaction, and returns it as a txn.LockDecision.
//
// A View normally keeps all committed locks in memory (View.commits). If there are too many, it
// keeps only the decider. Each read then walks the lock column family, and decides the locks again.

// createsVersion reports whether the decision creates a version that a client's read has to
// consider: a Put or a Delete.
func createsVersion(d txn.LockDecision) bool {
	w, _, ok := d.Visible()
	return ok && (w.Type == mvcc.WritePut || w.Type == mvcc.WriteDelete)
}

// cloneForRead returns a decision that stays valid when the iterator moves. It copies the slices
// that a read needs, and drops the others.
func cloneForRead(d txn.LockDecision) txn.LockDecision {
	d.Lock.Primary, d.Lock.ShortValue = bytes.Clone(d.Lock.Primary), bytes.Clone(d.Lock.ShortValue)
	d.Lock.Secondaries, d.Lock.Tail = nil, nil
	return d
}

// lockWalk returns the committed locks of a key range in key order, batch by batch.
type lockWalk struct {
	s  *Store
	d  *txn.Decider
	ev LockEvidence  // the records in which d looks up transactions
	it *rocks.Stream // over the lock column family
	// ok tells that the stream is at a lock that next has not decided yet.
	ok bool
}

// lockBatchSize is how many committed locks next returns at once.
const lockBatchSize = 256

// walkLocks opens a lockWalk over [lower, upper), database keys. The caller must close it.
func (v *View) walkLocks(lower, upper []byte) (*lockWalk, error) {
	ev, err := v.evidence()
	if err != nil {
		return nil, err
	}
	it, err := v.Store.DB.CF(CFLock).NewStream(lower, upper, nil)
	if err != nil {
		return nil, errors.Join(err, ev.Close())
	}
	return &lockWalk{s: v.Store, d: v.decider.With(ev), ev: ev, it: it, ok: it.First()}, nil
}

// next returns the next committed locks, none at the end.
func (w *lockWalk) next() (out []txn.LockDecision, err error) {
	for ; w.ok && len(out) < lockBatchSize; w.ok = w.it.Next() {
		if err := progress.Stopped(w.s.FS); err != nil {
			return nil, err
		}
		l, err := w.s.parseLock(w.it.User(), w.it.Value())
		if err != nil {
			return nil, err
		}
		for _, one := range l.Locks {
			d, err := w.d.Decide(txn.LockAt{UserKey: l.User, Lock: one, Shared: l.Shared})
			if err != nil {
				return nil, err
			}
			if createsVersion(d) {
				out = append(out, cloneForRead(d))
			}
		}
	}
	return out, w.it.Err()
}

// EachCommit calls fn for the versions in [lower, upper), database keys, whose commit is only in
// their locks. They are part of the View, but have no write record yet.
func (v *View) EachCommit(lower, upper []byte,
	fn func(user []byte, w mvcc.Write, commit mvcc.TS) error) error {
	visit := func(commits []txn.LockDecision) error {
		for _, d := range commits {
			key := mvcc.LockKey(d.UserKey)
			if bytes.Compare(key, lower) < 0 || bytes.Compare(key, upper) >= 0 {
				continue
			}
			w, commit, _ := d.Visible()
			if err := fn(d.UserKey, w, commit); err != nil {
				return err
			}
		}
		return nil
	}
	// Without a decider, the view has all committed locks in memory. With one, it has none.
	if v.decider == nil {
		return visit(v.commits)
	}
	walk, err := v.walkLocks(lower, upper)
	if err != nil {
		return err
	}
	defer walk.close()
	for {
		batch, err := walk.next()
		if err != nil || len(batch) == 0 {
			return err
		}
		if err := visit(batch); err != nil {
			return err
		}
	}
}

func (w *lockWalk) close() error { return errors.Join(w.it.Close(), w.ev.Close()) }

// loadCommittedLocks refills r.commits, if it is empty, from the lockWalk r.moreCommits. It closes
// the walk at its end. It returns false if no committed lock is left, or after an error, which it
// puts into r.err.
func (r *Rows) loadCommittedLocks() bool {
	if len(r.commits) > 0 || r.moreCommits == nil {
		return len(r.commits) > 0
	}
	var err error
	if r.commits, err = r.moreCommits.next(); err != nil {
		r.err = err
	}
	if len(r.commits) == 0 {
		r.err = errors.Join(r.err, r.moreCommits.close())
		r.moreCommits = nil
	}
	return len(r.commits) > 0
}
