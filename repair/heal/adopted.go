package heal

import (
	"bytes"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// FindBrokenIn notes versions without a value, and broken locks, in a range of database keys.
// DropBroken then deletes them. A repair calls it for rows that a new region adopts, so the range
// need not have a region yet.
func (h *Healing) FindBrokenIn(lower, upper []byte) error {
	add := func(b brokenRecord) {
		if key := mvcc.LockKey(b.user); bytes.Compare(lower, key) <= 0 &&
			bytes.Compare(key, upper) < 0 {
			h.broken = append(h.broken, b)
		}
	}
	if err := h.findLostValues(keyRange{lower: lower, upper: upper}, add); err != nil {
		return err
	}
	const lastReplica = false // other stores may still decide a lock
	return h.findBrokenLocks(nil, lastReplica, add)
}
