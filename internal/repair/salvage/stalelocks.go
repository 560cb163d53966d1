package salvage

import (
	"bytes"
	"errors"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// dropStaleLocks deletes stale locks from the store's view. A prewritten lock is stale if its key
// already has the commit record of the same transaction. TiKV panics when a client rolls such a
// lock back. No row changes.
//
// Unlike other broken records, stale locks are deleted in intact replicas, too. The replicas stay
// equal, because each store deletes the same locks. Only a lagging replica is a danger: if entry 20
// wrote the lock, a replica at index 18 would write it after the repair. So h.lockedAt records
// index 20 for the region, and the planner replaces the replicas that have not reached it.
func (h *Plan) dropStaleLocks() error {
	if !h.mayHaveStaleLocks {
		return nil
	}
	// ev looks up the region and the commit records of a user key.
	ev, err := h.Store.Evidence()
	if err != nil {
		return err
	}
	defer ev.Close()
	staleKeys := map[uint64]map[string]bool{} // by region, without the data prefix
	shared := map[string][]byte{}             // locks that other transactions still hold
	// pick returns true for a record to delete. A shared lock is one record with the locks of
	// several transactions. If only some of them are stale, pick saves the others in shared.
	pick := func(key []byte, value func() ([]byte, error)) (bool, error) {
		user, keyErr := mvcc.UserKey(key)
		v, err := value()
		r, live := ev.Region(user)
		if err != nil || keyErr != nil || !live {
			return false, errs.IgnoreUnreadable(err)
		}
		rest, stale, err := withoutStale(ev, user, v)
		if err != nil || !stale {
			return false, errs.IgnoreUnreadable(err)
		}
		h.StaleLocks++
		if staleKeys[r.ID] == nil {
			staleKeys[r.ID] = map[string]bool{}
		}
		staleKeys[r.ID][string(key[1:])] = true
		if rest != nil {
			shared[string(key)] = rest
		}
		return rest == nil, nil
	}
	// Skip the rows that an earlier check has found sound.
	if err := h.deleteWhere(scan.CFLock, h.uncheckedRanges(allData), pick); err != nil {
		return err
	}
	h.lockedAt = map[uint64]uint64{}
	for id, keys := range staleKeys {
		r, _ := h.Store.Region(id)
		h.lockedAt[id] = h.lastLockIndex(r, keys)
	}
	// Write the shared locks again, without their stale parts.
	ov := h.Store.DB.NewOverlay()
	defer ov.Close()
	for key, rest := range shared {
		err = errors.Join(err, ov.Add(scan.CFLock, ikey.KindPut, []byte(key), rest))
	}
	return err
}

// withoutStale tells whether a record of the lock column family has a stale lock. rest is the
// record with the locks of other transactions; nil if there are none.
func withoutStale(ev *scan.Evidence, user, record []byte) (rest []byte, stale bool, err error) {
	locks, _, bad := mvcc.ParseLocks(record)
	if bad != nil {
		return nil, false, nil // dropUndecodable deals with it
	}
	committed := map[mvcc.TS]bool{}
	for _, l := range locks {
		_, _, found, err := ev.WriteByStart(user, l.StartTS)
		if err != nil {
			return nil, false, err
		}
		if found && !l.Pessimistic() {
			committed[l.StartTS] = true
		}
	}
	if len(committed) == 0 {
		return nil, false, nil
	}
	if len(committed) == len(locks) {
		return nil, true, nil
	}
	rest, _, err = mvcc.RemoveShared(bytes.Clone(record),
		func(l mvcc.Lock) bool { return committed[l.StartTS] })
	return rest, true, err
}

// lastLockIndex returns the index of the last applied entry that has written a lock at one of the
// keys, or an upper bound of that index. If the log no longer has such an entry, the bound is the
// truncated index. It returns 0 for a replica without an apply state.
func (h *Plan) lastLockIndex(r scan.Region, keys map[string]bool) uint64 {
	if r.Apply == nil {
		return 0 // the plan does not keep this replica beside others
	}
	index, applied := r.Apply.TruncatedState.Index, r.Apply.AppliedIndex
	if index >= applied {
		return index
	}
	err := h.Store.Raft.Entries(r.ID, index+1, applied+1, func(e raftstate.Entry) error {
		cmd, err := raftstate.Decode(e)
		for _, q := range cmd.Requests {
			if q.Op == raftstate.OpPut && q.CF == scan.CFLock && keys[string(q.Key)] {
				index = e.Index
			}
		}
		return err
	})
	if err != nil {
		return applied // any entry may have written them
	}
	return index
}
