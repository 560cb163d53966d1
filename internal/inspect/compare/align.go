package compare

import (
	"cmp"
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
)

// Stores stop at different applied indexes, and replicas can be equal only at the same one. So
// before a comparison, the replicas that lag apply their missing log entries in memory. A group has
// the replicas of one region. A replica that does not reach the index of its group is called apart,
// and whyApart has the reason. An excluded replica, such as a witness, takes no part.

// align applies log entries, in memory, until all replicas of each region are at its goal, or as
// near to it as they get. It returns true if splits or merges have changed which replicas the
// stores have. Then the groups are out of date.
func align(ctx context.Context, c *cluster.Cluster, all []*group, to goal) (bool, error) {
	// The three lists are parallel: each lagging replica has one element in each.
	var lags []*cluster.Lag
	var lagging []*replica
	var owners []*group
	for _, g := range all {
		ahead, index := to(g)
		_, committed := highestApplied(g)
		for _, p := range g.replicas {
			if !p.excluded && p.Index < index {
				lagging, owners = append(lagging, p), append(owners, g)
				lags = append(lags,
					&cluster.Lag{On: p.store, Replica: p.Replica, Ahead: ahead.store,
						Index: index, Uncommitted: index > committed})
			}
		}
	}
	if err := c.CatchUp(ctx, lags); err != nil {
		return false, err
	}
	for _, g := range all {
		_, g.index = highestApplied(g)
	}
	changed := false
	for i, lag := range lags {
		owners[i].noteCatchUp(lagging[i], lag)
		changed = changed || lag.Merged || len(lag.Born) > 0
		// Give the store the replicas that splits have created.
		lag.On.Replicas = append(lag.On.Replicas, lag.Born...)
	}
	return changed, nil
}

// noteCatchUp copies the results that CatchUp has put into lag to the replica and its group.
func (g *group) noteCatchUp(p *replica, lag *cluster.Lag) {
	g.commitsDiverge = g.commitsDiverge || lag.Conflict
	p.whyApart = ""
	if p.Index < g.index {
		p.whyApart = lag.Short // why the replica has not reached the goal
	}
	p.ingest, p.outsideRange = cmp.Or(p.ingest, lag.Ingest), lag.OutsideRange
	// A fork is an entry that p has yet to receive, and in which two logs differ. Note it only on
	// the way to a committed entry. The planner compares later entries.
	if !lag.Uncommitted {
		p.fork = cmp.Or(p.fork, lag.Fork)
	}
}

// goal chooses the log index that all replicas of a region have to reach. ahead is the replica
// whose log leads there.
type goal func(*group) (ahead *replica, index uint64)

// highestApplied is the goal of the highest applied index.
func highestApplied(g *group) (ahead *replica, index uint64) {
	for _, p := range g.replicas {
		if !p.excluded && (ahead == nil || p.Index > index) {
			ahead, index = p, p.Index
		}
	}
	return ahead, index
}

// logEnd is the goal of the last entry of the log that would win an election.
func logEnd(g *group) (ahead *replica, index uint64) {
	for _, p := range g.replicas {
		if p.excluded {
			continue
		}
		if ahead == nil ||
			cmp.Or(cmp.Compare(p.LastTerm, ahead.LastTerm), cmp.Compare(p.Last, index)) > 0 {
			ahead, index = p, p.Last
		}
	}
	return ahead, index
}

// markLagging sets the index of a region, and marks the replicas below it as apart. It takes the
// place of align if the rows are not read.
func (g *group) markLagging() {
	_, g.index = highestApplied(g)
	for _, p := range g.replicas {
		if !p.excluded && p.Index < g.index {
			p.whyApart = "it lags, and the rows are not read"
		}
	}
}

// addParents finds the replicas that lag behind a split, and cannot catch up. Each of them also has
// rows of the regions that the split has created on other stores, and is compared with those.
// See Options.OnlyPeers.
func addParents(all []*group, onlyPeers bool) {
	for _, g := range all {
		ahead, _ := highestApplied(g)
		for _, p := range g.replicas {
			if p.excluded || p.whyApart == "" ||
				p.Region.Epoch.Version >= ahead.Region.Epoch.Version {
				continue
			}
			for _, child := range all {
				if child.isSplitFrom(p) && (!onlyPeers || child.hasPeerOn(p.store.StoreID)) {
					child.parents = append(child.parents, p)
				}
			}
		}
	}
}

// hasPeerOn tells whether the replica that is furthest ahead lists a peer on a store.
func (g *group) hasPeerOn(store uint64) bool {
	ahead, _ := highestApplied(g)
	_, listed := ahead.Region.PeerOn(store)
	return listed
}

// isSplitFrom tells whether the replica p still has rows of the region g, because p has yet to
// apply the split that has created g. Then g overlaps p, and has a higher epoch version. Each store
// counts only once, so the result is false if g already has a replica or a parent on p's store.
func (g *group) isSplitFrom(p *replica) bool {
	ahead, _ := highestApplied(g)
	onStore := func(o *replica) bool { return o.store == p.store }
	return ahead != nil && ahead.Region.Epoch.Version > p.Region.Epoch.Version &&
		p.overlaps(ahead.Span()) && !slices.ContainsFunc(g.replicas, onStore) &&
		!slices.ContainsFunc(g.parents, onStore)
}
