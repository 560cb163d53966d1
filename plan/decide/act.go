package decide

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// planChanges turns the diagnosis into actions for each store. commits are the locks to commit, by
// the start key of their piece.
//
// There are four cases:
//   - A region that needs a repair keeps a piece: rewrite rebuilds the region from its best
//     replica.
//   - A region that needs a repair keeps no piece: retire destroys its replicas.
//   - A region needs no repair: keepRegion handles only its harmful replicas.
//   - A piece is kept by no region: fillHole or createFrom makes a new region for these keys.
func planChanges(replicas *replicaSet, keys *keyMap, health *diagnosis,
	commits map[string][]plan.LockCommit, n *notes) (*changes, *effects) {
	cp := newChangePlanner(replicas, keys, health, commits, n)
	// Count the regions to repair, to allocate their list only once.
	toRepair := 0
	for i := range replicas.groups {
		toRepair += plan.Btoi(health.of(&replicas.groups[i]).needsRepair)
	}
	cp.changes.regions = slices.Grow(cp.changes.regions, toRepair)
	// The rewrites come first. They may apply merges, and retire must know the sources of these
	// merges (cp.sourceMerges).
	needsRewrite := func(g *group) bool {
		return health.of(g).needsRepair && keys.shareOf(g).keptPiece != nil
	}
	for i := range replicas.groups {
		if g := &replicas.groups[i]; needsRewrite(g) {
			cp.rewrite(g)
		}
	}
	for i := range replicas.groups {
		switch g := &replicas.groups[i]; {
		case len(g.peers) == 0 || needsRewrite(g):
			// The region has no live replica, or the loop above has rewritten it.
		case health.of(g).needsRepair:
			cp.retire(g)
		default:
			cp.keepRegion(g)
		}
	}
	// Create regions for the pieces that no existing region keeps.
	for i, x := range keys.pieces {
		switch {
		case x.packed:
			// Healthy regions have these keys.
		case !x.hasReplica() && cp.Alone():
			// The plan is for one store alone, and other stores have these keys.
		case !x.hasReplica():
			cp.fillHole(i)
		case keys.shareOf(x.group).keptPiece == &keys.pieces[i]:
			// The region of the replica keeps these keys.
		case health.of(x.group).needsRepair || health.feedsNewRegion[x.replica]:
			// The replica has the newest rows of the piece, but its region does not keep them. A
			// new region takes the rows over.
			cp.createFrom(x)
		}
	}
	for s := range cp.changes.actions {
		slices.SortStableFunc(cp.changes.actions[s], func(a, b plan.Action) int {
			return cmp.Or(cmp.Compare(a.Kind.Order(), b.Kind.Order()),
				cmp.Compare(a.RegionID, b.RegionID))
		})
	}
	return cp.changes, cp.effects
}

// keepRegion handles regions that need no repair. It destroys only the peers that must
// not stay. Examples are a peer that keeps TiKV from starting, and one whose data are used for
// another region.
func (cp *changePlanner) keepRegion(g *group) {
	// A region is obsolete if newer regions have all its keys.
	if !cp.health.of(g).obsolete {
		cp.changes.healthy++
	}
	// The plan rewinds one store alone, and the region has peers elsewhere. Its records must not
	// change, so the plan can only report a bad replica.
	if cp.Shared(g.peers) {
		for _, p := range g.peers {
			if why := cp.health.whyDelete(p); why != "" {
				cp.notes.addProblem(&problem.RegionStart{Store: p.StoreID, Region: g.id,
					Reason: why,
					Others: p.Region.OtherStores(p.StoreID)})
			}
		}
		return
	}
	// Even such a region can lose data: rows that only replicas from before an earlier repair have,
	// and records that all its replicas lack alike.
	cp.noteOldReplicas(g)
	cp.keepEquallyDamaged(g)
	latest := *cp.Latest(g.peers)
	// Stores that have yet to apply a split could create this region with an old peer list, and
	// elect a second leader. Tombstones on these stores prevent that.
	cp.addTombstones(g, latest, cp.health.findUnbornRivals(g))
	// Find the replicas that the newest descriptor no longer lists. They are dangerous if they can
	// elect their own leader, also with the votes of empty peers that their messages create.
	var unlisted []*plan.PeerReport
	for _, p := range g.peers {
		own, _ := p.Region.PeerOn(p.StoreID)
		if q, listed := latest.PeerOn(p.StoreID); !listed || q.ID != own.ID {
			unlisted = append(unlisted, p)
		}
	}
	unlistedCanElect := len(unlisted) > 0 &&
		cp.replicas.canElect(unlisted, func(q raftstate.Peer) bool {
			return cp.replicas.canBeCreated(g.id, q, unlisted[0].Region.Epoch)
		})
	for _, p := range g.peers {
		// Destroy such a second group, and the replicas that an interrupted repair should have
		// deleted. On an abandoned store, destroy each replica that is unlisted or obsolete.
		isUnlisted := slices.Contains(unlisted, p)
		inSecondGroup := isUnlisted && unlistedCanElect
		abandoned := cp.Abandoned(p.StoreID) && (cp.health.of(g).obsolete || isUnlisted)
		if inSecondGroup || isLeftByInterruptedRepair(g, p) || abandoned {
			cp.destroyPeer(p,
				"it had been removed from the region, and could start as a second group",
				withoutPeerOn(&latest, p.StoreID))
			continue
		}
		if cp.health.mustDelete(p) {
			cp.replace(g, p)
			continue
		}
		own, _ := p.Region.PeerOn(p.StoreID)
		needsData := !own.IsWitness && !p.HasSnapshot()
		if needsData && !p.Usable {
			cp.notes.addProblem(&problem.UnusablePeer{Store: p.StoreID, Region: p.RegionID,
				Reason: p.Reason})
		}
	}
}

// replace handles a bad replica p in a region that otherwise needs no repair. If only its raft log
// is damaged, and p can safely forget that log, the plan empties the log. Otherwise the plan
// destroys p, and the region goes on with its other replicas.
func (cp *changePlanner) replace(g *group, p *plan.PeerReport) {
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
	rp.New, rp.Loss, rp.CopyBytes = rp.Old, plan.Loss{Certainty: plan.LossNone}, p.Bytes
	rp.Survivors[slices.Index(g.peers, p)].Why = why
	cp.changes.regions = append(cp.changes.regions, rp)
}

// retire destroys all replicas of a region if newer regions have its keys, or if no replica is
// usable.
func (cp *changePlanner) retire(g *group) {
	// First explain the decision. A region gives its keys back if it began empty, as after
	// tikv-ctl's recreate-region.
	rp := cp.health.regionPlan(g, plan.DecisionSuperseded)
	rp.Loss.Certainty = plan.LossNone
	rp.Reason = "newer regions hold its keys"
	lostKeysToNewer := g.best != nil && !cp.keys.shareOf(g).givesKeysBack
	if cp.health.of(g).whyUnhealthy == "" || lostKeysToNewer {
		rp.Cause = plan.Cause{Kind: plan.CauseSuperseded}
	}
	if g.best == nil { // no replica is usable
		rp.Decision, rp.Reason = plan.DecisionRemoved,
			cmp.Or(cp.health.of(g).whyUnhealthy, rp.Reason)
	} else if cp.keys.shareOf(g).givesKeysBack {
		rp.Reason = "older replicas get its keys back"
	}
	if cp.keys.shareOf(g).losesRows {
		rp.Loss = plan.Loss{Certainty: plan.LossCertain,
			Notes: []string{"the region that gets its keys does not have its rows"}}
	}
	cp.noteOldReplicas(g)
	// Then plan the tombstones. Their raised conf_ver makes TiKV drop the messages of the old
	// group.
	record := *cp.Latest(g.peers)
	record.Epoch.ConfVer = cp.NewEpoch().ConfVer
	cp.blockOldGroup(g, record)
	for i, p := range g.peers {
		why := rp.Reason
		if f, ok := cp.sourceMerges[plan.RegionStore{Region: g.id, Store: p.StoreID}]; ok {
			rp.Decision, why = plan.DecisionMerged,
				fmt.Sprintf("region %d merges it in", f.RegionID)
		} else if !cp.replicas.isUsable(p) {
			why = cp.replicas.whyUnusable(p)
		}
		rp.Survivors[i].Why = why
		cp.destroyPeer(p, why, withoutPeerOn(&record, p.StoreID))
	}
	cp.changes.regions = append(cp.changes.regions, rp)
}
