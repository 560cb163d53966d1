package repair

import (
	"context"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// restoreLostRecords restores two kinds of records that a damaged store may have lost: its identity
// (the ids of cluster and store), and its region records. PD and the other stores often still know
// them.
//
// For example, store 2 has the rows and the raft log of region 7, but the SST with the region
// record is damaged. restoreLostRecords offers it the descriptor of region 7 from store 1, and
// store 2 adds a record to its view. Such a descriptor counts only if checksums of the replicas
// confirm it later.
func (d *driver) restoreLostRecords(ctx context.Context) error {
	stores := d.openedStores()
	// A run that continues an interrupted repair must offer the same descriptors as before. The
	// other stores may have changed since, so the plan keeps the offers, as recalls.
	if d.mode.planIsFixed {
		d.recalls = slices.Clone(d.plan.Recalls)
	}
	if !slices.ContainsFunc(stores, func(s *clusterStore) bool {
		return s.StoreID == 0 || s.RegionsLost
	}) {
		return nil
	}
	live, err := askEach(ctx, stores, rpc.InTurn, agent.Regions, rpc.Empty{})
	if err != nil {
		return err
	}
	// Restore the store ids first: a store takes only regions that have a peer with its id.
	if err := d.findIDs(ctx, newestByID(live...)); err != nil {
		return err
	}
	for i, s := range stores {
		if !s.RegionsLost {
			continue
		}
		ofOtherStores := newestByID(slices.Concat(live[:i], live[i+1:])...)
		err := agent.RestoreRegions.Do(ctx, s, d.makeOffer(s, ofOtherStores))
		if err != nil {
			return err
		}
		live[i], err = agent.Regions.Of(ctx, s, rpc.Empty{})
		if err != nil {
			return err
		}
	}
	return nil
}

// makeOffer chooses the descriptors for a store that may have lost region records. It repeats an
// offer that d.recalls has. If a new offer may include descriptors of other stores, makeOffer
// adds it to d.recalls.
func (d *driver) makeOffer(s *clusterStore,
	ofOtherStores map[uint64]raftstate.Region) []raftstate.Region {
	for _, recall := range d.recalls {
		if recall.StoreID == s.StoreID {
			return recall.Regions
		}
	}
	// PD supplies the regions that no other store has.
	offered := slices.DeleteFunc(d.regionsOfPD(),
		func(r raftstate.Region) bool { return ofOtherStores[r.ID].ID != 0 })
	// The other stores supply the regions that have a raft log on this store, and whose record was
	// in a damaged SST.
	for _, id := range s.Unrecorded {
		if r, ok := ofOtherStores[id]; ok {
			offered = append(offered, r)
		}
	}
	if len(s.Unrecorded) > 0 {
		d.recalls = append(d.recalls, report.Recall{ClusterID: s.ClusterID, StoreID: s.StoreID,
			APIVersion: s.APIVersion, Regions: offered})
	}
	return offered
}

// findIDs finds the ids of stores that have lost their identity (StoreID is 0), by elimination. For
// example, if the cluster has the stores 1, 2 and 3, and two directories are 1 and 3, the third is
// 2. A store takes an id only if no other id fits. findIDs fails if a store is left without an id.
// live are the regions of all stores.
func (d *driver) findIDs(ctx context.Context, live map[uint64]raftstate.Region) error {
	identify := func(s *clusterStore, r agent.Identity) error {
		o, err := agent.Identify.Of(ctx, s, r)
		if err == nil {
			s.Opened = *o
		}
		return errs.InStore(s.Dir(), err)
	}
	known := append(slices.Collect(maps.Values(live)), d.regionsOfPD()...)
	for again := true; again; { // each id that is found leaves fewer for the other stores
		again = false
		for _, s := range d.openedStores() {
			cluster, api := d.clusterOf(s)
			if s.StoreID != 0 || cluster == 0 {
				continue
			}
			if err := identify(s, agent.Identity{ClusterID: cluster, APIVersion: api,
				Free: d.freeIDs(live), Known: known}); err != nil {
				return err
			}
			if s.StoreID != 0 {
				d.options.Say("%s has lost its identity: it is store %d", s.Dir(), s.StoreID)
				again = true
			}
		}
	}
	if d.mode.isMend && d.stores[0].StoreID == 0 {
		return d.lostIdentityRefusal()
	}
	for _, s := range d.openedStores() {
		if s.StoreID == 0 {
			// Without a cluster id, the store must tell its id from its own regions, or fail.
			if err := identify(s, agent.Identity{}); err != nil {
				return err
			}
		}
	}
	return nil
}

// newestByID returns the descriptor with the highest epoch of each region.
func newestByID(lists ...[]raftstate.Region) map[uint64]raftstate.Region {
	out := map[uint64]raftstate.Region{}
	for _, list := range lists {
		for _, r := range list {
			if old, ok := out[r.ID]; !ok || replicastate.CompareEpoch(r.Epoch, old.Epoch) > 0 {
				out[r.ID] = r
			}
		}
	}
	return out
}

func (d *driver) regionsOfPD() (all []raftstate.Region) {
	for _, pd := range d.options.PD {
		all = append(all, pd.Regions...)
	}
	return all
}

// freeIDs returns the ids that a store without identity can have. These are the cluster's store
// ids, except those of opened stores, failed stores and TiFlash. The cluster's ids come from PD, or
// else from the peers of live. The result is nil if they are unknown, and empty if none is free.
func (d *driver) freeIDs(live map[uint64]raftstate.Region) []uint64 {
	free := agent.StoresOf(d.options.PD)
	if len(free) == 0 {
		for _, r := range live {
			for _, p := range r.Peers {
				free[p.StoreID] = true
			}
		}
	}
	if len(free) == 0 {
		return nil
	}
	for _, s := range d.openedStores() {
		delete(free, s.StoreID)
	}
	for _, id := range slices.Concat(d.options.Plan.FailedStores, d.options.Plan.TiFlashStores) {
		delete(free, id)
	}
	return append([]uint64{}, slices.Sorted(maps.Keys(free))...)
}

// clusterOf returns the cluster of a store without identity, and its API version. It takes them
// from a store that has an id, or else the cluster from PD. The cluster is 0 if it is unknown.
func (d *driver) clusterOf(s *clusterStore) (cluster uint64, api int32) {
	for _, other := range d.openedStores() {
		if other.StoreID != 0 {
			return other.ClusterID, other.APIVersion
		}
	}
	if len(d.options.PD) > 0 {
		return d.options.PD[0].ClusterID, s.APIVersion
	}
	return 0, 0
}

// openedStores returns the directories that are stores.
func (d *driver) openedStores() []*clusterStore {
	return slices.DeleteFunc(slices.Clone(d.stores),
		func(s *clusterStore) bool { return s.notStore != nil })
}
