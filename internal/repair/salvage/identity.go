package salvage

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/internal/repair/logrestore"
	"github.com/tikv-repair/tikv-repair/raftstate"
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
	loggedRegions, err := s.Raft.Regions()
	if err != nil {
		return nil, err
	}
	return Narrow(own, loggedRegions, possible, known), nil
}

// Narrow returns the ids that a store without identity can have. An id must be in both own and
// possible. own are the ids that the store's region records allow, and possible are those that no
// other store has. A nil list is unknown, and rules nothing out.
//
// If several ids are left, the raft logs may decide. loggedRegions are the regions of which the
// store has a log, and known are descriptors from PD or other stores. If exactly one id has a peer
// in all known regions with a log, Narrow returns only that id.
func Narrow(own, loggedRegions, possible []uint64, known []raftstate.Region) []uint64 {
	out := slices.Clone(own)
	if out == nil {
		out = possible
	} else if possible != nil {
		out = slices.DeleteFunc(out, func(id uint64) bool { return !slices.Contains(possible, id) })
	}
	if len(out) < 2 {
		return out
	}
	withPeers := slices.Clone(out)
	for _, r := range known {
		if slices.Contains(loggedRegions, r.ID) {
			withPeers = slices.DeleteFunc(withPeers, func(id uint64) bool {
				_, hasPeer := r.PeerOn(id)
				return !hasPeer
			})
		}
	}
	if len(withPeers) != 1 { // some of these regions may have left the store since
		return out
	}
	return withPeers
}

// RestoreRegions adds lost region records to the store's view, and their ids to s.Restored. known
// are descriptors from PD or other stores. It takes a descriptor only if the region has a peer and
// a raft log on this store, and overlaps no live region.
//
// Usually a damaged file must also explain the loss of the record. With anyCause, log entries
// without a record are enough. mend sets that, because it has no other way to keep the rows of the
// region.
func RestoreRegions(s *scan.Store, known []raftstate.Region, anyCause bool) error {
	mayLackRecords := s.RegionsLost() || anyCause
	if !mayLackRecords || len(known) == 0 {
		return nil
	}
	loggedRegions, err := s.Raft.Regions()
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
		rebuilds, err := catchUpRebuildsRegions(s)
		if err != nil || rebuilds {
			return err
		}
	}
	added := false
	for _, r := range known {
		lost := isRecordLost(s, r.ID, anyCause)
		_, hasPeer := r.PeerOn(s.Ident.StoreID)
		if !lost || !hasPeer || !slices.Contains(loggedRegions, r.ID) {
			continue
		}
		conflicts := func(q raftstate.Region) bool {
			return q.ID == r.ID || keyrange.Overlaps(q.StartKey, q.EndKey, r.StartKey, r.EndKey)
		}
		if slices.ContainsFunc(live, conflicts) {
			continue
		}
		if applying, _ := s.SnapshotState(r.ID); applying != nil {
			continue // the replica was applying a snapshot, so its rows may be incomplete
		}
		if err := addRegionRecord(s, r); err != nil {
			return err
		}
		s.Restored, live, added = append(s.Restored, r.ID), append(live, r), true
	}
	if !added {
		return nil
	}
	return s.ReadRegions()
}

// catchUpRebuildsRegions tells whether there is a catch-up after which the store has regions.
func catchUpRebuildsRegions(s *scan.Store) (bool, error) {
	logs := &logrestore.Logs{Store: s}
	catchUp, err := logs.PlanCatchUp()
	if err != nil || catchUp == nil {
		return false, err
	}
	rebuilt, _, err := catchUp.Regions()
	return len(rebuilt) > 0, err
}

// isRecordLost tells whether a damaged SST or write-ahead log may have had the record of a region.
// With anyCause, it is also true for a region that has log entries and no record.
func isRecordLost(s *scan.Store, region uint64, anyCause bool) bool {
	key := raftstate.RegionStateKey(region)
	damaged := s.DB.CF(scan.CFRaft).GapAt(key) != nil || s.DB.Log.Err() != nil
	_, recorded := s.Region(region)
	if damaged {
		return true
	}
	if !anyCause || recorded {
		return false
	}
	_, _, hasEntries, _ := s.Raft.Bounds(region) // All will report the error, so ignore it
	return hasEntries
}

// addRegionRecord adds the record of a region in the state Normal to the store's view.
func addRegionRecord(s *scan.Store, r raftstate.Region) error {
	const keepMerge = false
	st, err := raftstate.RegionLocalState{}.Rewrite(raftstate.Normal, r, keepMerge)
	if err != nil {
		return err
	}
	ov := s.DB.NewOverlay()
	defer ov.Close()
	return ov.Add(scan.CFRaft, ikey.KindPut, raftstate.RegionStateKey(r.ID), st.Raw)
}
