package heal

import (
	"context"

	"github.com/tikv-repair/tikv-repair/scan/check"
)

// readAllRecords checks all blob files and rows in one pass. Later steps read only the SSTs and the
// rows that this pass has not found good.
func (h *Healing) readAllRecords(threads int) (found *check.Survey, err error) {
	s := h.Store
	if s.Titan != nil && !s.PassedAll() {
		if h.damagedBlobs, err = s.Titan.FindDamage(); err != nil {
			return nil, err
		}
	}
	if found, err = check.Records(context.Background(), s, max(threads, 2),
		h.damagedBlobs); err != nil {
		return nil, err
	}
	for _, g := range s.DB.Gaps() {
		delete(found.Good, g.Number)
	}
	return found, nil
}

// survey reads the store, and returns the SSTs that need no second look, and those to write again.
//
// In a store without other damage, a record that does not decode, and a missing value, become gaps
// like those of a damaged block: the raft logs or other replicas can fill them. Otherwise
// FindBroken looks at these rows, when the known gaps are filled.
func (h *Healing) survey(threads int) (good map[uint64]bool, rewrite []uint64, err error) {
	s := h.Store
	hidden := s.HidesRows() != nil
	found, err := h.readAllRecords(threads)
	if err != nil {
		return nil, nil, err
	}
	if !hidden && len(s.DB.Gaps()) == 0 {
		for _, g := range found.Gaps {
			s.DB.CF(g.CF).NoteGaps(g.First, g.Last, g.Err)
		}
		for _, p := range found.Disordered {
			s.Lacks(p)
		}
		h.hasBadRecords, rewrite = len(found.Gaps) > 0 || found.Partial, found.Mislabelled
	}
	s.Checked(found.Doubts)
	h.mayHaveStaleLocks = found.StaleLocks
	return found.Good, rewrite, nil
}
