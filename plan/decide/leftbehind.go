package decide

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// The cluster may have gone on without a replica, for example after a split or an earlier repair.
// This file reports the two losses that can follow:
//   - The plan keeps the replica, because no other has its keys. It is stale: it may lack the later
//     writes of the cluster.
//   - The replica is old: it may have rows of its own, which the rest of the cluster lacks.

// noteStale adds the problem StaleCopy if the replica that serves the piece x is out of date. Newer
// regions, a tombstone or PD can show that the keys went on without it. Their later writes may be
// lost. noteStale also updates the decision and the loss in rp.
//
// For example, a replica still has the range [a, z), but its region has split at m since. A newer
// replica of [a, m) survives, and none of [m, z). The old replica must then serve [m, z), without
// the writes since the split.
func (cp *changePlanner) noteStale(rp *plan.RegionPlan, g *group, x *piece) {
	if cp.keys.shareOf(g).givesKeysBack && x.replica == g.best {
		// The region was created empty over the keys of an older one, and the plan gives keys back
		// to the older region. keyMap.giveKeysBack has reported that.
		return
	}
	if why := cp.whyPieceIsStale(g, x); why != "" {
		rp.Decision = plan.DecisionStale
		cp.reportStalePiece(rp, g, x, why, problem.Error)
		return
	}
	if x.isSplitChild {
		// An unapplied split gives these keys to a new region. That alone is no sign of age.
		rp.Decision = plan.DecisionSplitOff
		return
	}
	if why := cp.whyOlderThanPD(g, x); why != "" {
		cp.reportStalePiece(rp, g, x, why, problem.Warning)
	}
}

// whyPieceIsStale returns the evidence that the keys of x went on without its replica, or "".
func (cp *changePlanner) whyPieceIsStale(g *group, x *piece) string {
	switch {
	case x.replica != g.best || !x.isEntireClaim():
		return "newer regions hold the rest of its keys, and nobody else has these"
	case x.isSplitChild:
		return cp.health.whyLeftBehind(x.region.ID, x.region, nil)
	}
	return cp.health.whyLeftBehind(g.id, cp.Latest(g.peers), g.peers)
}

// whyOlderThanPD returns a reason if PD has a higher version for the keys of x, or "". A higher
// version is expected if the plan takes these keys back from a newer, empty region.
func (cp *changePlanner) whyOlderThanPD(g *group, x *piece) string {
	pdVersion := cp.PDVersion(x.start, x.end)
	if pdVersion <= x.version || cp.rewinds() || cp.keys.shareOf(g).getsKeysBack {
		return ""
	}
	return fmt.Sprintf("PD's directory knows version %d of these keys, this copy has version %d",
		pdVersion, x.version)
}

// reportStalePiece records x as stale, gives its region a possible loss, and adds the problem.
func (cp *changePlanner) reportStalePiece(rp *plan.RegionPlan, g *group, x *piece, why string,
	severity problem.Severity) {
	removedByRegion := cp.health.whyLeftBehind(g.id, cp.Latest(g.peers), g.peers) != ""
	cp.effects.stale[string(x.start)] = removedByRegion // false also marks the piece as stale
	if rp.Loss.Certainty == plan.LossNone {
		rp.Loss.Certainty = plan.LossPossible
	}
	rp.Loss.Notes = append(rp.Loss.Notes, "an old copy: "+why)
	cp.notes.addProblem(&problem.StaleCopy{Region: rp.ID, Store: x.replica.StoreID,
		Start: x.start, End: x.end, Why: why, Level: severity,
		Newest: x.replica.NewestCommit(), Data: cp.DataIn(x.start, x.end)})
}

// noteOldReplicas finds the replicas of g without which the cluster has gone on, for example after
// an earlier repair. It lists them in cp.changes.oldReplicas. Their ranges become a possible loss,
// because they may have rows that no newer replica has.
func (cp *changePlanner) noteOldReplicas(g *group) {
	// These flags mean that a region which was created empty overlaps an older one, and g is one of
	// the two. keyMap.giveKeysBack has reported that already.
	if cp.keys.shareOf(g).getsKeysBack || cp.keys.shareOf(g).givesKeysBack ||
		cp.keys.shareOf(g).losesRows {
		return
	}
	latest := cp.Latest(g.peers)
	for _, p := range g.peers {
		own, _ := p.Region.PeerOn(p.StoreID)
		listed, _ := latest.PeerOn(p.StoreID)
		if !cp.replicas.isUsable(p) {
			continue
		}
		// Newer regions have all keys of g, or the newest descriptor no longer lists this peer.
		superseded := cp.keys.shareOf(g).piecesWon == 0 || own.ID != listed.ID
		// The replica is old in three cases:
		//   - An earlier repair or PD has given up its store.
		//   - PD no longer has the region, and no merge explains that.
		//   - It is superseded, and a repair lies between it and the present owner of its keys.
		switch {
		case cp.Abandoned(p.StoreID),
			cp.DeletedInPD(g.id) && !cp.isMergedAway(p),
			superseded && cp.isRepairedSince(p):
			cp.changes.oldReplicas[p.StoreID] = append(cp.changes.oldReplicas[p.StoreID], g.id)
			cp.notes.lose(spanOf(p.Region), plan.FatePossible, plan.LossDeleted)
		}
	}
}

// isMergedAway tells whether a merge explains that a replica's region is gone. Then each region
// that has its keys now has a higher version, and a conf_ver that no repair has raised.
func (cp *changePlanner) isMergedAway(p *plan.PeerReport) bool {
	was := p.Region.Epoch
	return !slices.ContainsFunc(cp.keys.piecesOf(p.Region.StartKey, p.Region.EndKey),
		func(x piece) bool {
			return x.hasReplica() && x.replica != p && (x.region.Epoch.Version <= was.Version ||
				x.region.Epoch.ConfVer >= was.ConfVer+raftstate.EpochMargin)
		})
}

// isRepairedSince tells whether an earlier repair separates a replica from the region that has its
// keys now. That region was created empty by a recovery, or has taken writes as a separate raft
// group. Or the replica's conf_ver is so high that only a repair can have raised it.
func (cp *changePlanner) isRepairedSince(p *plan.PeerReport) bool {
	return slices.ContainsFunc(cp.keys.piecesOf(p.Region.StartKey, p.Region.EndKey),
		func(x piece) bool {
			return x.hasReplica() && (x.version == plan.Recreated || x.tookWritesAlone ||
				plan.Outlived(x.region, p.Region))
		})
}

// noteKeysLostToRival handles a split brain: another tool has divided the replicas into two sides,
// each with its own leaders. The plan prefers the side to which clients have written
// (tookWritesAlone). If the best replica of g loses keys to that side, noteKeysLostToRival lists it
// as old, for the problem ReturnedStore. g must keep some of its keys.
func (cp *changePlanner) noteKeysLostToRival(g *group) {
	if cp.keys.shareOf(g).keptPiece.tookWritesAlone {
		return
	}
	store := g.best.StoreID
	wonByOtherSide := func(x piece) bool {
		return x.hasReplica() && x.tookWritesAlone && x.replica.StoreID != store
	}
	if slices.ContainsFunc(cp.keys.piecesOf(g.outcome.span(g.best)), wonByOtherSide) {
		cp.changes.oldReplicas[store] = append(cp.changes.oldReplicas[store], g.id)
	}
}
