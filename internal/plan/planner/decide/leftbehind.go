package decide

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// The cluster may have gone on without a replica, for example after a split or an earlier repair.
// Each side may then have writes that the other lacks. This file reports both losses:
//   - A stale range may lack the later writes of the cluster. No newer replica of these keys
//     survives.
//   - An old replica may have rows of its own, which the rest of the cluster lacks.
//
// One case is left out, because keyMap.giveKeysBack reports it: a region was created empty over the
// keys of an older one. The new region then gives the keys back, or one of the two loses its rows.

// noteStale adds the problem StaleCopy if the replica that serves the range x is out of date. Newer
// regions, a tombstone or PD can show that the keys went on without it. Their later writes may be
// lost. noteStale also updates the decision and the loss in rp.
//
// For example, a replica still has the range [a, z), but its region has split at m since. A newer
// replica of [a, m) survives, and none of [m, z). The old replica must then serve [m, z), without
// the writes since the split.
func (cp *changePlanner) noteStale(rp *plan.RegionPlan, g *RegionReplicas, x *AssignedRange) {
	if cp.keys.ShareOf(g).givesKeysBack && x.Replica == g.best {
		return // reported already
	}
	if why := cp.whyRangeIsStale(g, x); why != "" {
		rp.Decision = plan.DecisionStale
		cp.reportStaleRange(rp, g, x, why, problem.Error)
		return
	}
	if x.isSplitChild {
		// An unapplied split gives these keys to a new region. That alone is no sign of age.
		rp.Decision = plan.DecisionSplitOff
		return
	}
	if why := cp.whyOlderThanPD(g, x); why != "" {
		cp.reportStaleRange(rp, g, x, why, problem.Warning)
	}
}

// whyRangeIsStale returns the evidence that the keys of x went on without its replica, or "".
func (cp *changePlanner) whyRangeIsStale(g *RegionReplicas, x *AssignedRange) string {
	switch {
	// x is only a remnant of its replica's range
	case x.Replica != g.best || !x.IsEntireCandidate():
		return "newer regions hold the rest of its keys, and nobody else has these"
	case x.isSplitChild:
		return cp.health.whyLeftBehind(x.region.ID, x.region, nil)
	}
	return cp.whySurvivorsWereRemoved(g)
}

// whySurvivorsWereRemoved returns the evidence that the region has removed all replicas of g from
// its peers, or "". The evidence is a newer descriptor in a tombstone or in PD.
func (cp *changePlanner) whySurvivorsWereRemoved(g *RegionReplicas) string {
	return cp.health.whyLeftBehind(g.id, cp.Latest(g.Peers), g.Peers)
}

// whyOlderThanPD returns a reason if PD has a higher version for the keys of x, or "". A higher
// version is expected if the plan takes these keys back from a newer, empty region.
func (cp *changePlanner) whyOlderThanPD(g *RegionReplicas, x *AssignedRange) string {
	pdVersion := cp.PDVersion(x.Start, x.End)
	if pdVersion <= x.version || cp.Rewinds() || cp.keys.ShareOf(g).getsKeysBack {
		return ""
	}
	return fmt.Sprintf("PD's directory knows version %d of these keys, this copy has version %d",
		pdVersion, x.version)
}

// reportStaleRange records x as stale, gives its region a possible loss, and adds the problem.
func (cp *changePlanner) reportStaleRange(rp *plan.RegionPlan, g *RegionReplicas, x *AssignedRange,
	why string,
	severity problem.Severity) {
	// Each stale range gets an entry. Later steps also need to know whether its replica was
	// removed: such a replica gets no writes, so its silence does not show that a table was idle.
	wasRemoved := cp.whySurvivorsWereRemoved(g) != ""
	cp.effects.stale[string(x.Start)] = wasRemoved
	if rp.Loss.Certainty == loss.None {
		rp.Loss.Certainty = loss.Possible
	}
	rp.Loss.Notes = append(rp.Loss.Notes, "an old copy: "+why)
	cp.notes.AddProblem(&problem.StaleCopy{Region: rp.ID, Store: x.Replica.StoreID,
		Start: x.Start, End: x.End, Why: why, Level: severity,
		Newest: x.Replica.NewestCommit(), Data: cp.DataIn(x.Start, x.End)})
}

// noteOldReplicas finds the replicas of g without which the cluster has gone on, for example after
// an earlier repair. It lists them in cp.changes.oldReplicas. Their ranges become a possible loss,
// because they may have rows that no newer replica has.
func (cp *changePlanner) noteOldReplicas(g *RegionReplicas) {
	if share := cp.keys.ShareOf(g); share.getsKeysBack || share.givesKeysBack || share.losesRows {
		return // reported already
	}
	latest := cp.Latest(g.Peers)
	for _, p := range g.Peers {
		if cp.replicas.IsUsable(p) && cp.isOldReplica(g, p, latest) {
			cp.changes.oldReplicas[p.StoreID] = append(cp.changes.oldReplicas[p.StoreID], g.id)
			cp.notes.Lose(spanOf(p.Region), plan.FatePossible, replicastate.LossDeleted)
		}
	}
}

// isOldReplica tells whether the cluster has gone on without p, and perhaps without its rows.
// latest is the newest descriptor in g.
func (cp *changePlanner) isOldReplica(g *RegionReplicas, p *report.PeerReport,
	latest *raftstate.Region) bool {
	if cp.Abandoned(p.StoreID) { // by an earlier repair, or by PD
		return true
	}
	if cp.DeletedInPD(g.id) && cp.lostKeysWithoutMerge(p) {
		return true
	}
	own, _ := p.Region.PeerOn(p.StoreID)
	listed, _ := latest.PeerOn(p.StoreID)
	peerWasRemoved := own.ID != listed.ID
	regionServesNoKeys := cp.keys.ShareOf(g).rangesWon == 0
	return (peerWasRemoved || regionServesNoKeys) && cp.isRepairedSince(p)
}

// lostKeysWithoutMerge tells whether another replica serves keys of p, and no merge explains that.
// A merge raises the version. Only a repair raises conf_ver by as much as EpochMargin.
func (cp *changePlanner) lostKeysWithoutMerge(p *report.PeerReport) bool {
	for _, x := range cp.keys.RangesOf(p.Region.StartKey, p.Region.EndKey) {
		if !x.HasReplica() || x.Replica == p {
			continue
		}
		was, now := p.Region.Epoch, x.region.Epoch
		fitsMerge := now.Version > was.Version && now.ConfVer < was.ConfVer+raftstate.EpochMargin
		if !fitsMerge {
			return true
		}
	}
	return false
}

// isRepairedSince tells whether an earlier repair separates p from an owner: a region that has keys
// of p now.
func (cp *changePlanner) isRepairedSince(p *report.PeerReport) bool {
	for _, owner := range cp.keys.RangesOf(p.Region.StartKey, p.Region.EndKey) {
		if !owner.HasReplica() {
			continue
		}
		switch {
		case owner.version == report.Recreated, // a recovery has created the owner empty
			owner.tookWritesAlone,                   // it has run as a separate raft group
			report.Outlived(owner.region, p.Region): // it has missed a repair that p went through
			return true
		}
	}
	return false
}

// noteKeysLostToRival handles a split brain: another tool has divided the replicas into two sides,
// each with its own leaders. The plan prefers the side to which clients have written
// (tookWritesAlone). If the best replica of g loses keys to that side, noteKeysLostToRival lists it
// as old, for the problem ReturnedStore. g must keep some of its keys.
func (cp *changePlanner) noteKeysLostToRival(g *RegionReplicas) {
	if cp.keys.ShareOf(g).KeptRange.tookWritesAlone {
		return
	}
	store := g.best.StoreID
	wonByOtherSide := func(x AssignedRange) bool {
		return x.HasReplica() && x.tookWritesAlone && x.Replica.StoreID != store
	}
	if slices.ContainsFunc(cp.keys.RangesOf(g.Outcome.span(g.best)), wonByOtherSide) {
		cp.changes.oldReplicas[store] = append(cp.changes.oldReplicas[store], g.id)
	}
}
