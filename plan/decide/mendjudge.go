package decide

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// mend repairs one store, m.Store, where m is dg.opt.Mend. It can delete a damaged replica there,
// and let raft copy it back, but only if the region works on the other stores. This file judges
// which replicas are damaged, which must be deleted, and which regions mend can rely on.
//
// A region needs a repair if a plan for all stores would have to change it. mend cannot change
// other stores, so it does not rely on such a region.
//
// How much mend may do depends on its knowledge of the other stores:
//   - m.Alone: no other store was given. In m.Others, the operator can call them intact
//     (OthersWhole) or lost.
//   - m.Sees(region): all other voters of the region are given and stopped, so their reports are up
//     to date. Otherwise they may be running.

// judgeForMend finds the regions that need a repair, and the replicas that must be deleted.
func judgeForMend(replicas *replicaSet, keys *keyMap, n *notes) *diagnosis {
	dg := newDiagnosis(replicas, keys)
	// Mend may give up a merge only if there are other stores to finish it.
	if m := dg.opt.Mend; isVouched(m) || !m.Alone {
		dg.markDamagedMerges()
	}
	dg.judge()
	dg.markUnknownLogEnds(n)
	return dg
}

// isVouched tells whether mend sees no other store, and the operator says that these are intact.
func isVouched(m *plan.Mend) bool { return m.Alone && m.Others == plan.OthersWhole }

// mergePartnerDeleted is the reason that whyDelete gives for a replica in dg.inDamagedMerge.
const mergePartnerDeleted = "it cannot finish a merge without a replica that is deleted"

// markDamagedMerges fills dg.inDamagedMerge with the replicas that mend must delete together. For
// example, region 5 is merging into region 6, and the mended store's replica of 5 is damaged.
// Without that replica, the store cannot apply the CommitMerge in region 6. So mend deletes both
// replicas, and the other stores finish the merge.
//
// The regions of one unfinished merge form a team. Any other region is a team by itself.
//
// Damage does not count here if all other voters of the region are stopped. A plan for all stores
// can then handle the merge.
func (dg *diagnosis) markDamagedMerges() {
	m, damagedTeams := dg.opt.Mend, map[int]bool{}
	for i := range dg.replicas.groups {
		if p := dg.replicas.groups[i].peerOn(m.Store); p != nil && dg.hasUnmendedDamage(p) &&
			!m.Sees(p.Region) {
			damagedTeams[dg.replicas.mergeTeams.of(i)] = true
		}
	}
	dg.inDamagedMerge = map[*plan.PeerReport]bool{}
	for i := range dg.replicas.groups {
		if p := dg.replicas.groups[i].peerOn(m.Store); p != nil &&
			damagedTeams[dg.replicas.mergeTeams.of(i)] {
			dg.inDamagedMerge[p] = true
		}
	}
}

// markUnknownLogEnds sets needsRepair for a region if nobody knows where its log ends. Mend then
// does not rely on that region. There are two cases: a store has not sent the entries that the
// planner has asked for, or a majority is on stores that have lost entries.
//
// It also makes all open questions optional. The other stores may be given as report files, which
// cannot answer.
func (dg *diagnosis) markUnknownLogEnds(n *notes) {
	for id, q := range n.questions {
		if plan.AskLog.Is(*q) {
			log, _ := plan.AskLog.Argument(*q) // the planner has encoded it itself, so it decodes
			dg.of(dg.replicas.group(log.RegionID)).needsRepair = true
		}
		n.optional[id] = true // a report file answers nothing
	}
	lostEntries := func(q raftstate.Peer) bool { return dg.storeLostEntries[q.StoreID] }
	for i := range dg.replicas.groups {
		g := &dg.replicas.groups[i]
		if len(g.peers) > 0 && plan.Quorum(dg.Latest(g.peers), lostEntries) {
			dg.of(g).needsRepair = true
		}
	}
}

// isServedWithoutRepair tells whether healthy regions serve all keys of the replica p.
func (dg *diagnosis) isServedWithoutRepair(p *plan.PeerReport) bool {
	return !slices.ContainsFunc(dg.keys.piecesOf(p.Region.StartKey, p.Region.EndKey),
		func(x piece) bool {
			return !x.hasReplica() || dg.of(x.group).needsRepair || dg.feedsNewRegion[x.replica]
		})
}

// hasUnmendedDamage tells whether the replica p has damage that no earlier mend has handled. Each
// reason to delete p counts, except two:
//   - p is deleted only because another replica of its merge is damaged.
//   - The reason is the gaps of p, and an earlier mend has kept p with these gaps (Mended).
func (dg *diagnosis) hasUnmendedDamage(p *plan.PeerReport) bool {
	why := dg.whyDelete(p)
	onlyOldGaps := p.Mended && why == p.Gaps
	return why != "" && why != mergePartnerDeleted && !onlyOldGaps
}

// mayHaveForgotten tells whether a replica of the mended store may have lost a vote or log entries
// unnoticed. LogCut says that each raft log of the store may lack its end. Only a comparison with
// the other voters would show that, and they must be stopped for it.
func (dg *diagnosis) mayHaveForgotten(p *plan.PeerReport) bool {
	m := dg.opt.Mend
	if m == nil || p.StoreID != m.Store || !dg.Store(m.Store).LogCut {
		return false
	}
	canCompare := hasOtherPeers(p) && m.Sees(p.Region)
	return !canCompare
}

// mayKeep tells whether mend may keep the damaged replica p, in a region with other peers.
//
// If no other store was given, the operator must have called them lost, or the damage must not be
// new. If others were given, a later plan for all stores needs the raft log of p as evidence. So
// mend must have no cause to change that log: TiKV can run p (Stops is ""), and the store has lost
// no entries.
func (dg *diagnosis) mayKeep(p *plan.PeerReport) bool {
	m := dg.opt.Mend
	if m.Alone {
		return m.Others == plan.OthersLost || !dg.hasUnmendedDamage(p)
	}
	return p.Stops() == "" && !dg.storeLostEntries[m.Store] && !dg.Store(m.Store).LogCut
}
