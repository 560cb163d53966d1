package decide

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file turns the health of the regions into actions for each store. A region keeps at most one
// AssignedRange (KeptRange). Its other ones may need new regions.

// planChanges returns the actions, and their effects on the data. commits are the locks to commit
// in each range, by the start key of the range.
func planChanges(replicas *replicaSet, keys *keyMap, health *clusterHealth,
	commits map[string][]report.LockCommit, n *Diagnostics) (*changes, *effects) {
	cp := newChangePlanner(replicas, keys, health, commits, n)
	cp.reserveRegionPlans()
	// The rewrites come first. They may apply merges, and retire must know the sources of these
	// merges (cp.sourceMerges).
	cp.rewriteRegions()
	cp.retireOrKeepOtherRegions()
	cp.createRegions()
	cp.sortActions()
	return cp.changes, cp.effects
}

// reserveRegionPlans allocates the lists of the repaired regions and of their actions at once.
// Growing them step by step would need twice their memory.
func (cp *changePlanner) reserveRegionPlans() {
	toRepair, replicas := 0, map[uint64]int{}
	for i := range cp.replicas.Regions {
		if g := &cp.replicas.Regions[i]; cp.health.of(g).needsRepair {
			toRepair++
			for _, p := range g.Peers {
				replicas[p.StoreID]++
			}
		}
	}
	cp.changes.regions = slices.Grow(cp.changes.regions, toRepair)
	for store, n := range replicas {
		cp.changes.actions[store] = slices.Grow(cp.changes.actions[store], n)
	}
}

// rewriteRegions rebuilds regions from their best replicas.
func (cp *changePlanner) rewriteRegions() {
	for i := range cp.replicas.Regions {
		if g := &cp.replicas.Regions[i]; cp.needsRewrite(g) {
			cp.rewrite(g)
		}
	}
}

func (cp *changePlanner) needsRewrite(g *RegionReplicas) bool {
	return cp.health.of(g).needsRepair && cp.keys.ShareOf(g).KeptRange != nil
}

func (cp *changePlanner) retireOrKeepOtherRegions() {
	for i := range cp.replicas.Regions {
		g := &cp.replicas.Regions[i]
		if len(g.Peers) == 0 || cp.needsRewrite(g) {
			continue
		}
		if cp.health.of(g).needsRepair {
			cp.retire(g) // it keeps no range
		} else {
			cp.keepRegion(g)
		}
	}
}

// createRegions makes new regions for the ranges that no existing region serves.
func (cp *changePlanner) createRegions() {
	for i := range cp.keys.Ranges {
		x := &cp.keys.Ranges[i]
		if x.Packed {
			continue // healthy regions have these keys
		}
		if cp.isHoleToFill(x) {
			cp.fillHole(i)
		} else if cp.hasRowsWithoutRegion(x) {
			cp.createFrom(*x)
		}
	}
}

// isHoleToFill tells whether no replica has the keys of a range. If the plan is for one store
// alone, that is no hole: the other stores have these keys.
func (cp *changePlanner) isHoleToFill(x *AssignedRange) bool {
	return !x.HasReplica() && !cp.Alone()
}

// hasRowsWithoutRegion tells whether the plan takes the rows of a range away from their region. A
// region that needs no repair keeps all its rows, unless judgeRegions has given the replica to a
// new region.
func (cp *changePlanner) hasRowsWithoutRegion(x *AssignedRange) bool {
	if !x.HasReplica() || x == cp.keys.ShareOf(x.Survivors).KeptRange {
		return false
	}
	return cp.health.of(x.Survivors).needsRepair || cp.health.feedsNewRegion[x.Replica]
}

func (cp *changePlanner) sortActions() {
	for _, actions := range cp.changes.actions {
		slices.SortStableFunc(actions, func(a, b plan.Action) int {
			return cmp.Or(cmp.Compare(a.Kind.Order(), b.Kind.Order()),
				cmp.Compare(a.RegionID, b.RegionID))
		})
	}
}

// keepRegion plans for a region that needs no repair, but may have single bad replicas.
func (cp *changePlanner) keepRegion(g *RegionReplicas) {
	// A region is obsolete if newer regions have all its keys.
	if !cp.health.of(g).obsolete {
		cp.changes.healthy++
	}
	// The plan rewinds one store alone, and the region has peers elsewhere. Its records must not
	// change, so the plan can only report a bad replica.
	if cp.Shared(g.Peers) {
		cp.reportBadReplicas(g)
		return
	}
	// Even such a region can lose data: rows that only replicas from before an earlier repair have,
	// and records that all its replicas lack alike.
	cp.noteOldReplicas(g)
	cp.keepEquallyDamaged(g)
	latest := *cp.Latest(g.Peers)
	// Stores that have yet to apply a split could create this region with an old peer list, and
	// elect a second leader. Tombstones on these stores prevent that.
	cp.addTombstones(g, latest, cp.health.findUnbornRivals(g))
	cp.removeHarmfulReplicas(g, &latest)
}

func (cp *changePlanner) reportBadReplicas(g *RegionReplicas) {
	for _, p := range g.Peers {
		if why := cp.health.whyDelete(p); why != "" {
			cp.notes.AddProblem(&problem.RegionStart{Store: p.StoreID, Region: g.id,
				Reason: why,
				Others: p.Region.OtherStores(p.StoreID)})
		}
	}
}

// removeHarmfulReplicas removes the replicas that must not stay in a kept region. Examples are one
// that keeps TiKV from starting, and one whose data are used for another region. latest is the
// newest descriptor of the region.
func (cp *changePlanner) removeHarmfulReplicas(g *RegionReplicas, latest *raftstate.Region) {
	// Unlisted replicas are dangerous if they can elect their own leader, also with the votes of
	// empty peers that their messages create.
	unlisted := filter(g.Peers, func(p *report.PeerReport) bool { return !isListedIn(latest, p) })
	unlistedCanElect := len(unlisted) > 0 &&
		cp.replicas.canElect(unlisted, func(q raftstate.Peer) bool {
			return cp.replicas.canBeCreated(g.id, q, unlisted[0].Region.Epoch)
		})
	for _, p := range g.Peers {
		// Destroy such a second group, and the replicas that an interrupted repair should have
		// deleted. On an abandoned store, destroy each replica that is unlisted or obsolete.
		isUnlisted := slices.Contains(unlisted, p)
		inSecondGroup := isUnlisted && unlistedCanElect
		abandoned := cp.Abandoned(p.StoreID) && (cp.health.of(g).obsolete || isUnlisted)
		switch {
		case inSecondGroup || isLeftByInterruptedRepair(g, p) || abandoned:
			cp.destroyPeer(p,
				"it had been removed from the region, and could start as a second group",
				withoutPeerOn(latest, p.StoreID))
		case cp.health.mustDelete(p):
			cp.replace(g, p)
		case needsOwnData(p) && !p.Usable:
			cp.notes.AddProblem(&problem.UnusablePeer{Store: p.StoreID, Region: p.RegionID,
				Reason: p.Reason})
		}
	}
}

// isListedIn tells whether a descriptor lists the replica p, with the same peer id.
func isListedIn(region *raftstate.Region, p *report.PeerReport) bool {
	own, _ := p.Region.PeerOn(p.StoreID)
	q, listed := region.PeerOn(p.StoreID)
	return listed && q.ID == own.ID
}

func needsOwnData(p *report.PeerReport) bool {
	own, _ := p.Region.PeerOn(p.StoreID)
	return !own.IsWitness && !p.HasSnapshot()
}

// replace discards the bad part of the replica p, so that the running cluster can replace it. If
// only the raft log is damaged, and p can safely forget that log, the plan empties the log.
// Otherwise the plan destroys p, and the region goes on with its other replicas.
func (cp *changePlanner) replace(g *RegionReplicas, p *report.PeerReport) {
	if cp.health.mayDropLog(g, p) {
		cp.emptyLog(g, p, p.Applied)
		return
	}
	// The tombstone's peer list keeps this peer, so that TiKV does not create it again with the
	// same id and an empty log. Other replicas may rely on a vote that this peer has given.
	why := cp.health.whyDelete(p)
	cp.destroyPeer(p, why, *p.Region)
	rp := cp.health.regionPlan(g, plan.DecisionHealthy)
	rp.Reason = "one of its replicas is destroyed: " + why
	rp.Cause = cp.health.causeWithCounts(g, plan.CauseBadReplica)
	rp.New, rp.Loss, rp.CopyBytes = rp.Old, plan.RegionLoss{Certainty: loss.None}, p.Bytes
	rp.Survivors[slices.Index(g.Peers, p)].Why = why
	cp.changes.regions = append(cp.changes.regions, rp)
}

// retire destroys all replicas of a region if newer regions have its keys, or if no replica is
// usable.
func (cp *changePlanner) retire(g *RegionReplicas) {
	rp := cp.explainRetirement(g)
	cp.noteOldReplicas(g)
	// The raised conf_ver of the tombstones makes TiKV drop the messages of the old group.
	record := *cp.Latest(g.Peers)
	record.Epoch.ConfVer = cp.NewEpoch().ConfVer
	cp.blockOldGroup(g, record)
	for i, p := range g.Peers {
		why := rp.Reason
		if f, ok := cp.sourceMerges[report.RegionStore{Region: g.id, Store: p.StoreID}]; ok {
			rp.Decision, why = plan.DecisionMerged,
				fmt.Sprintf("region %d merges it in", f.RegionID)
		} else if !cp.replicas.IsUsable(p) {
			why = cp.replicas.whyUnusable(p)
		}
		rp.Survivors[i].Why = why
		cp.destroyPeer(p, why, withoutPeerOn(&record, p.StoreID))
	}
	cp.changes.regions = append(cp.changes.regions, rp)
}

// explainRetirement tells the operator why a region ends, and whether rows are lost. A region gives
// its keys back to older replicas if it began empty, as after tikv-ctl's recreate-region.
func (cp *changePlanner) explainRetirement(g *RegionReplicas) plan.RegionPlan {
	rp := cp.health.regionPlan(g, plan.DecisionSuperseded)
	rp.Loss.Certainty = loss.None
	rp.Reason = "newer regions hold its keys"
	lostKeysToNewer := g.best != nil && !cp.keys.ShareOf(g).givesKeysBack
	if cp.health.of(g).whyUnhealthy == "" || lostKeysToNewer {
		rp.Cause = plan.Cause{Kind: plan.CauseSuperseded}
	}
	if g.best == nil { // no replica is usable
		rp.Decision, rp.Reason = plan.DecisionRemoved,
			cmp.Or(cp.health.of(g).whyUnhealthy, rp.Reason)
	} else if cp.keys.ShareOf(g).givesKeysBack {
		rp.Reason = "older replicas get its keys back"
	}
	if cp.keys.ShareOf(g).losesRows {
		rp.Loss = plan.RegionLoss{Certainty: loss.Certain,
			Notes: []string{"the region that gets its keys does not have its rows"}}
	}
	return rp
}
