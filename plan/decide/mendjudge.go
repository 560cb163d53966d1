package decide

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// judgeForMend is judgeRegions for a plan that may write only one store. A region that it marks as
// touched needs a plan for all stores, so mend cannot rely on it.
func judgeForMend(replicas *replicaSet, keys *keyMap, n *notes) *diagnosis {
	dg := newDiagnosis(replicas, keys)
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

// leaveMerges gives up all replicas of the mended store in a merge that has a damaged one. Stores
// that may be running finish the merge without them. If all stores are stopped, the merge is left
// to a plan for all stores.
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

// touchUndecided adds the regions to those that need a repair whose end nobody knows: a store has
// not sent its log entries, or a majority has forgotten some.
func (dg *diagnosis) touchUndecided(n *notes) {
	for id, q := range n.questions {
		if plan.AskLog.Is(*q) {
			log, _ := plan.AskLog.Argument(*q) // completeLog has just made it
			dg.of(dg.replicas.group(log.RegionID)).touched = true
		}
		n.optional[id] = true // a report file answers nothing
	}
	for i := range dg.replicas.groups {
		if g := &dg.replicas.groups[i]; len(g.peers) > 0 && plan.Quorum(dg.Latest(g.peers),
			func(q raftstate.Peer) bool { return dg.forgetful[q.StoreID] }) {
			dg.of(g).touched = true
		}
	}
}

// isServedWithoutRepair tells whether regions that need no repair serve all keys of a replica, and
// do not rely on a damaged replica for that.
func (dg *diagnosis) isServedWithoutRepair(p *plan.PeerReport) bool {
	return !slices.ContainsFunc(dg.keys.piecesOf(p.Region.StartKey, p.Region.EndKey),
		func(x piece) bool { return x.claim == nil || dg.of(x.g).touched || dg.usedElsewhere[x.p] })
}

// isNewlyDamaged tells whether a replica has a fault besides the gaps that an earlier mend has
// kept.
func (dg *diagnosis) isNewlyDamaged(p *plan.PeerReport) bool {
	why := dg.whyDelete(p)
	return why != "" && why != leavesMerge && !(p.Mended && why == p.Gaps)
}

// mayHaveForgotten tells whether a replica of the mended store may have lost a vote or entries, and
// the other replicas cannot show it.
func (dg *diagnosis) mayHaveForgotten(p *plan.PeerReport) bool {
	m := dg.opt.Mend
	return m != nil && p.StoreID == m.Store && dg.Store(m.Store).LogCut &&
		(!hasOtherPeers(p) || !m.Sees(p.Region))
}

// mayKeep tells whether a damaged replica may stay in a region that needs a repair. If the other
// stores exist, that repair needs the raft log as it is: mend must not empty or renew it.
func (dg *diagnosis) mayKeep(p *plan.PeerReport) bool {
	m := dg.opt.Mend
	if m.Alone {
		return m.Others == plan.OthersLost || !dg.isNewlyDamaged(p)
	}
	return p.Stops() == "" && !dg.forgetful[m.Store] && !dg.Store(m.Store).LogCut
}
