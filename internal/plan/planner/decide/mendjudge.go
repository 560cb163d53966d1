package decide

import (
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// mend repairs one store. It can delete a damaged replica there, and let raft copy it back, but
// only if the region works on the other stores. This file judges which replicas are damaged, which
// must be deleted, and which regions mend can rely on.
//
// A region needs a repair if a plan for all stores would have to change it. mend cannot change
// other stores, so it does not rely on such a region.
//
// How much mend may do depends on its knowledge of the other stores:
//   - No other store was given (Alone). mend follows the operator. If the others are called intact,
//     it deletes damaged replicas. If they are called lost, it keeps damaged replicas.
//   - The others were given, and may be running. mend judges each region by their reports.
//   - The others were given, and are stopped. Their reports are then up to date, and mend can leave
//     hard cases to a plan for all stores.

// judgeForMend finds the regions that need a repair, and the replicas that must be deleted.
func judgeForMend(replicas *replicaSet, keys *keyMap, n *Diagnostics) *clusterHealth {
	ch := newClusterHealth(replicas, keys)
	// mend may leave a merge to other stores if they are given, or the operator calls them intact.
	if m := ch.Opt.Mend; !m.Alone || isVouched(m) {
		ch.markDamagedMerges()
	}
	ch.judge()
	ch.markRegionsAwaitingLogs(n)
	ch.markRegionsWithLostLogs()
	// The other stores may be given as report files, which cannot answer.
	for id := range n.Questions {
		n.Optional[id] = true
	}
	return ch
}

// isVouched tells whether mend sees no other store, and the operator says that these are intact.
func isVouched(m *plan.Mend) bool { return m.Alone && m.Others == plan.OthersIntact }

// areOtherVotersStopped tells whether all other voters of the region of p are given and stopped.
// Only then does mend "see" the state in which they will start.
func (ch *clusterHealth) areOtherVotersStopped(p *report.PeerReport) bool {
	return ch.Opt.Mend.Sees(p.Region)
}

// mergePartnerDeleted is whyDelete's reason for an otherwise intact replica in ch.inDamagedMerge.
const mergePartnerDeleted = "it cannot finish a merge without a replica that is deleted"

// markDamagedMerges fills ch.inDamagedMerge with the replicas that mend must delete together. For
// example, region 5 is merging into region 6, and the mended store's replica of 5 is damaged.
// Without that replica, the store cannot apply the CommitMerge in region 6. So mend deletes both
// replicas, and the other stores finish the merge.
//
// The regions of one unfinished merge form a team. Any other region is a team by itself.
func (ch *clusterHealth) markDamagedMerges() {
	store, teams := ch.Opt.Mend.Store, ch.replicas.mergeTeams
	damagedTeams := map[int]bool{}
	for i := range ch.replicas.Regions {
		p := ch.replicas.Regions[i].PeerOn(store)
		// If the other voters are stopped, a plan for all stores can handle the merge instead.
		if p != nil && ch.hasUnmendedDamage(p) && !ch.areOtherVotersStopped(p) {
			damagedTeams[teams.of(i)] = true
		}
	}
	ch.inDamagedMerge = map[*report.PeerReport]bool{}
	for i := range ch.replicas.Regions {
		if p := ch.replicas.Regions[i].PeerOn(store); p != nil && damagedTeams[teams.of(i)] {
			ch.inDamagedMerge[p] = true
		}
	}
}

// markRegionsAwaitingLogs keeps mend from relying on a region if a store has not sent the log
// entries that the planner has asked for. Nobody knows where the log of that region ends.
func (ch *clusterHealth) markRegionsAwaitingLogs(n *Diagnostics) {
	for _, q := range n.Questions {
		if report.AskLog.Is(*q) {
			log, _ := report.AskLog.Argument(*q) // the planner has encoded it itself, so it decodes
			ch.markUnreliable(ch.replicas.survivorsOf(log.RegionID))
		}
	}
}

// markRegionsWithLostLogs does the same if a majority is on stores that have lost log entries.
func (ch *clusterHealth) markRegionsWithLostLogs() {
	lostEntries := func(q raftstate.Peer) bool { return ch.storeLostEntries[q.StoreID] }
	for i := range ch.replicas.Regions {
		g := &ch.replicas.Regions[i]
		if len(g.Peers) > 0 && replicastate.Quorum(ch.Latest(g.Peers), lostEntries) {
			ch.markUnreliable(g)
		}
	}
}

// markUnreliable keeps mend from relying on a region, by counting it as one that needs a repair.
func (ch *clusterHealth) markUnreliable(g *RegionReplicas) { ch.of(g).needsRepair = true }

// isServedWithoutRepair tells whether healthy regions serve all keys of the replica p.
func (ch *clusterHealth) isServedWithoutRepair(p *report.PeerReport) bool {
	for _, assigned := range ch.keys.RangesOf(p.Region.StartKey, p.Region.EndKey) {
		if !assigned.HasReplica() || ch.of(assigned.Survivors).needsRepair {
			return false
		}
		// Only an outdated replica has these keys. A repair would have to make a new region of
		// them.
		if ch.feedsNewRegion[assigned.Replica] {
			return false
		}
	}
	return true
}

// hasUnmendedDamage tells whether the replica p has damage that no earlier mend has handled.
func (ch *clusterHealth) hasUnmendedDamage(p *report.PeerReport) bool {
	why := ch.whyDelete(p)
	hasOwnDamage := why != "" && why != mergePartnerDeleted
	// p.Gaps describes the gaps. whyDelete returns that text only if p has no other damage.
	hasOnlyGaps := why == p.Gaps
	keptByEarlierMend := hasOnlyGaps && p.Mended
	return hasOwnDamage && !keptByEarlierMend
}

// mayHaveForgotten tells whether a replica of the mended store may have lost a vote or log entries
// unnoticed. LogCut says that each raft log of the store may lack its end. Only a comparison with
// the other voters would show that, and they must be stopped for it.
func (ch *clusterHealth) mayHaveForgotten(p *report.PeerReport) bool {
	m := ch.Opt.Mend
	if m == nil || p.StoreID != m.Store || !ch.Store(m.Store).LogCut {
		return false
	}
	canCompare := HasOtherPeers(p) && ch.areOtherVotersStopped(p)
	return !canCompare
}

// mayKeep tells whether mend may keep p, although there is a reason to delete it. The region of p
// has other peers.
func (ch *clusterHealth) mayKeep(p *report.PeerReport) bool {
	m := ch.Opt.Mend
	switch {
	case m.Alone && m.Others == plan.OthersLost:
		return true // no store could send the replica back
	case m.Alone:
		// p may stay if an earlier mend has kept it, or if only its merge partner is damaged.
		return !ch.hasUnmendedDamage(p)
	}
	// To keep a replica with a damaged raft log, mend may have to change that log. But a later
	// plan for all stores needs the log as evidence. hasIntactLog rules out that TiKV fails on p,
	// and that the logs of the store may be cut. storeLostEntries adds other signs of a loss.
	return ch.hasIntactLog(p) && !ch.storeLostEntries[m.Store]
}
