package salvage

import (
	"context"

	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
)

// readAllRecords checks all rows in one pass. Later steps read only the SSTs and the rows that this
// pass has not found good. It also finds the damaged blob files of Titan, and sets h.damagedBlobs.
func (h *Plan) readAllRecords(threads int) (found *check.Survey, err error) {
	s := h.Store
	pass := func() (*check.Survey, error) {
		return check.Records(context.Background(), s, max(threads, 2), h.damagedBlobs)
	}
	// The command check may have just read all live regions, and met no bad blob.
	checksBlobs := s.Titan != nil && !s.PassedAll()
	if s.Titan != nil {
		h.damagedBlobs = map[uint64]bool{}
	}
	if checksBlobs {
		s.Titan.TrackReads()
	}
	found, err = pass()
	if checksBlobs && err == nil {
		h.damagedBlobs, err = s.Titan.FindDamage()
	}
	if len(h.damagedBlobs) > 0 { // only a second pass finds all rows that point into these files
		found, err = pass()
	}
	if err != nil {
		return nil, err
	}
	// An SST with an unreadable part is not good, even if the pass has met no error in it.
	for _, g := range s.DB.Gaps() {
		delete(found.Good, g.Number)
	}
	return found, nil
}

// survey reads all records of the store once. good has the numbers of the SSTs whose blocks are all
// intact. rewrite has the SSTs to write again, because their properties do not fit their records.
//
// The pass also finds faults that no checksum shows: records that do not decode, and missing
// values. In a store without other damage, survey notes them as gaps, like those of a damaged
// block. The raft logs or other replicas can then fill them. In a damaged store, the faults may be
// mere effects of the known damage. FindBroken looks at them later, when the known gaps are filled.
func (h *Plan) survey(threads int) (good map[uint64]bool, rewrite []uint64, err error) {
	s := h.Store
	// HidesRows returns the known damage that may hide rows.
	mayHideRows := s.HidesRows() != nil
	found, err := h.readAllRecords(threads)
	if err != nil {
		return nil, nil, err
	}
	s.UnknownRecords = found.Unknown
	allSSTsReadable := len(s.DB.Gaps()) == 0
	if !mayHideRows && allSSTsReadable {
		// found.Gaps are the undecodable records and the missing values.
		for _, g := range found.Gaps {
			s.DB.CF(g.CF).NoteGaps(g.First, g.Last, g.Err)
		}
		// Add the versions whose timestamps contradict each other to the damage of the store.
		for _, p := range found.Disordered {
			s.Lacks(p)
		}
		// Partial: the pass could not read everything, so it may have missed bad records.
		h.hasBadRecords, rewrite = found.Undecodable || found.Partial, found.Mislabelled
		h.lacksValues = len(found.Gaps) > 0
	}
	// Tell the store that only the rows in Doubts need a second look.
	s.Checked(found.Doubts)
	// A lock is stale if its transaction has already committed the same key.
	h.mayHaveStaleLocks = found.StaleLocks
	return found.Good, rewrite, nil
}
