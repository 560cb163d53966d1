package salvage

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/logrestore"
	"github.com/tikv-repair/tikv-repair/internal/repair/rowrestore"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file fills a hole in the middle of the write-ahead logs from the raft logs. It then decides
// for each region whether the region has got everything back. DB.Log is the report about the
// write-ahead logs, and its Problems are the damaged places that make up the hole. The hole is
// "located" if at least one such place is known.
//
// TiKV writes rows before their apply state. So an apply state from before the hole proves the
// rows up to its index. For example, a region had applied 90 before the hole, and has applied 100
// now. If its raft log has the entries 91 to 100, it gets all lost writes back. It is then intact,
// unless the hole may also have had a region record or deletions of GC.

// walState says what a region has of the lost part of the write-ahead logs.
type walState int

const (
	// walLost: the region may lack writes.
	walLost walState = iota
	// walRowsRestored: the region has all rows that raft commands have written, but is not proven
	// intact. Its region record may be old. Or the replay had to include entries from before the
	// damage, and may have undone changes that TiKV makes outside of the raft log.
	walRowsRestored
	// walIntact: the region has lost nothing, or has got everything back.
	walIntact
)

// refillWAL restores the writes in the hole from the raft logs, and notes the outcome for each
// region in h.wal. A region without a note is walLost.
func (h *Plan) refillWAL(raftLogs *logrestore.Logs) (err error) {
	s := h.Store
	hole := walHole{store: s, lost: lostInHole(s)}
	// Lost deletions of GC can bring deleted rows back, and no raft log has these deletions.
	if hole.uncovered, err = findUncoveredByGC(s, hole.lost, lastSeqOfTiKV(s.DB)); err != nil {
		return err
	}
	recordCount, coveredKeys, err := raftLogs.Refill(hole.lost)
	h.Restored += recordCount
	if err != nil {
		return err
	}
	if !isHoleLocated(s) {
		return nil // too little is known to count any region as restored
	}
	if hole.applied, err = logrestore.AppliedAround(s, hole.lost); err != nil {
		return err
	}
	hole.refilled, hole.overlapped = coveredKeys, s.RegionFinder().Overlapped()
	h.wal = map[uint64]walState{}
	return s.EachRegion(func(r scan.Region) (err error) {
		if r.Live() && r.Apply != nil {
			h.wal[r.ID], err = hole.gradeAndTopUp(r)
		}
		return err
	})
}

// lostInHole describes the records that the hole may have had.
func lostInHole(s *scan.Store) (lost rowrestore.Lost) {
	if isHoleLocated(s) {
		places := s.DB.Log.Problems
		lost.FirstLog = places[0].Log
		lost.Unflushed = countUnflushedDamage(s, scan.CFRaft) == len(places)
	}
	for _, cf := range rowrestore.Families {
		if holeAffects(s, cf) {
			lost.Add(cf, allKeys, firstSeqOfHole(s), ikey.MaxSeq)
		}
	}
	return lost
}

// walHole has the facts that decide the walState of each region. The maps are by region.
type walHole struct {
	store *scan.Store
	lost  rowrestore.Lost
	// refilled are the keys whose raft logs reach back to before the hole.
	refilled []keyrange.Span
	// applied[id].Before is an index that the region had applied before the hole; 0: unknown.
	applied map[uint64]logrestore.Around
	// uncovered has the regions in which rows that GC had deleted may be visible again.
	uncovered map[uint64]bool
	// overlapped maps a region to a newer one that has some of its keys. The hole may then have had
	// the record that took these keys from the older region.
	overlapped map[uint64]uint64
}

// sstStatesPredateHole tells whether all apply states in SSTs are older than the hole. That holds
// if the raft column family has had no flush since the hole began (Unflushed).
func (w *walHole) sstStatesPredateHole() bool { return w.lost.Unflushed }

// gradeAndTopUp returns the state of a region after the refill. If the refill has not covered the
// region, gradeAndTopUp adds the rows of the entries that its raft log still has.
func (w *walHole) gradeAndTopUp(r scan.Region) (walState, error) {
	switch {
	case w.mayLackLastEntries(r):
		return walLost, nil
	case !w.isRefilled(r):
		return walLost, w.addRemainingEntries(r)
	case w.uncovered[r.ID] || w.overlapped[r.ID] != 0:
		return walLost, nil
	case w.progressOf(r) == progressUnknown:
		return walRowsRestored, nil // the replay may have included entries from before the hole
	}
	// The rows are right. Only the region record is still in question.
	old, err := recordMayBeOld(w.store, r, w.applied[r.ID].Before)
	if old {
		return walRowsRestored, err
	}
	return walIntact, err
}

// applyProgress says what the apply states of a region show about the time since the hole began.
type applyProgress int

const (
	// progressNone: the applied index is still the one from before the hole.
	progressNone applyProgress = iota
	// progressInWAL: the SSTs have the state from before the hole, and the readable part of the
	// write-ahead logs has a higher applied index.
	progressInWAL
	// progressUnknown: the applied index is above the last one known from before the hole. But the
	// SSTs may be newer than the hole, so they do not show at which entry it began.
	progressUnknown
)

func (w *walHole) progressOf(r scan.Region) applyProgress {
	switch {
	case r.Apply.AppliedIndex <= w.applied[r.ID].Before:
		return progressNone
	case w.sstStatesPredateHole():
		return progressInWAL
	}
	return progressUnknown
}

// mayLackLastEntries tells whether a region may have applied entries of which neither its apply
// state nor its raft log knows. The hole may have had the apply state, and damage of the raft store
// may have cut off the entries (LogCut). Their writes may then be partly flushed and partly lost.
// An apply state that has survived in the write-ahead logs is trusted to name the last applied
// entry.
func (w *walHole) mayLackLastEntries(r scan.Region) bool {
	return w.store.LogCut() && w.progressOf(r) != progressInWAL
}

// isRefilled tells whether the hole had no rows, or the raft logs reach back to it for all keys of
// a region.
func (w *walHole) isRefilled(r scan.Region) bool {
	region := r.State.Region
	return len(w.lost.Spans) == 0 || keyrange.HasSpan(w.refilled, region.StartKey, region.EndKey)
}

// addRemainingEntries adds the missing rows of the entries that a region has applied since the hole
// began. It does nothing if the first of these entries is unknown.
func (w *walHole) addRemainingEntries(r scan.Region) error {
	appliedBefore := w.applied[r.ID].Before
	if appliedBefore == 0 || !w.sstStatesPredateHole() {
		return nil
	}
	entries := report.Indexes{First: appliedBefore + 1, Last: r.Apply.AppliedIndex}
	return addMissingPuts(w.store, r, entries, func(e raftstate.Entry) []raftstate.Request {
		return requestsInLostWAL(w.store, r, e)
	})
}

// requestsInLostWAL returns the requests of an applied entry that the write-ahead logs may have
// lost.
func requestsInLostWAL(s *scan.Store, r scan.Region, e raftstate.Entry) []raftstate.Request {
	cmd, err := raftstate.Decode(e)
	if err != nil {
		return nil
	}
	if at, ok := cmd.Epoch(); !ok || at.Version != r.State.Region.Epoch.Version {
		return nil // TiKV may have refused the command
	}
	return slices.DeleteFunc(cmd.Requests,
		func(q raftstate.Request) bool { return !holeAffects(s, q.CF) })
}

// recordMayBeOld tells whether the lost part of the write-ahead logs may have had a newer region
// record. It compares the record with the applied entries after appliedBefore, an applied index
// from before the hole. If it cannot tell, the result is true.
//
// The entry that changed the record may be compacted. But the CompactLog entry came later, so its
// header shows the new epoch.
func recordMayBeOld(s *scan.Store, r scan.Region, appliedBefore uint64) (old bool, err error) {
	if !holeAffects(s, scan.CFRaft) {
		return false, nil
	}
	raft, err := s.RaftStateOf(r.ID)
	// Two changes do not show in the entries. Without a raft state, TiKV may have destroyed the
	// replica, and the tombstone is lost. And no header shows that a flashback has ended.
	if raft == nil || err != nil || r.State.Region.IsInFlashback {
		return true, errs.IgnoreUnreadable(err)
	}
	first := max(appliedBefore, r.Apply.TruncatedState.Index) + 1
	if first > r.Apply.AppliedIndex {
		return false, nil
	}
	err = s.Raft.Entries(r.ID, first, r.Apply.AppliedIndex+1, func(e raftstate.Entry) error {
		old = old || mayOutdate(e, &r.State.Region)
		return nil
	})
	return old || err != nil, errs.IgnoreUnreadable(err)
}

// mayOutdate tells whether an applied entry suggests a newer descriptor than the recorded one.
func mayOutdate(e raftstate.Entry, recorded *raftstate.Region) bool {
	cmd, err := raftstate.Decode(e)
	if err != nil || !cmd.Understood() { // the effect of the entry is unknown
		return true
	}
	epoch, _ := cmd.Epoch()
	if epoch.ConfVer > recorded.Epoch.ConfVer || epoch.Version > recorded.Epoch.Version {
		return true
	}
	if cmd.Admin != nil { // an applied entry must not change the record any more
		group := report.LogGroup{Kind: report.GroupAdmin, Admin: cmd.Admin, Epoch: epoch}
		return group.Changes(recorded)
	}
	return cmd.Kind == raftstate.CommandConfChange // without Admin, its effect is unknown
}

// walOf returns what the damaged write-ahead logs have cost a region.
func (h *Plan) walOf(r scan.Region) walState {
	switch {
	case !h.Store.DB.Salvaged:
		return walIntact
	case h.stopsTiKV(r):
		return walLost
	}
	return h.wal[r.ID]
}

// onlyCFLostInWAL returns the only column family of a region that may lack records of the
// write-ahead logs, or anyCF. The lock column family is told apart, because no GC changes it.
func (h *Plan) onlyCFLostInWAL(r scan.Region) string {
	s := h.Store
	affectsOthers := holeAffects(s, scan.CFRaft) || holeAffects(s, scan.CFWrite) ||
		holeAffects(s, scan.CFDefault)
	if !affectsOthers && holeAffects(s, scan.CFLock) && !h.stopsTiKV(r) {
		return scan.CFLock
	}
	return anyCF
}

// isHoleLocated tells whether any damaged place of the write-ahead logs is known.
func isHoleLocated(s *scan.Store) bool { return len(s.DB.Log.Problems) > 0 }

// firstSeqOfHole returns the first sequence number that may be lost.
func firstSeqOfHole(s *scan.Store) uint64 { return s.DB.Log.Intact }

// holeAffects tells whether a column family may lack records from a known damaged place.
func holeAffects(s *scan.Store, cf string) bool { return countUnflushedDamage(s, cf) > 0 }

// countUnflushedDamage counts the damaged places of the write-ahead logs from which a column family
// may lack records. A place does not count if the column family was flushed after it, because the
// SSTs have those records. So 0 means that the column family has lost nothing at these places.
func countUnflushedDamage(s *scan.Store, cf string) (n int) {
	for _, p := range s.DB.Log.Problems {
		if s.DB.CF(cf).Meta.LogNumber <= p.Log {
			n++
		}
	}
	return n
}
