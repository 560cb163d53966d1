package salvage

import (
	"bytes"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file is the part of FindBroken that finds the locks which must not stay in the store.

// ResolvedLocks counts locks by the outcome of their transactions.
type ResolvedLocks struct {
	Committed  int64 `json:"committed"`
	RolledBack int64 `json:"rolled_back"`
}

// findBrokenLocks calls found for each lock that must be deleted or committed. It first selects
// the locks, for any of five reasons.
//
// resolved: the key has the commit record of the lock's transaction. The lock is back only because
// its deletion is lost.
//
// named: the operator has named the key in keys. Then h.Verdicts decide: this store may lag.
//
// lacksValue: the lock's value is lost, so a commit would make a version without a value.
//
// mustCommit: see isHalfCommitted. This does not count if a plan decides the transaction.
//
// undecidable: this store cannot tell whether the transaction has committed, and no other store is
// left to tell (lastReplica). This counts only if no keys are named.
func (h *Plan) findBrokenLocks(keys []string, lastReplica bool, found func(brokenRecord)) error {
	ev, err := h.Store.Evidence()
	if err != nil {
		return err
	}
	defer ev.Close()
	h.Undecided = nil
	visit := func(d txn.LockDecision) error {
		// commitTS is that of the commit record, or 0 without one. A rollback does not count.
		commitTS, _, resolved, err := ev.WriteByStart(d.UserKey, d.Lock.StartTS)
		if err != nil {
			return err
		}
		named := slices.Contains(keys, humanize.Hex(d.UserKey))
		lacksValue, err := h.lockLacksValue(d, resolved)
		if err != nil {
			return err
		}
		halfCommitted, err := isHalfCommitted(ev, d)
		if err != nil {
			return err
		}
		mustCommit := halfCommitted && !h.planDecidesLocks
		undecidable := len(keys) == 0 && d.Act == txn.Undecided && lastReplica
		if !resolved && !named && !lacksValue && !mustCommit && !undecidable {
			return nil
		}
		// Each selected lock is deleted. Further changes depend on the state of its transaction.
		// A named lock, for example, can be committed or rolled back. If the outcome is unknown,
		// the lock gets no commit record, its value is kept, and the version counts as lost.
		//
		// losesOnlyLock means that no data count as lost. That includes a rollback, whose value
		// was never committed.
		b := brokenRecord{userKey: bytes.Clone(d.UserKey), losesOnlyLock: !lacksValue,
			delete: []recordKey{{scan.CFLock, mvcc.LockKey(d.UserKey)}}}
		switch {
		case lacksValue:
			b.lostValueKey = mvcc.DataKey(d.UserKey, d.Lock.StartTS)
		case resolved && commitTS > 0: // the version is there, so only the lock is deleted
		case d.Act == txn.Commit:
			b.commitKey = &recordKey{scan.CFWrite, mvcc.DataKey(d.UserKey, d.CommitTS)}
			b.commitRecord = d.Record().Append(nil)
		case d.DefaultRow: // rolled back, with a value in the default column family
			b.delete = append(b.delete,
				recordKey{scan.CFDefault, mvcc.DataKey(d.UserKey, d.Lock.StartTS)})
		}
		if !lacksValue && !resolved && !d.Shared && !d.Lock.Pessimistic() {
			b.act = d.Act
		}
		if b.act == txn.Undecided && h.KeepsUndecided {
			h.Undecided = append(h.Undecided, txn.KeyOf(d.Lock))
			return nil
		}
		found(b)
		return nil
	}
	if len(keys) > 0 {
		_, err = h.Store.DecideLocksBy(mvcc.MaxTS, h.Verdicts, visit)
	} else {
		_, err = h.Store.DecideLocks(mvcc.MaxTS, visit)
	}
	return err
}

// lockLacksValue tells whether a lock still needs a value in the default column family that is
// missing or unreadable. A shared lock (d.Shared) holds no data, so it needs none.
func (h *Plan) lockLacksValue(d txn.LockDecision, resolved bool) (bool, error) {
	if !d.Lock.NeedsDefault() || resolved || d.Shared {
		return false, nil
	}
	_, _, found, err := h.Store.DB.CF(scan.CFDefault).Get(mvcc.DataKey(d.UserKey, d.Lock.StartTS))
	if err != nil && !errs.Unreadable(err) {
		return false, err
	}
	return !found, nil
}

// isHalfCommitted tells whether a lock is the primary one of an async commit that has begun at
// another key. If a third key has lost its lock, clients that resolve the transaction fail for
// ever: "commit TS mismatch in async commit recovery". So the lock must become a version now.
func isHalfCommitted(ev *scan.Evidence, d txn.LockDecision) (bool, error) {
	if d.Act != txn.Commit || !d.Lock.AsyncCommit {
		return false, nil
	}
	for _, key := range d.Lock.Secondaries {
		if _, _, found, err := ev.WriteByStart(key, d.Lock.StartTS); found || err != nil {
			return found, err
		}
	}
	return false, nil
}
