package salvage

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file deals with replicas that have lost their apply state or their region record, and still
// have other records or a raft log.

// guessApplied gives a new apply state to each region that has lost its own. Nothing tells how far
// the replica has applied its log, and any entry can be in the data. So the guess is the last
// index.
//
// For example, the log ends at 50, and the lost applied index was 47. With the guess 50, TiKV never
// applies 48 to 50. So addGuessed adds the missing versions of the committed entries itself.
func (h *Plan) guessApplied() error {
	h.guessed = map[uint64]bool{}
	for i := range h.Store.Regions {
		r := &h.Store.Regions[i]
		if !r.Live() || !h.hasLostApplyState(r) {
			continue
		}
		raft, err := h.Store.RaftStateOf(r.ID)
		if err != nil || raft == nil {
			continue // nothing tells which entries the replica may have applied
		}
		next, err := h.applyStateAt(r.ID, raft.LastIndex)
		if err != nil {
			return err
		}
		r.Apply, r.ApplyErr, h.guessed[r.ID] = &next, nil, true
		if err := h.addGuessed(*r, raft.HardState.Commit); err != nil {
			return err
		}
		// h.Stops has the regions with which TiKV would not start. The guess may take a region off
		// that list only if known damage can explain the lost state. The replica then counts as one
		// with gaps, and stays only if another replica confirms the guess.
		if !h.hasStateInGap(*r) {
			continue
		}
		// why is "" if TiKV can start the region now. Store.Met records unreadable log entries.
		if why, err := commit.CannotGoOn(h.Store, *r, h.Store.Met); err != nil {
			return err
		} else if why == "" {
			delete(h.Stops, r.ID)
		}
	}
	return nil
}

// hasLostApplyState tells whether a region has no apply state, or only an outdated one. A state is
// outdated if two things hold: the log no longer reaches back to its applied index (Forgotten), and
// a damaged SST may have had a newer state.
func (h *Plan) hasLostApplyState(r *scan.Region) bool {
	if r.Apply == nil {
		return true
	}
	return h.Stops[r.ID] == commit.Forgotten && h.isInGap(raftstate.ApplyStateKey(r.ID))
}

// addGuessed adds the guessed apply state of a region to the view. It then reads the log up to
// commitIndex, and adds the versions and values that the data lack.
func (h *Plan) addGuessed(r scan.Region, commitIndex uint64) error {
	ov := h.Store.DB.NewOverlay()
	err := ov.Add(scan.CFRaft, ikey.KindPut, raftstate.ApplyStateKey(r.ID), r.Apply.Raw)
	ov.Close()
	if err != nil {
		return err
	}
	h.mayHaveStaleLocks = true // the locks of these versions are still there
	entries := report.Indexes{Last: min(commitIndex, r.Apply.AppliedIndex)}
	// The follower tells which commands TiKV has refused. It starts without a descriptor, because
	// nothing tells to which log index the region record belongs.
	var follower raftstate.Follower
	return addMissingPuts(h.Store, r, entries, func(e raftstate.Entry) []raftstate.Request {
		if o, err := follower.Next(e); err == nil && o.Applied() {
			return o.Requests
		}
		return nil
	})
}

// applyStateAt returns the apply state of a replica that has applied its log up to last.
//
// If the log was compacted, the state needs a truncated index with its term. The term of the last
// compacted entry is unknown, so the first entry of the log takes its place.
func (h *Plan) applyStateAt(region, last uint64) (a raftstate.RaftApplyState, err error) {
	first, _, ok, err := h.Store.Raft.Bounds(region)
	terms := raftlog.Terms{Store: h.Store.Raft, Region: region}
	// A term of 0 is unknown. The commit index is set only if its term is known.
	var firstTerm, lastTerm, committed uint64
	if ok && err == nil {
		firstTerm, _ = terms.Term(first)
		lastTerm, _ = terms.Term(last)
	}
	if err := errs.IgnoreUnreadable(cmp.Or(err, terms.Err)); err != nil {
		return a, err
	}
	if lastTerm != 0 {
		committed = last
	}
	a, err = raftstate.ParseRaftApplyState(
		raftstate.InitialApplyState().WithApplied(last, committed, lastTerm))
	if err != nil {
		return a, err
	}
	compacted := first != raftstate.InitLogIndex+1
	if !compacted || firstTerm == 0 || lastTerm == 0 {
		return a, nil
	}
	return a.WithTruncated(raftstate.TruncatedState{Index: first, Term: firstTerm})
}

// Remain is a region of which a store has no replica, but still a raft log or an apply state. TiKV
// writes the region record first, so a missing record means that the database has lost writes. The
// leftovers keep TiKV from creating a new replica. With a log, it stops with "log compacted".
type Remain struct {
	Region uint64
	// Parent is the region whose unapplied split will create Region again; 0: there is none. After
	// that split, TiKV goes on with the leftover log, which may have writes that no other store
	// has. If a plan changes Parent on this store, TiKV no longer applies the split.
	Parent uint64

	// hasLog means that the region's raft state shows log entries after the initial index.
	hasLog bool
}

// FindRemains finds the regions without a region record.
func FindRemains(s *scan.Store) (out []Remain, err error) {
	// First the regions whose leftover records keep TiKV from creating a replica, or may do so.
	blocked, maybeBlocked, err := s.KeptOut()
	if err != nil {
		return nil, err
	}
	for _, id := range slices.Concat(blocked, maybeBlocked) {
		out = append(out, Remain{Region: id})
	}
	// Then the regions that only the raft store knows.
	logged, err := s.Raft.Regions()
	if err != nil {
		return nil, err
	}
	recorded := map[uint64]bool{}
	if err := s.EachRegion(func(r scan.Region) error {
		recorded[r.ID] = true
		return nil
	}); err != nil {
		return nil, err
	}
	// complete has the regions whose logs begin at the very first entry, with their indexes in out.
	// Only these can go on after a split has created them again.
	complete := map[uint64]int{}
	for _, id := range logged {
		if recorded[id] {
			continue
		}
		raft, err := s.RaftStateOf(id)
		if err != nil && !errs.Unreadable(err) {
			return nil, err
		}
		hasLog := raft != nil && raft.LastIndex > raftstate.InitLogIndex
		// A raft state without entries is normal for a peer that has no range yet. It counts only
		// if damage may have taken the region record.
		if !hasLog && err == nil &&
			s.DB.CF(scan.CFRaft).GapAt(raftstate.RegionStateKey(id)) == nil {
			continue
		}
		first, _, ok, err := s.Raft.Bounds(id)
		if err != nil && !errs.Unreadable(err) {
			return nil, err
		}
		if hasLog && ok && err == nil && first == raftstate.InitLogIndex+1 {
			complete[id] = len(out)
		}
		out = append(out, Remain{Region: id, hasLog: hasLog})
	}
	if len(complete) == 0 {
		return out, nil
	}
	err = eachSplit(s, func(parent, child uint64) {
		if i, ok := complete[child]; ok {
			out[i].Parent = parent
		}
	})
	return out, err
}

// eachSplit calls fn for each region that an unapplied split creates.
func eachSplit(s *scan.Store, fn func(parent, child uint64)) error {
	return s.EachRegion(func(r scan.Region) error {
		if !r.Live() || r.Apply == nil {
			return nil
		}
		raft, err := s.RaftStateOf(r.ID)
		if err != nil || raft == nil {
			return errs.IgnoreUnreadable(err)
		}
		d := raftstate.Derive(raft, r.Apply)
		return errs.IgnoreUnreadable(s.Raft.Entries(r.ID, d.Applied+1, raftlog.After(d.Last),
			func(e raftstate.Entry) error {
				if cmd, err := raftstate.Decode(e); err == nil && cmd.Admin != nil {
					for _, n := range cmd.Admin.Splits {
						fn(r.ID, n.NewRegionID)
					}
				}
				return nil
			}))
	})
}
