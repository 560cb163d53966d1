package decide

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file plans tombstones. A tombstone destroys a replica, and keeps TiKV from creating the same
// peer again.

// blockOldGroup creates a tombstone on each store that the region lists and that has no replica of
// it. Otherwise, an unapplied split in another log, or a message of the old group, could create a
// replica there. With that replica, the old group could elect a second leader.
func (cp *changePlanner) blockOldGroup(g *group, n raftstate.Region) {
	stores := cp.health.findUnbornRivals(g)
	for _, p := range g.peers {
		for _, q := range p.Region.Peers {
			if !slices.Contains(stores, q.StoreID) && cp.Store(q.StoreID) != nil &&
				g.peerOn(q.StoreID) == nil {
				stores = append(stores, q.StoreID)
			}
		}
	}
	cp.addTombstones(g, n, stores)
}

// addTombstones creates a tombstone with the descriptor n on stores that have no live replica of
// the region. Such a store may have a bare peer: records without a range. The action then names
// their fingerprint, because it replaces them.
func (cp *changePlanner) addTombstones(g *group, n raftstate.Region, stores []uint64) {
	for _, s := range stores {
		a := plan.Action{Kind: plan.ActionTombstone, RegionID: g.id,
			Reason: "the old group must not start again on this store",
			New:    plan.NewState{State: raftstate.Tombstone, Region: withoutPeerOn(&n, s)}}
		for _, t := range cp.replicas.bare[g.id] {
			if t.StoreID == s {
				a.Old = t.Fingerprint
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
func (dg *diagnosis) findUnbornRivals(g *group) []uint64 {
	latest := dg.Latest(g.peers)
	// An unborn rival is a peer that the region has dropped, and that a split has yet to create.
	isUnbornRival := func(q raftstate.Peer) bool {
		member, _ := latest.PeerOn(q.StoreID)
		return member.ID != q.ID && dg.pendingReplicas[g.id][q.StoreID] &&
			g.peerOn(q.StoreID) == nil
	}
	for _, p := range dg.replicas.splits {
		if !dg.pendingReplicas[g.id][p.StoreID] {
			continue
		}
		for _, s := range dg.replicas.follow(p).changes {
			for _, child := range s.children {
				if child.ID != g.id {
					continue
				}
				// The split creates the region with the peer list of that time.
				if plan.Quorum(&child, isUnbornRival) {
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
func (cp *changePlanner) destroyPeer(p *plan.PeerReport, why string, record raftstate.Region) {
	a := plan.Action{Kind: plan.ActionTombstone, RegionID: p.RegionID, Old: p.Fingerprint,
		Reason: why,
		New:    plan.NewState{State: raftstate.Tombstone, Region: record}}
	// A new region takes over the rows of p, so apply its log first.
	if cp.health.usedElsewhere[p] {
		a.Apply = cp.planApply(p, cp.replicas.follow(p).index)
	}
	// Likewise if the plan merges p into another region: p must first reach the entry f.commit. If
	// its own log ends earlier, the merge command supplies the rest.
	if f, ok := cp.sourceMerges[plan.RegionStore{Region: p.RegionID, Store: p.StoreID}]; ok &&
		f.commit > p.Applied {
		end, _ := p.LogEnd()
		a.Apply = cp.planApply(p, min(end, f.commit))
		if end < f.commit {
			if a.Apply == nil {
				a.Apply = &plan.ApplyLog{From: p.Applied}
			}
			a.Apply.To, a.Apply.Merge = f.commit, &f.MergeEntries
			a.Apply.Term = 0 // the last entry comes from the merge
		}
	}
	cp.effects.destroyed[p] = true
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
