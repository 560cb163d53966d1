package losscheck

import (
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/plan"
)

// A plan for the cluster has ranked all replicas before the loss check runs. A command for one
// store has no such plan, so the loss check is its only check. This file has what the loss check
// then does in addition.

// isForOneStore tells whether no planner has chosen among the replicas of all stores.
func (r Repair) isForOneStore() bool { return r.Plan == nil || r.Plan.Alone }

// addEvictions treats the evicted replicas of readable stores as if the repair deleted them.
func (g *checker) addEvictions() {
	for _, e := range g.Evicted {
		s := g.memberByID[e.Store]
		isEvicted := func(r Replica) bool { return r.Region.ID == e.Region }
		if s != nil && slices.ContainsFunc(s.Replicas, isEvicted) {
			g.actions[e.Store] = append(g.actions[e.Store],
				plan.Action{Kind: plan.ActionTombstone, RegionID: e.Region})
		}
	}
}

// deletedReplicas returns the replicas that the repair deletes from a store, by region id.
func (g *checker) deletedReplicas(s *member) map[uint64]*Replica {
	deleted := map[uint64]*Replica{}
	for _, a := range g.actions[s.StoreID] {
		if a.Kind == plan.ActionTombstone {
			deleted[a.RegionID] = nil
		}
	}
	for i, r := range s.Replicas {
		if _, isDeleted := deleted[r.Region.ID]; isDeleted {
			deleted[r.Region.ID] = &s.Replicas[i]
		}
	}
	maps.DeleteFunc(deleted, func(_ uint64, r *Replica) bool { return r == nil })
	return deleted
}

// forgetRemovedReplicas takes those replicas out of the descriptions that a deleted replica shows
// to be removed from their region. TiKV deletes them, so they keep no row.
func (g *checker) forgetRemovedReplicas(own *member) {
	deleted := g.deletedReplicas(own)
	for _, s := range g.members {
		s.Replicas = slices.DeleteFunc(slices.Clone(s.Replicas), func(r Replica) bool {
			d := deleted[r.Region.ID]
			if d == nil || d.Region.Epoch.ConfVer <= r.Region.Epoch.ConfVer {
				return false
			}
			listed, _ := d.Region.PeerOn(s.StoreID)
			peer, _ := r.Region.PeerOn(s.StoreID)
			return listed.ID != peer.ID
		})
	}
}

// includeUndecidedEntries makes the entire log of each deleted replica count as committed, unless
// its region has continued without it.
//
// A replica learns of a commit late, and a power failure can take that knowledge away. For example,
// stores 1 and 2 have entry 100, so a client has seen its commit. Both still have the commit index
// 99. If store 2 has lost the end of its log, only the replica on store 1 has that write.
func (g *checker) includeUndecidedEntries(own *member) {
	undecided := g.deletedReplicas(own)
	for _, s := range g.members {
		for _, id := range s.Merged {
			delete(undecided, id)
		}
		for _, r := range s.Replicas {
			// A later leader has kept or replaced the entries. TiKV skips a write after a split.
			d := undecided[r.Region.ID]
			if d != nil && !r.Stuck &&
				(r.Term > d.Term || r.Region.Epoch.Version > d.Region.Epoch.Version) {
				delete(undecided, r.Region.ID)
			}
		}
	}
	for _, r := range undecided {
		r.Commit = max(r.Commit, r.Last)
	}
}
