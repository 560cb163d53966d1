package salvage

import (
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// dropRawIfAsked deletes the RawKV keys beside transactional data, if a mend was asked to.
func (h *Plan) dropRawIfAsked() (err error) {
	if !h.mend.Raw {
		return nil
	}
	// nil selects all raw keys. For each region that loses some, remember the other stores with a
	// peer: FinishMend reports that their replicas would differ.
	h.droppedRaw, err = h.DropRaw(nil, func(r scan.Region) {
		others := r.State.Region.OtherStores(h.Store.Ident.StoreID)
		h.rawOtherStores = append(h.rawOtherStores, others)
	})
	return err
}

// FinishMend completes the healing for the command mend, when the plan is known. It deletes the
// broken records of the replicas that stay. deleted are the regions whose replicas the plan
// deletes.
//
// The first result lists the writes, records, versions and raw keys that the store loses, for the
// operator's information. The second has the dangers that remain, which can make the mend refuse.
func (h *Plan) FinishMend(deleted map[uint64]bool) (lost, problems []problem.Problem,
	err error) {
	store, intact := h.Store.Ident.StoreID, h.intactPredicate()
	h.Locks, h.Resolved = 0, ResolvedLocks{} // DropBroken counts them again
	// An intact replica is skipped, so that it stays equal to the others. There are two exceptions:
	// no other store was given (Alone), or the operator wants all broken records deleted (Records).
	skipIntact := !h.mend.Alone && !h.mend.Records
	skip := func(id uint64) bool { return deleted[id] || (skipIntact && intact(id)) }
	lostVersions, err := h.DropBroken(skip, func(scan.Region) {})
	lostWrites := &problem.LostWrites{Store: store}
	for _, id := range slices.Sorted(maps.Keys(h.Stops)) {
		// Stops says why TiKV would not start with a region. Forgotten means that the database has
		// lost its newest writes, and the raft log no longer has them.
		if h.Stops[id] == commit.Forgotten {
			lostWrites.Regions = append(lostWrites.Regions, id)
		}
	}
	if len(lostWrites.Regions) > 0 {
		lost = append(lost, lostWrites)
	}
	lost = append(lost, h.BadRecords()...)
	if lostVersions != nil {
		lost = append(lost, lostVersions)
	}
	if h.droppedRaw != nil {
		lost = append(lost, h.droppedRaw)
	}
	// Raw keys were deleted only on this store, so the replicas on other stores would differ.
	others := slices.Compact(slices.Sorted(slices.Values(slices.Concat(h.rawOtherStores...))))
	if len(others) > 0 {
		problems = append(problems, &problem.MultiStore{Given: []uint64{store}, Missing: others,
			Regions: len(h.rawOtherStores), Command: "mend"})
	}
	// TiKV would stop at an unapplied entry that ingests a missing file.
	for _, id := range slices.Sorted(maps.Keys(h.Ingests)) {
		if !deleted[id] {
			problems = append(problems, h.Ingests[id])
		}
	}
	return lost, problems, err
}

// LostRecords returns the regions whose region records are lost. The store may still have their
// rows.
//
// It looks at the regions that have a raft log or an apply state, but no region record. The record
// counts as lost in two cases:
//   - The log has entries, and no unapplied split of another region (Parent) will create the
//     region.
//   - The key of the record lies in an unreadable part of the raft column family.
func (h *Plan) LostRecords() (ids []uint64, err error) {
	remains, err := FindRemains(h.Store)
	for _, r := range remains {
		orphanedLog := r.hasLog && r.Parent == 0
		key := raftstate.RegionStateKey(r.Region)
		if orphanedLog || h.Store.DB.CF(scan.CFRaft).GapAt(key) != nil {
			ids = append(ids, r.Region)
		}
	}
	return ids, err
}
