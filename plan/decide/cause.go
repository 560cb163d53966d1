package decide

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// because returns why. If that is the first reason why the region is unhealthy, it notes the kind.
func (g *group) because(kind plan.CauseKind, why string) string {
	if why != "" {
		g.cause = cmp.Or(g.cause, kind)
	}
	return why
}

// causeOf returns why the plan changes a region, as a value and as a sentence.
func (pl *planner) causeOf(g *group) (plan.Cause, string) {
	switch {
	case g.whyUnhealthy != "" && g.cause == plan.CauseNoQuorum:
		return pl.countReplicas(g, g.cause), g.whyUnhealthy
	case g.whyUnhealthy != "":
		return plan.Cause{Kind: g.cause}, g.whyUnhealthy
	case pl.winners[g.id] != 0:
		return plan.Cause{Kind: plan.CauseByHand}, "--winner names the copy to keep"
	case g.commits:
		return plan.Cause{Kind: plan.CauseCommit},
			"it has the primary key of a transaction that clients could not finish"
	case pl.rewind():
		return plan.Cause{Kind: plan.CauseRewind}, "the rewind needs equal replicas"
	}
	return plan.Cause{Kind: plan.CauseNeighbour},
		"a split or a merge ties it to a region that is repaired"
}

// countReplicas returns a cause with the numbers of the replicas that cannot vote.
func (pl *planner) countReplicas(g *group, kind plan.CauseKind) plan.Cause {
	peers := pl.Latest(g.peers).Peers
	c := plan.Cause{Kind: kind, Replicas: len(peers)}
	for _, q := range peers {
		switch p := g.peerOn(q.StoreID); {
		case pl.Store(q.StoreID) == nil || pl.Abandoned(q.StoreID):
			c.Lost++
		case p != nil && pl.namedByHand(p):
			return plan.Cause{Kind: plan.CauseByHand}
		case p != nil && pl.usedElsewhere[p]:
			c.Absent++
		case p != nil && (pl.mustDelete(p) || !p.Usable && p.State != raftstate.Applying &&
			!q.IsWitness):
			c.Damaged++
		case !pl.alive(g, q):
			c.Absent++
		}
	}
	return c
}

// namedByHand tells whether --tombstone or --recreate names a replica.
func (pl *planner) namedByHand(p *plan.PeerReport) bool {
	return slices.Contains(pl.opt.Recreate, p.RegionID) ||
		slices.Contains(pl.opt.Tombstones, plan.RegionStore{Region: p.RegionID, Store: p.StoreID})
}
