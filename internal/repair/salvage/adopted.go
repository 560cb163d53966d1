package salvage

import (
	"bytes"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// FindBrokenIn searches the database keys [lower, upper) for versions whose value is lost, and for
// locks that must be deleted. It only appends them to h.broken; DropBroken deletes them later.
//
// If no usable replica of a range is left, a repair creates a new region there. That region
// "adopts" the leftover rows that the store still has in the range. These rows may be incomplete,
// so the repair checks them with FindBrokenIn. The range need not have a region yet.
func (h *Plan) FindBrokenIn(lower, upper []byte) error {
	// findBrokenLocks searches the entire store, so its results need a filter. LockKey turns a user
	// key into its database key without a timestamp.
	add := func(b brokenRecord) {
		if key := mvcc.LockKey(b.userKey); bytes.Compare(lower, key) <= 0 &&
			bytes.Compare(key, upper) < 0 {
			h.broken = append(h.broken, b)
		}
	}
	keys := keyRange{Start: lower, End: upper}
	if err := h.findLostValues(keys, add); err != nil {
		return err
	}
	// Keep a lock if this store cannot tell whether its transaction has committed. Another store
	// may know.
	const lastReplica = false
	var namedByOperator []string // keys whose locks to delete in any case: none
	return h.findBrokenLocks(namedByOperator, lastReplica, add)
}
