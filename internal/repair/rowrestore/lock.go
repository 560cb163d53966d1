package rowrestore

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file decides which lock a key gets when Join fills a replica with gaps, the own replica,
// from the others. Damage can have destroyed the key's lock, or uncovered an older one. A holder is
// one transaction in a lock record; a shared lock has several.

// heldLock is the lock record of a replica, without the holders that have ended.
type heldLock struct {
	mvcc.Lock // for a shared lock, the latest holder
	// raw is the encoded record; nil: there is no lock. from is the replica that has it.
	raw  []byte
	from replicaRow
}

// joinLock gives the own replica the lock that the key had before the damage, or none. It drops a
// lock whose long value no replica has: after a commit, each read of the row would fail.
func (j *keyJoin) joinLock() error {
	l := j.trueLock()
	if l.raw != nil && l.NeedsDefault() {
		hasValue, err := j.copyValue(l.StartTS, l.from)
		if err != nil {
			return err
		}
		if !hasValue {
			l.raw = nil
		}
	}
	switch {
	case bytes.Equal(l.raw, j.own.lock): // nothing to change
	case l.raw == nil:
		j.delete(scan.CFLock, j.own.key)
	default:
		j.put(scan.CFLock, j.own.key, l.raw)
	}
	return nil
}

// trueLock returns the lock that the key should have. Its raw is nil if the key should have none.
//
// If the lock column family of a replica is intact, the first such replica decides. Its lock counts
// unless some replica has the commit or rollback of that lock (hasOutcome).
//
// Otherwise any lock may be an old one that damage has uncovered. Then weaker evidence is enough to
// drop a lock (hasEnded), and the latest of the remaining locks wins.
func (j *keyJoin) trueLock() (latest heldLock) {
	for _, c := range j.replicas() {
		if !c.intact.Locks {
			continue
		}
		// With onlyPutDeleteLocks, the replica has sent only locks of the types Put and Delete. If
		// it has sent none, an own lock of another type may still be right.
		own, _ := j.own.parseLock()
		ownIsOfOtherType := own.Type != mvcc.LockPut && own.Type != mvcc.LockDelete
		if c.onlyPutDeleteLocks && c.lock == nil && ownIsOfOtherType {
			return j.own.liveLock(j.hasOutcome)
		}
		return c.liveLock(j.hasOutcome)
	}
	for _, c := range j.replicas() {
		l := c.liveLock(j.hasEnded)
		if l.raw != nil && (latest.raw == nil || compareLocks(l.Lock, latest.Lock) > 0) {
			latest = l
		}
	}
	return latest
}

// liveLock returns the lock of a replica without the holders that have ended. A record that does
// not decode stays as it is.
func (c replicaRow) liveLock(ended func(l mvcc.Lock, shared bool) bool) heldLock {
	h := heldLock{raw: c.lock, from: c}
	locks, shared, err := mvcc.ParseLocks(c.lock)
	if err != nil || len(locks) == 0 {
		return h
	}
	drop := func(l mvcc.Lock) bool { return ended(l, shared) }
	left := slices.DeleteFunc(slices.Clone(locks), drop)
	if len(left) == 0 {
		return heldLock{}
	}
	h.Lock = slices.MaxFunc(left, compareLocks)
	if len(left) < len(locks) {
		if raw, _, err := mvcc.RemoveShared(c.lock, drop); err == nil {
			h.raw = raw
		}
	}
	return h
}

// hasOutcome tells whether a replica has the commit record or the rollback record of a lock.
func (j *keyJoin) hasOutcome(l mvcc.Lock, _ bool) bool {
	return j.hasVersion(func(v version) bool {
		carriesRollback := v.OverlappedRollback && v.ts == l.StartTS
		return v.StartTS == l.StartTS || carriesRollback
	})
}

// hasEnded tells whether TiKV must have deleted a lock. One of these is enough:
//   - A replica has the commit or rollback of its transaction.
//   - Another transaction has committed at the key later, which the lock would have prevented. For
//     a shared lock, a record of the type Lock does not count: another holder may have written it.
//   - The lock began before j.lockHorizon, and a replica has intact write records.
//
// No transaction from before j.lockHorizon is still open. But without intact write records, its
// commit record may be lost. The lock then has the only copy of the change, and must stay.
func (j *keyJoin) hasEnded(l mvcc.Lock, shared bool) bool {
	isLaterCommit := func(v version) bool {
		if v.ts <= max(l.StartTS, l.ForUpdateTS) {
			return false
		}
		if v.Type == mvcc.WriteLock {
			return !shared
		}
		return v.changesRow()
	}
	if j.hasOutcome(l, shared) || j.hasVersion(isLaterCommit) {
		return true
	}
	hasIntactWrites := func(c replicaRow) bool { return c.intact.Writes }
	return l.StartTS < j.lockHorizon && slices.ContainsFunc(j.replicas(), hasIntactWrites)
}

// compareLocks orders the locks of one key by when they were written. A prewritten lock counts as
// later than any pessimistic one, which can end without a record and stands for no data. A
// transaction that writes its lock again only raises the numbers in it.
func compareLocks(a, b mvcc.Lock) int {
	return cmp.Or(cmp.Compare(replicastate.Btoi(b.Pessimistic()),
		replicastate.Btoi(a.Pessimistic())),
		cmp.Compare(max(a.StartTS, a.ForUpdateTS), max(b.StartTS, b.ForUpdateTS)),
		cmp.Compare(a.Generation, b.Generation), cmp.Compare(a.MinCommitTS, b.MinCommitTS),
		cmp.Compare(len(a.RollbackTS), len(b.RollbackTS)), cmp.Compare(a.TTL, b.TTL))
}
