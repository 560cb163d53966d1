package check

import (
	"bytes"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file helps checkRanges to judge keys that no region of a store has. On the only store of a
// cluster, these keys are lost. Otherwise another store may have them.
//
// The peers do not always show that other stores exist. After stores are lost, recover leaves each
// region with its surviving peers only. Store 1 may then have the only peer of some regions, and
// store 2 the only peer of the rest.

// readSurvivors returns the stores that were left at the last recovery from lost stores, as the
// undo files of that repair have them. It returns nil if these files are missing or unreadable.
func (c *checker) readSurvivors() (ids []uint64) {
	all, _ := journal.List(c.store.FS, c.store.Layout.Dir)
	for _, tx := range slices.Backward(all) {
		// Skip a repair whose new files are not all in place, such as an undone one.
		if tx.J.State != journal.Published && tx.J.State != journal.Done {
			continue
		}
		var record struct {
			Plan struct {
				Failed []uint64 `json:"failed_stores"`
				Stores []struct {
					ID uint64 `json:"store_id"`
				} `json:"stores"`
			} `json:"cluster_plan"`
		}
		if err := tx.Plan(&record); err != nil {
			return nil
		}
		if len(record.Plan.Failed) > 0 {
			for _, s := range record.Plan.Stores {
				ids = append(ids, s.ID)
			}
			return ids
		}
	}
	return nil
}

// mayHaveOthers tells whether the cluster may have another store, even if no live region here names
// one. If there are undo files of recover, their list of surviving stores decides. Otherwise the
// epochs do. In a cluster that has always had one store, no region has changed its peers, so each
// conf_ver is still 1.
func (c *checker) mayHaveOthers() bool {
	if ids := c.readSurvivors(); ids != nil {
		return len(ids) > 1
	}
	return slices.ContainsFunc(c.store.Regions, func(r scan.Region) bool {
		return r.State.Region.Epoch.ConfVer > 1
	})
}

// hasLostRegionState tells whether a region has an apply state and no region state. Its range is
// unknown, so any keys without a region may have been its keys.
func (c *checker) hasLostRegionState() bool {
	known := map[uint64]bool{}
	for _, r := range c.store.Regions {
		known[r.ID] = true
	}
	return slices.ContainsFunc(c.applyStates, func(id uint64) bool { return !known[id] })
}

// lastReplicas returns the regions whose only replica this store has destroyed, so that no other
// store has their keys. These are the tombstones whose single peer is on this store. A merged
// region does not count, because its neighbour has the keys. Nor does a tombstone whose start key
// equals its end key, as in one without a range.
func (c *checker) lastReplicas() (out []raftstate.Region) {
	for _, r := range c.store.Regions {
		s := r.State
		destroyed := s.State == raftstate.Tombstone && s.MergeState == nil
		onlyPeerHere := len(s.Region.Peers) == 1 && s.Region.Peers[0].StoreID == c.storeID()
		hasRange := !bytes.Equal(s.Region.StartKey, s.Region.EndKey)
		if destroyed && onlyPeerHere && hasRange {
			out = append(out, s.Region)
		}
	}
	return out
}
