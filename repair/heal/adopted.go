package heal

import (
	"bytes"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// FindBrokenIn is FindBroken for a range of database keys, with or without a region.
func (h *Healing) FindBrokenIn(lower, upper []byte) error {
	add := func(b broken) {
		if key := mvcc.LockKey(b.user); bytes.Compare(lower, key) <= 0 &&
			bytes.Compare(key, upper) < 0 {
			h.broken = append(h.broken, b)
		}
	}
	if err := h.lostValues(keyRange{lower: lower, upper: upper}, add); err != nil {
		return err
	}
	return h.lostLocks(nil, false, add)
}
