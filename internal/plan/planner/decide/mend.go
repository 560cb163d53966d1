package decide

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// mend writes only one store. This file chooses what happens to each replica of that store. Raft
// can copy a deleted replica back, but only if the region works on the other stores. If mend does
// not know that, it keeps the replica with its damage, or leaves the decision to the operator.

// mendChoice says what mend does with one replica.
type mendChoice int

const (
	// mendLeave: the replica needs no action.
	mendLeave mendChoice = iota
	// mendRelyOnRaft: the reports show that healthy regions serve its keys. If the replica is
	// damaged, raft can replace its log or all of it.
	mendRelyOnRaft
	// mendDeleteVouched: mend deletes the replica, because the operator vouches for the other
	// stores with --other-replicas=whole.
	mendDeleteVouched
	// mendKeepDamaged: the replica stays with its damage. It is the only one, or mayKeep allows it.
	mendKeepDamaged
	// mendUndecided: neither deleting nor keeping the replica is known to be safe.
	mendUndecided
)

// planMend plans the actions of mend.
func planMend(replicas *replicaSet, keys *keyMap, health *clusterHealth,
	n *Diagnostics) (*changes, *effects) {
	cp := newChangePlanner(replicas, keys, health, nil, n)
	store := cp.Opt.Mend.Store
	logEndMayBeLost := cp.mayLackNewestRaftFiles(store)
	var undecided []*report.PeerReport
	for i := range replicas.Regions {
		g := &replicas.Regions[i]
		p := g.PeerOn(store)
		if p == nil {
			continue
		}
		switch health.chooseMend(p) {
		case mendLeave:
		case mendRelyOnRaft:
			cp.keepEquallyDamaged(g) // acts only if all replicas have gaps and the same rows
			if health.mustDelete(p) {
				cp.replace(g, p)
			}
		case mendDeleteVouched:
			cp.destroyPeer(p, health.whyDelete(p), *p.Region)
		case mendKeepDamaged:
			cp.keepDamaged(g, p, logEndMayBeLost)
		case mendUndecided:
			undecided = append(undecided, p)
		}
	}
	cp.reportUndecidedReplicas(undecided)
	if isVouched(cp.Opt.Mend) {
		cp.blockForgottenPeers()
	} else {
		cp.reportLostRecords()
	}
	return cp.changes, cp.effects
}

// blockForgottenPeers writes a tombstone for each peer that the other stores list on the mended
// store, and whose region record is lost. Otherwise TiKV would create an empty replica with the
// same peer id, which has forgotten its log, and votes for any candidate.
//
// It skips a region that overlaps a replica which stays, because a split may yet create it.
func (cp *changePlanner) blockForgottenPeers() {
	m := cp.Opt.Mend
	recorded := map[uint64]bool{}
	var kept []keyrange.Span
	for _, t := range cp.Reports.Tombs {
		recorded[t.RegionID] = true
	}
	for _, p := range cp.Reports.Peers {
		recorded[p.RegionID] = p.Live()
		if p.Live() && !cp.effects.Deleted[p] {
			kept = append(kept, spanOf(p.Region))
		}
	}
	for _, r := range m.Known {
		overlaps := func(s keyrange.Span) bool {
			return keyrange.Overlaps(s.Start, s.End, r.StartKey, r.EndKey)
		}
		_, isListed := r.PeerOn(m.Store)
		stays := slices.ContainsFunc(kept, overlaps) || len(cp.Reports.Packed.In(spanOf(&r))) > 0
		if !isListed || recorded[r.ID] || stays {
			continue
		}
		a := plan.Action{Kind: plan.ActionTombstone, RegionID: r.ID,
			Reason: "its region record is lost",
			New:    plan.NewState{State: raftstate.Tombstone, Region: r}}
		for _, barePeer := range cp.replicas.bare[r.ID] {
			a.Old = barePeer.Fingerprint
		}
		cp.addAction(m.Store, a)
	}
}

// chooseMend decides on one replica of the mended store.
func (ch *clusterHealth) chooseMend(p *report.PeerReport) mendChoice {
	if ch.isServedWithoutRepair(p) {
		return mendRelyOnRaft
	}
	damaged := ch.hasUnmendedDamage(p)
	if !HasOtherPeers(p) {
		if damaged {
			return mendKeepDamaged
		}
		return mendLeave
	}
	unfit := ch.mustDelete(p) // also for gaps that an earlier mend has kept
	othersGiven := !ch.Opt.Mend.Alone
	switch {
	case isVouched(ch.Opt.Mend) && (damaged || ch.inDamagedMerge[p]):
		return mendDeleteVouched
	case unfit && !ch.mayKeep(p):
		return mendUndecided
	case damaged:
		return mendKeepDamaged
	case othersGiven && ch.storeLostEntries[p.StoreID] && ch.areOtherVotersStopped(p):
		// The replica looks intact, but may lack log entries. A plan for all stores can decide.
		return mendUndecided
	}
	return mendLeave
}

// mayLackNewestRaftFiles tells whether the newest files of a raft store may be missing. The only
// sign of that is a replica that TiKV cannot run.
func (in *Input) mayLackNewestRaftFiles(store uint64) bool {
	return slices.ContainsFunc(in.Reports.Peers, func(p *report.PeerReport) bool {
		return p.StoreID == store && p.Live() && stopsTiKV(p)
	})
}

// stopsTiKV tells whether TiKV would fail on p, when it starts or when it applies the log.
func stopsTiKV(p *report.PeerReport) bool { return p.Stops() != "" }

func (cp *changePlanner) reportUndecidedReplicas(undecided []*report.PeerReport) {
	if len(undecided) == 0 {
		return
	}
	m, first := cp.Opt.Mend, undecided[0]
	deletesBrokenKeys := m.Records
	cp.notes.AddProblem(&problem.OtherReplicas{Store: m.Store, Regions: len(undecided),
		First: first.RegionID, Others: first.Region.OtherStores(m.Store),
		Keys: deletesBrokenKeys, Seen: !m.Alone})
}

// HasOtherPeers tells whether the region of a replica has peers on other stores.
func HasOtherPeers(p *report.PeerReport) bool { return len(p.Region.OtherStores(p.StoreID)) > 0 }

// reportLostRecords adds a problem if replicas have lost their region record, unless other stores
// serve their keys. TiKV would delete their rows, because they are in no region.
func (cp *changePlanner) reportLostRecords() {
	m, s := cp.Opt.Mend, cp.Store(cp.Opt.Mend.Store)
	lost := slices.DeleteFunc(slices.Clone(s.LostRecords), func(id uint64) bool {
		g := cp.replicas.survivorsOf(id)
		return g != nil && g.best != nil && cp.health.isServedWithoutRepair(g.best)
	})
	if len(lost) > 0 {
		cp.notes.AddProblem(&problem.LostRegions{Store: m.Store, Dir: s.DataDir, Regions: len(lost),
			First: lost[0], Cluster: m.ClusterID})
	}
}

// concernsMend tells whether a problem that the planner has found belongs in the plan of a mend.
// The mended store adds its own problems separately. Problems of other stores and of PD are left to
// a later plan for all stores.
func concernsMend(m *plan.Mend, p problem.Problem) bool {
	switch p := p.(type) {
	case *problem.LostIdentity, *problem.OtherReplicas, *problem.LostRegions, *problem.RefusedCopy:
		return true
	case *problem.OddReplica:
		return slices.Contains(p.Odd, m.Store)
	case *problem.NoMajority:
		return slices.Contains(p.Stores, m.Store)
	}
	return false
}
