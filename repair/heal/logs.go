package heal

import (
	"bytes"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/repair/relog"
	"github.com/tikv-repair/tikv-repair/repair/rows"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file restores lost records from the raft logs, which keep entries after TiKV has applied
// them.
//
// The hard case is a hole in the middle of the write-ahead logs; the database is then called
// Salvaged. DB.Log is the report about these logs, not about a raft log. DB.Log.Problems are the
// damaged places, and DB.Log.Intact is the first sequence number that may be lost. An empty
// plan.Span means all keys.

// FromLogs restores lost records from the raft logs, in three steps. It applies compacted entries
// again if the database has lost its newest writes. It fills a hole in the write-ahead logs. And it
// fills the gaps of damaged SSTs and blob files. Call it before EmptyBlobs, which deletes the
// pointers to lost values.
func (h *Healing) FromLogs() error {
	logs := &relog.Logs{Store: h.Store}
	c, err := logs.PlanCatchUp()
	if c != nil {
		h.CaughtUp, h.Restored, err = c.Apply()
	}
	if err != nil {
		return err
	}
	if h.Store.DB.Salvaged {
		if err := h.refillWAL(logs); err != nil {
			return err
		}
	}
	n, reached, err := logs.Refill(h.lostInFiles())
	h.Restored, h.refilled = h.Restored+n, reached
	return err
}

// lostInFiles returns the records that damaged SSTs and blob files may have had.
func (h *Healing) lostInFiles() (l rows.Lost) {
	s := h.Store
	type seqs struct{ oldest, newest uint64 } // the sequence numbers of an SST
	ssts := map[uint64]seqs{}
	for _, cf := range rows.Families {
		for _, f := range s.DB.CF(cf).Files() {
			if h.SSTs[f.Number] {
				ssts[f.Number] = seqs{f.SmallestSeq, f.LargestSeq}
			}
		}
	}
	if s.DB.Rebuilt != nil {
		for _, f := range s.DB.Rebuilt.Lost {
			if f.Size > 0 { // else only the info log names it
				ssts[f.Number] = seqs{f.SmallestSeq, f.LargestSeq}
			}
		}
	}
	for _, g := range s.DB.Gaps() {
		at, known := ssts[g.Number]
		if !known { // the records may have any age
			at.newest = ikey.MaxSeq
		}
		if g.CF != scan.CFRaft {
			l.Add(g.CF, rows.SpanOf(g.First, g.Last), at.oldest, at.newest)
		}
	}
	// A lost blob file may have had any value, of any age.
	if s.Titan != nil && (h.BlobsDamaged() || len(s.Titan.Missing) > 0 || s.TitanMended != nil) {
		l.Add(scan.CFDefault, plan.Span{}, 0, ikey.MaxSeq)
	}
	return l
}

// refillWAL restores the writes in the lost part of the write-ahead logs from the raft logs. It
// notes the outcome for each region in h.wal. A region that it does not note is walLost.
//
// TiKV writes rows before their apply state. So an apply state from before the damage proves the
// rows up to its index. For example, a region had applied 90 before the damage, and has applied 100
// now. If its raft log has the entries 91 to 100, it gets all lost writes back. It is then intact,
// unless the hole may also have had a region record or deletions of GC.
func (h *Healing) refillWAL(logs *relog.Logs) error {
	s, damaged := h.Store, h.Store.DB.Log.Problems
	// Describe the lost records. Unflushed means that the raft column family was not flushed after
	// any damaged place. Its SSTs then have the apply states from before the damage. max makes
	// Unflushed false if no damaged place is known.
	lost := rows.Lost{Unflushed: countUnflushedDamage(s, scan.CFRaft) == max(len(damaged), 1)}
	if len(damaged) > 0 {
		lost.FirstLog = damaged[0].Log
	}
	for _, cf := range rows.Families {
		if countUnflushedDamage(s, cf) > 0 {
			lost.Add(cf, plan.Span{}, s.DB.Log.Intact, ikey.MaxSeq)
		}
	}
	// Lost deletions of GC can bring deleted rows back, and no raft log has these deletions.
	var uncovered map[uint64]bool
	if len(lost.Spans[scan.CFWrite]) > 0 {
		var err error
		if uncovered, err = findUncoveredByGC(s, s.DB.LastSeq-s.DB.Overlaid()); err != nil {
			return err
		}
	}
	// reached are the keys whose raft logs reach back to before the damage.
	n, reached, err := logs.Refill(lost)
	h.Restored += n
	if err != nil {
		return err
	}
	// Without Unflushed, all regions stay walLost in two cases. The place of the damage is unknown.
	// Or the store has RawKV data of API V2, whose GC findUncoveredByGC does not see.
	if !lost.Unflushed && (s.HasRawV2() || len(damaged) == 0) {
		return nil
	}
	// Decide for each region whether it has got everything back.
	applied, err := relog.AppliedAround(s, lost)
	if err != nil {
		return err
	}
	h.wal = map[uint64]walState{}
	overlapped := s.RegionFinder().Overlapped()
	return s.EachRegion(func(r scan.Region) error {
		if !r.Live() || r.Apply == nil {
			return nil
		}
		// appliedBefore is an applied index from before the damage; 0: unknown.
		region, appliedBefore := r.State.Region, applied[r.ID].Before
		idle := appliedBefore >= r.Apply.AppliedIndex // it has applied nothing since the damage
		// In the first three cases, the region stays walLost.
		switch {
		// The raft store may have lost its last entries, too, and SSTs may have writes of them.
		case s.LogCut() && (idle || !lost.Unflushed):
		case len(lost.Spans) > 0 && !plan.HasSpan(reached, region.StartKey, region.EndKey):
			// The logs do not reach back to the damage. Take the rows of the entries that are left.
			if appliedBefore > 0 && lost.Unflushed {
				sinceDamage := plan.Indexes{First: appliedBefore + 1, Last: r.Apply.AppliedIndex}
				return addMissingPuts(s, r, sinceDamage,
					func(e raftstate.Entry) []raftstate.Request {
						return requestsInLostWAL(s, r, e)
					})
			}
		case uncovered[r.ID], overlapped[r.ID] != 0: // deleted rows or an old range may be back
		case lost.Unflushed || idle: // the rows are right, but the region record may be old
			old, err := recordMayBeOld(s, r, appliedBefore)
			h.wal[r.ID] = walIntact
			if old {
				h.wal[r.ID] = walRowsRestored
			}
			return err
		default:
			h.wal[r.ID] = walRowsRestored
		}
		return nil
	})
}

// recordMayBeOld tells whether the lost part of the write-ahead logs may have had a newer region
// record. It compares the record with the applied entries after from, an applied index from before
// the damage. If it cannot tell, the result is true.
//
// The entry that changed the record may be compacted. But the CompactLog entry came later, so its
// header shows the new epoch.
func recordMayBeOld(s *scan.Store, r scan.Region, appliedBefore uint64) (old bool, err error) {
	if countUnflushedDamage(s, scan.CFRaft) == 0 {
		return false, nil
	}
	raft, err := s.RaftStateOf(r.ID)
	// Two changes do not show in the entries. Without a raft state, TiKV may have destroyed the
	// replica, and the tombstone is lost. And no header shows that a flashback has ended.
	if raft == nil || err != nil || r.State.Region.IsInFlashback {
		return true, base.IgnoreUnreadable(err)
	}
	recorded := r.State.Region.Epoch
	first := max(appliedBefore, r.Apply.TruncatedState.Index) + 1
	if first > r.Apply.AppliedIndex {
		return false, nil
	}
	err = s.Raft.Entries(r.ID, first, r.Apply.AppliedIndex+1, func(e raftstate.Entry) error {
		cmd, err := raftstate.Decode(e)
		g := plan.LogGroup{Kind: plan.GroupAdmin, Admin: cmd.Admin}
		g.Epoch, _ = cmd.Epoch()
		switch {
		case old: // an earlier entry has decided
		case err != nil: // the effect of the entry is unknown
			old = true
		case g.Epoch.ConfVer > recorded.ConfVer || g.Epoch.Version > recorded.Version:
			old = true
		case cmd.Admin != nil: // an applied entry must not change the record any more
			old = g.Changes(&r.State.Region)
		case cmd.Kind == raftstate.CommandConfChange: // without Admin, its effect is unknown
			old = true
		}
		return nil
	})
	return old || err != nil, base.IgnoreUnreadable(err)
}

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

// walOf returns what the damaged write-ahead logs have cost a region.
func (h *Healing) walOf(r scan.Region) walState {
	switch {
	case !h.Store.DB.Salvaged:
		return walIntact
	case h.Stops[r.ID] != "": // TiKV would not start with this region
		return walLost
	}
	return h.wal[r.ID]
}

// onlyCFLostInWAL returns the only column family of a region that may lack records of the write-ahead
// logs; "": any may. The lock column family is told apart, because no GC changes it.
func (h *Healing) onlyCFLostInWAL(r scan.Region) string {
	s := h.Store
	others := countUnflushedDamage(s, scan.CFRaft) + countUnflushedDamage(s, scan.CFWrite) +
		countUnflushedDamage(s, scan.CFDefault)
	if others == 0 && countUnflushedDamage(s, scan.CFLock) > 0 && h.Stops[r.ID] == "" {
		return scan.CFLock
	}
	return ""
}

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
		func(q raftstate.Request) bool { return countUnflushedDamage(s, q.CF) == 0 })
}

// addMissingPuts reads some log entries of a region, and adds the records that they put to the view, if
// the view lacks them. It skips unreadable entries. The function requests selects the requests of
// an entry that count. addMissingPuts adds no lock, because an unreadable entry may have deleted it again.
func addMissingPuts(s *scan.Store, r scan.Region, entries plan.Indexes,
	requests func(raftstate.Entry) []raftstate.Request) error {
	first, _, ok, err := s.Raft.Bounds(r.ID)
	if err != nil || !ok {
		return base.IgnoreUnreadable(err)
	}
	ov := s.DB.NewOverlay()
	defer ov.Close()
	lower, upper := r.Bounds()
	return raftlog.Readable(s.Raft, r.ID, max(entries.First, first), entries.Last+1, s.Met,
		func(e raftstate.Entry) error {
			for _, q := range requests(e) {
				key := append([]byte{mvcc.DataPrefix}, q.Key...)
				if q.Op != raftstate.OpPut || q.CF == scan.CFLock ||
					bytes.Compare(key, lower) < 0 || bytes.Compare(key, upper) >= 0 {
					continue
				}
				_, _, there, err := s.DB.CF(q.CF).Get(key)
				if err == nil && !there {
					err = ov.Add(q.CF, ikey.KindPut, key, bytes.Clone(q.Value))
				}
				if err = base.IgnoreUnreadable(err); err != nil {
					return err
				}
			}
			return nil
		})
}
