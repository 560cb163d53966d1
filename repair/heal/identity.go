package heal

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/repair/relog"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Candidates returns the ids that a store without identity can have. possible are those that no
// other store has; nil: unknown. known are descriptors of regions from PD or other stores.
func Candidates(s *scan.Store, possible []uint64, known []raftstate.Region) ([]uint64, error) {
	own, err := s.PossibleIDs()
	if err != nil {
		return nil, err
	}
	if out := Narrow(own, nil, possible, nil); len(out) < 2 {
		return out, nil
	}
	logs, err := s.Raft.Regions()
	if err != nil {
		return nil, err
	}
	return Narrow(own, logs, possible, known), nil
}

// Narrow returns the ids that a store without identity can have. An id must be in both own and
// possible. own are the ids that the store's region records allow, and possible are those that no
// other store has. A nil list is unknown, and rules nothing out.
//
// If several ids are left, the raft logs may decide. logs are the regions of which the store has a
// log, and known are descriptors from PD or other stores. If exactly one id has a peer in all known
// regions with a log, Narrow returns only that id.
func Narrow(own, logs, possible []uint64, known []raftstate.Region) []uint64 {
	out := slices.Clone(own)
	if out == nil {
		out = possible
	} else if possible != nil {
		out = slices.DeleteFunc(out, func(id uint64) bool { return !slices.Contains(possible, id) })
	}
	if len(out) < 2 {
		return out
	}
	sure := out
	for _, r := range known {
		if slices.Contains(logs, r.ID) {
			out = slices.DeleteFunc(slices.Clone(out), func(id uint64) bool {
				_, here := r.PeerOn(id)
				return !here
			})
		}
	}
	if len(out) != 1 { // some of these regions may have left the store since
		return sure
	}
	return out
}

// RestoreRegions adds lost region records to the store's view, and their ids to s.Restored. known
// are descriptors from PD or other stores. It takes a descriptor only if the region has a peer and
// a raft log on this store, and overlaps no live region.
//
// Usually a damaged file must also explain the loss of the record. With anyCause, log entries
// without a record are enough. mend sets that, because it has no other way to keep the rows of the
// region.
func RestoreRegions(s *scan.Store, known []raftstate.Region, anyCause bool) error {
	if !s.RegionsLost() && !anyCause || len(known) == 0 {
		return nil
	}
	logs, err := s.Raft.Regions()
	if err != nil {
		return err
	}
	var live []raftstate.Region
	if err := s.EachRegion(func(r scan.Region) error {
		if r.Live() {
			live = append(live, r.State.Region)
		}
		return nil
	}); err != nil {
		return err
	}
	// A catch-up may rebuild all regions from the raft logs, beginning with the first region of the
	// cluster. That works only in a store without region records, so add none then.
	if len(live) == 0 {
		if c, err := (&relog.Logs{Store: s}).PlanCatchUp(); err != nil {
			return err
		} else if c != nil {
			if rebuilt, _, err := c.Regions(); err != nil || len(rebuilt) > 0 {
				return err
			}
		}
	}
	added := false
	for _, r := range known {
		key := raftstate.RegionStateKey(r.ID)
		// The record counts as lost if a damaged SST or write-ahead log may have had it.
		lost := s.DB.CF(scan.CFRaft).GapAt(key) != nil || s.DB.Log.Err() != nil
		if _, recorded := s.Region(r.ID); !lost && anyCause && !recorded {
			_, _, lost, _ = s.Raft.Bounds(r.ID) // heal.All reports an error
		}
		if _, here := r.PeerOn(s.Ident.StoreID); !here || !lost || !slices.Contains(logs, r.ID) ||
			slices.ContainsFunc(live, func(q raftstate.Region) bool {
				return q.ID == r.ID ||
					plan.Overlaps(q.StartKey, q.EndKey, r.StartKey, r.EndKey)
			}) {
			continue
		}
		if applying, _ := s.SnapshotState(r.ID); applying != nil {
			continue // the replica was applying a snapshot, so its rows may be incomplete
		}
		st, err := raftstate.RegionLocalState{}.Rewrite(raftstate.Normal, r, false)
		if err == nil {
			ov := s.DB.NewOverlay()
			err = ov.Add(scan.CFRaft, ikey.KindPut, key, st.Raw)
			ov.Close()
		}
		if err != nil {
			return err
		}
		s.Restored, live, added = append(s.Restored, r.ID), append(live, r), true
	}
	if !added {
		return nil
	}
	return s.ReadRegions()
}
