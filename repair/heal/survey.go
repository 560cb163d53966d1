package heal

import (
	"context"

	"github.com/tikv-repair/tikv-repair/scan/check"
)

// survey reads the rows as check does, and returns the SSTs that need no second look. A record that
// does not decode, and a missing value, become gaps like those of a damaged block: the raft logs or
// other replicas can fill them.
func (h *Healing) survey(threads int) (good map[uint64]bool, rewrite []uint64, err error) {
	s := h.Store
	if s.HidesRows() != nil { // FindBroken reads the rows, when the known gaps are filled
		return nil, nil, nil
	}
	found, err := check.Records(context.Background(), s, threads)
	if err != nil || s.HidesRows() != nil {
		return nil, nil, err
	}
	for _, g := range found.Gaps {
		s.DB.CF(g.CF).NoteGaps(g.First, g.Last, g.Err)
	}
	for _, p := range found.Disordered {
		s.Lacks(p)
	}
	h.odd, s.AllValues = len(found.Gaps) > 0 || found.Partial, found.AllValues
	return found.Good, found.Mislabelled, nil
}
