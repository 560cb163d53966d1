package check

import (
	"bytes"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/edit"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// After stores are lost, recover leaves each region with its surviving peers only. Then several
// stores may share the key space although no region names two of them. The functions of this file
// tell such a store from the only store of a cluster.

// readSurvivors returns the stores that were left at the last recovery from lost stores, as the
// backup of that repair has them. It returns nil if there is no such backup, or if it cannot be
// read.
func (c *checker) readSurvivors() (ids []uint64) {
	all, _ := edit.List(c.s.FS, c.s.Layout.Dir)
	for _, tx := range slices.Backward(all) {
		if tx.J.State != edit.Published && tx.J.State != edit.Done {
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
		if tx.Plan(&record) != nil {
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

// mayHaveOthers reports whether the cluster may have a store that no live region here names.
// Without a backup of recover, the epochs decide: in a cluster that has always had one store, no
// region has changed its peers.
func (c *checker) mayHaveOthers() bool {
	if ids := c.readSurvivors(); ids != nil {
		return len(ids) > 1
	}
	return slices.ContainsFunc(c.s.Regions, func(r scan.Region) bool {
		return r.State.Region.Epoch.ConfVer > 1
	})
}

// hasLostRegionState reports whether a region has an apply state and no region state. Its range is
// unknown, so it may have been in any gap.
func (c *checker) hasLostRegionState() bool {
	known := map[uint64]bool{}
	for _, r := range c.s.Regions {
		known[r.ID] = true
	}
	return slices.ContainsFunc(c.applyStates, func(id uint64) bool { return !known[id] })
}

// lastReplicas returns the destroyed regions that had no peer on another store, and did not merge.
func (c *checker) lastReplicas() (out []raftstate.Region) {
	for _, r := range c.s.Regions {
		s := r.State
		if s.State == raftstate.Tombstone && s.MergeState == nil && len(s.Region.Peers) == 1 &&
			s.Region.Peers[0].StoreID == c.storeID() && !bytes.Equal(s.Region.StartKey,
			s.Region.EndKey) {
			out = append(out, s.Region)
		}
	}
	return out
}
