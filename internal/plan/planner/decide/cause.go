package decide

import (
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file explains to the operator why the plan changes a region.

// causeOf returns why the plan changes a region, as a value and as a sentence. A fault of the
// region itself comes first (whyUnhealthy). A healthy region changes for --winner, to commit locks,
// for a rewind, or together with a neighbour.
func (ch *clusterHealth) causeOf(g *RegionReplicas) (plan.Cause, string) {
	switch {
	case ch.of(g).whyUnhealthy != "" && ch.of(g).cause == plan.CauseNoQuorum:
		return ch.causeWithCounts(g, ch.of(g).cause), ch.of(g).whyUnhealthy
	case ch.of(g).whyUnhealthy != "":
		return plan.Cause{Kind: ch.of(g).cause}, ch.of(g).whyUnhealthy
	case ch.replicas.winners[g.id] != 0:
		return plan.Cause{Kind: plan.CauseByHand}, "--winner names the copy to keep"
	case ch.of(g).commitsLocks:
		return plan.Cause{Kind: plan.CauseCommit},
			"it has the primary key of a transaction that clients could not finish"
	case ch.Rewinds():
		return plan.Cause{Kind: plan.CauseRewind}, "the rewind needs equal replicas"
	}
	return plan.Cause{Kind: plan.CauseNeighbour},
		"a split or a merge ties it to a region that is repaired"
}

// causeWithCounts returns a cause of the given kind, for a message such as "2 of 3 replicas are
// lost". It puts each peer that cannot vote into one of three counts:
//   - Lost: its store has no report, or was given up earlier.
//   - Damaged: the plan must delete its replica, or its data are unusable. Unusable data do not
//     count for a witness, or during a snapshot: they are normal there.
//   - Absent: any other reason. For example, the store has no replica of the region.
//
// If --tombstone or --recreate names a replica, the result is CauseByHand without counts.
func (ch *clusterHealth) causeWithCounts(g *RegionReplicas, kind plan.CauseKind) plan.Cause {
	peers := ch.Latest(g.Peers).Peers
	c := plan.Cause{Kind: kind, Replicas: len(peers)}
	for _, q := range peers {
		p := g.PeerOn(q.StoreID)
		unusable := p != nil && !p.Usable && p.State != raftstate.Applying && !q.IsWitness
		switch {
		case ch.Store(q.StoreID) == nil || ch.Abandoned(q.StoreID):
			c.Lost++
		case p != nil && ch.isNamedByHand(p):
			return plan.Cause{Kind: plan.CauseByHand}
		case p != nil && ch.feedsNewRegion[p]:
			// A new region takes its data. mustDelete is true for it, too, but it is not damaged.
			c.Absent++
		case p != nil && ch.mustDelete(p), unusable:
			c.Damaged++
		case !ch.countsForQuorum(g, q):
			c.Absent++
		}
	}
	return c
}

// regionPlan returns the plan for an existing region, with its survivors and without the result.
// It sets LostQuorum for each unhealthy region, also if the cause is another one.
func (ch *clusterHealth) regionPlan(g *RegionReplicas, d plan.Decision) plan.RegionPlan {
	old := *ch.Latest(g.Peers)
	rp := plan.RegionPlan{ID: g.id, Range: ch.rangeOf(old), Decision: d,
		LostQuorum: ch.of(g).whyUnhealthy != "", Old: old}
	rp.Cause, rp.Reason = ch.causeOf(g)
	for _, p := range g.Peers {
		own, _ := p.Region.PeerOn(p.StoreID)
		rp.Survivors = append(rp.Survivors, plan.Survivor{StoreID: p.StoreID, PeerID: own.ID,
			Role:  own.Role.String(),
			State: p.State.String(), ConfVer: p.Region.Epoch.ConfVer,
			Version:     p.Region.Epoch.Version,
			RaftNumbers: p.RaftNumbers})
	}
	return rp
}
