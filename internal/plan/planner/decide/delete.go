package decide

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file plans tombstones. A tombstone destroys a replica, and keeps TiKV from creating the same
// peer again.

// blockOldGroup keeps the raft group that a region had before the repair from forming again. g has
// the surviving replicas of the region, and record is the descriptor for the tombstones.
//
// A surviving store may be in the old peer list, and have no replica yet. An unapplied split or a
// raft message could still create one there, and help the old peers to elect a second leader. So
// each such store gets a tombstone.
func (cp *changePlanner) blockOldGroup(g *RegionReplicas, record raftstate.Region) {
	stores := cp.health.findUnbornRivals(g)
	for _, replica := range g.Peers {
		for _, member := range replica.Region.Peers {
			if !slices.Contains(stores, member.StoreID) && cp.Store(member.StoreID) != nil &&
				g.PeerOn(member.StoreID) == nil {
				stores = append(stores, member.StoreID)
			}
		}
	}
	cp.addTombstones(g, record, stores)
}

// addTombstones creates a tombstone with the descriptor record on stores without a live replica of
// the region. Such a store may have a bare peer: records without a range. The action then names
// their fingerprint, because it replaces them.
func (cp *changePlanner) addTombstones(g *RegionReplicas, record raftstate.Region,
	stores []uint64) {
	for _, s := range stores {
		a := plan.Action{Kind: plan.ActionTombstone, RegionID: g.id,
			Reason: "the old group must not start again on this store",
			New:    plan.NewState{State: raftstate.Tombstone, Region: withoutPeerOn(&record, s)}}
		for _, barePeer := range cp.replicas.bare[g.id] {
			if barePeer.StoreID == s {
				a.Old = barePeer.Fingerprint
			}
		}
		cp.addAction(s, a)
	}
}

// findUnbornRivals returns the stores on which a second raft group of the region g would come into
// being; nil if there is no such danger.
//
// For example, a split has created g on store 1, and an earlier repair has made that replica the
// only voter. Stores 2 and 3 have yet to apply the split. They would create g with its three old
// peers, and elect a leader without store 1.
func (ch *clusterHealth) findUnbornRivals(g *RegionReplicas) []uint64 {
	latest := ch.Latest(g.Peers)
	// An unborn rival is a peer that the newest descriptor no longer lists, and that a split has
	// yet to create. pendingReplicas has, by region, the stores on which such a split waits.
	isUnbornRival := func(q raftstate.Peer) bool {
		member, _ := latest.PeerOn(q.StoreID)
		return member.ID != q.ID && ch.pendingReplicas[g.id][q.StoreID] &&
			g.PeerOn(q.StoreID) == nil
	}
	// Find that split among the unapplied entries of the parent regions.
	for _, parent := range ch.replicas.splittingOrMerging {
		if !ch.pendingReplicas[g.id][parent.StoreID] {
			continue
		}
		for _, change := range ch.replicas.follow(parent).changes {
			for _, child := range change.children {
				if child.ID != g.id {
					continue
				}
				// The split creates the region with the peer list of that time.
				if replicastate.Quorum(&child, isUnbornRival) {
					return storesWhere(child.Peers, isUnbornRival)
				}
			}
		}
	}
	return nil
}

// storesWhere returns the stores of the peers that match, each once.
func storesWhere(peers []raftstate.Peer, matches func(raftstate.Peer) bool) (stores []uint64) {
	for _, q := range peers {
		if matches(q) && !slices.Contains(stores, q.StoreID) {
			stores = append(stores, q.StoreID)
		}
	}
	return stores
}

// destroyPeer destroys a peer. record is the descriptor in the tombstone: TiKV drops messages that
// have an older epoch, and messages to a peer id in its peer list.
func (cp *changePlanner) destroyPeer(p *report.PeerReport, why string, record raftstate.Region) {
	a := plan.Action{Kind: plan.ActionTombstone, RegionID: p.RegionID, Old: p.Fingerprint,
		Reason: why,
		New:    plan.NewState{State: raftstate.Tombstone, Region: record}}
	// If a new region takes over the rows of p, apply the log of p first, as far as possible.
	if cp.health.feedsNewRegion[p] {
		a.Apply = cp.planApply(p, cp.replicas.follow(p).Index)
	}
	// If the plan applies a merge of p into another region, p must first apply its log up to the
	// commit index of that merge. If its log ends earlier, the CommitMerge entry has the rest.
	if merge, ok := cp.sourceMerges[report.RegionStore{Region: p.RegionID, Store: p.StoreID}]; ok &&
		merge.commit > p.Applied {
		end, _ := p.LogEnd()
		a.Apply = cp.planApply(p, min(end, merge.commit))
		if end < merge.commit {
			if a.Apply == nil {
				a.Apply = &replicastate.ApplyLog{From: p.Applied}
			}
			a.Apply.To, a.Apply.Merge = merge.commit, &merge.MergeEntries
			a.Apply.Term = 0 // the last entry comes from the merge
		}
	}
	cp.effects.Deleted[p] = true
	cp.addAction(p.StoreID, a)
}

// withoutPeerOn returns a descriptor without the peer on a store, so that PD can place a replica
// there again.
func withoutPeerOn(r *raftstate.Region, store uint64) raftstate.Region {
	n := *r
	n.Peers = slices.DeleteFunc(slices.Clone(r.Peers), func(q raftstate.Peer) bool {
		return q.StoreID == store
	})
	return n
}
