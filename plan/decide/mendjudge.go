package decide

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file judges replicas for mend, which writes only the store m.Store. How much mend may do
// depends on its knowledge of the other stores:
//   - m.Alone: no other store was given. m.Others is then the operator's word on them: intact
//     (OthersWhole), or lost.
//   - m.Sees(region): all other voters of the region are given and stopped, so their reports are up
//     to date. Otherwise they may be running.

// judgeForMend is judgeRegions for a plan that may write only one store. A region that it marks as
// touched needs a plan for all stores, so mend cannot rely on it.
func judgeForMend(replicas *replicaSet, keys *keyMap, n *notes) *diagnosis {
	dg := newDiagnosis(replicas, keys)
	// Mend may give up a merge only if there are other stores to finish it.
	if m := dg.opt.Mend; isVouched(m) || !m.Alone {
		dg.leaveMerges()
	}
	dg.judge()
	dg.touchUndecided(n)
	return dg
}

// isVouched tells whether mend sees no other store, and the operator says that these are intact.
func isVouched(m *plan.Mend) bool { return m.Alone && m.Others == plan.OthersWhole }

const leavesMerge = "it cannot finish a merge without a replica that is deleted"

// leaveMerges fills dg.leaving with replicas that mend deletes together. A store can finish a merge
// only with its replicas of both regions, which form a team. So if one replica of a team is
// damaged, all of them leave the mended store. The other stores finish the merge by themselves.
//
// If all other voters are stopped, no replica leaves: a plan for all stores can handle the merge.
func (dg *diagnosis) leaveMerges() {
	m, damaged := dg.opt.Mend, map[int]bool{}
	for i := range dg.replicas.groups {
		if p := dg.replicas.groups[i].peerOn(m.Store); p != nil && dg.isNewlyDamaged(p) &&
			!m.Sees(p.Region) {
			damaged[dg.replicas.teams.of(i)] = true
		}
	}
	dg.leaving = map[*plan.PeerReport]bool{}
	for i := range dg.replicas.groups {
		if p := dg.replicas.groups[i].peerOn(m.Store); p != nil &&
			damaged[dg.replicas.teams.of(i)] {
			dg.leaving[p] = true
		}
	}
}

// touchUndecided marks a region as touched if nobody knows where its log ends. Mend then does not
// rely on that region. There are two cases: a store has not sent the entries that the planner has
// asked for, or a majority is on stores that have lost entries.
//
// It also makes all open questions optional. The other stores may be given as report files, which
// cannot answer.
func (dg *diagnosis) touchUndecided(n *notes) {
	for id, q := range n.questions {
		if plan.AskLog.Is(*q) {
			log, _ := plan.AskLog.Argument(*q) // completeLog has just made it
			dg.of(dg.replicas.group(log.RegionID)).touched = true
		}
		n.optional[id] = true // a report file answers nothing
	}
	lostEntries := func(q raftstate.Peer) bool { return dg.forgetful[q.StoreID] }
	for i := range dg.replicas.groups {
		g := &dg.replicas.groups[i]
		if len(g.peers) > 0 && plan.Quorum(dg.Latest(g.peers), lostEntries) {
			dg.of(g).touched = true
		}
	}
}

// isServedWithoutRepair tells whether healthy regions serve all keys of the replica p. It is false
// if some of these keys have no replica (no claim), or are in a region that needs a repair
// (touched). It is also false if a new region would have to take them over (usedElsewhere).
func (dg *diagnosis) isServedWithoutRepair(p *plan.PeerReport) bool {
	return !slices.ContainsFunc(dg.keys.piecesOf(p.Region.StartKey, p.Region.EndKey),
		func(x piece) bool { return x.claim == nil || dg.of(x.g).touched || dg.usedElsewhere[x.p] })
}

// isNewlyDamaged tells whether p has a fault of its own that no earlier mend has handled. Each
// reason to delete p counts, except two: p only leaves with its merge, or it only has the gaps that
// an earlier mend has kept (Mended).
func (dg *diagnosis) isNewlyDamaged(p *plan.PeerReport) bool {
	why := dg.whyDelete(p)
	onlyOldGaps := p.Mended && why == p.Gaps
	return why != "" && why != leavesMerge && !onlyOldGaps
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
		return m.Others == plan.OthersLost || !dg.isNewlyDamaged(p)
	}
	return p.Stops() == "" && !dg.forgetful[m.Store] && !dg.Store(m.Store).LogCut
}
