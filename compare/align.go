package compare

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/cluster"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Stores stop at different applied indexes, and replicas can be equal only at the same one. So
// before a comparison, this file groups the replicas by region, and lets those that lag apply their
// missing log entries in memory. A replica that does not get there is called apart.

// replica is one replica of a region. Index is its applied index, and its raft log has the entries
// after Truncated, up to Last.
//
// A replica takes part in one of three ways. If whyApart is "", it is compared completely. If only
// whyApart is set, it lags, and just the rows that it has are compared. If excluded is set, too, it
// is not compared at all.
type replica struct {
	*cluster.Replica
	store *cluster.Member
	// whyApart says why the replica is not compared at the log index of the others; "" if it is. It
	// is set when the group is made, or when the replica fails to catch up.
	whyApart string
	// excluded means that the replica has no data to compare, or that they will be deleted. It is
	// set when the group is made.
	excluded bool
	// replaced means that TiKV deletes the replica when it starts, or sends it a snapshot.
	// markReplaced sets it.
	replaced bool
	// align sets the next three fields for a replica that lags. ingest is a missing log entry that
	// ingests a file which the store lacks.
	ingest *problem.IngestFile
	// fork is a committed entry that the replica has yet to receive, and in which two logs differ.
	fork *cluster.Fork
	// outsideRange: its next log entry writes outside its range.
	outsideRange bool
	// sum has the checksums of the rows. fetchSums sets it for replicas at the index of the group.
	sum scan.Sum
}

// appliedIndex returns the applied index; 0 for a replica without data.
func (p *replica) appliedIndex() uint64 {
	if p.excluded && !p.replaced {
		return 0
	}
	return p.Index
}

// group has all replicas of one region, by store id.
type group struct {
	id       uint64
	index    uint64 // the highest applied index; align sets it
	replicas []*replica
	// peersDiverge is set by markReplaced if the lists of peers show two separate raft groups.
	// conflict is set by align if a lagging replica has committed another entry than the others.
	peersDiverge, commitsDiverge bool
	// parents are replicas of other regions that still have keys of this one, because they have not
	// applied a split. addParents sets them.
	parents []*replica
	// doubted are the versions that the votes would give up, by encoded key. noteDoubted adds them,
	// and confirmFromLogs looks for them in the raft logs.
	doubted map[string]*doubtedVersion
}

// isSingle tells whether only one store has the rows of a region.
func (g *group) isSingle() bool { return len(g.replicas)+len(g.parents) == 1 }

// groups returns the regions with a wanted replica, by id.
func (c *comparison) groups(wanted func(*cluster.Replica) bool) (out []*group) {
	all, chosen := map[uint64][]*replica{}, map[uint64]bool{}
	for _, m := range c.cluster.Members {
		for i := range m.Replicas {
			r := &m.Replicas[i]
			if r.State == raftstate.Tombstone { // a merge has taken it in
				continue
			}
			p := newReplica(m, r)
			// An earlier round of compareAll may have found that the applied index is false.
			if first, found := c.unfoundedResults[r.Region.ID]; found &&
				first.Unfounded == m.StoreID {
				p.whyApart, p.excluded = "its applied index is beyond all raft logs", true
			}
			if c.options.Deleted[plan.RegionStore{Region: r.Region.ID, Store: m.StoreID}] {
				p.whyApart, p.excluded = "the repair deletes it", true
			}
			all[r.Region.ID] = append(all[r.Region.ID], p)
			// The id 0 stands for rows whose region record is lost.
			if r.Region.ID != 0 && wanted(r) {
				chosen[r.Region.ID] = true
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(chosen)) {
		g := &group{id: id, replicas: all[id]}
		g.markReplaced()
		out = append(out, g)
	}
	return out
}

func newReplica(m *cluster.Member, r *cluster.Replica) *replica {
	p := &replica{Replica: r, store: m}
	switch {
	case r.State != raftstate.Normal && r.State != raftstate.Merging:
		p.whyApart = "the replica is " + r.State.String()
	case r.NoApplyState:
		p.whyApart = "its apply state cannot be read"
	case r.Witness:
		p.whyApart = "it is a witness, which has no data"
	}
	p.excluded = p.whyApart != ""
	return p
}

// markReplaced finds the replicas whose data TiKV will discard after its start. There are two
// kinds. A peer that the region has removed destroys itself. A peer gets a snapshot if the leader
// has truncated the entries that it needs.
//
// It also sets g.rivals if the lists of peers show that the replicas form separate raft groups.
func (g *group) markReplaced() {
	newest := &slices.MaxFunc(g.replicas, func(a, b *replica) int {
		return cmp.Compare(a.Region.Epoch.ConfVer, b.Region.Epoch.ConfVer)
	}).Region
	// role returns the role of a replica in the newest descriptor. The replica counts as listed
	// unless that descriptor is newer than its own, and lacks its peer.
	role := func(p *replica) (_ raftstate.PeerRole, listed bool) {
		own, _ := p.Region.PeerOn(p.store.StoreID)
		q, ok := newest.PeerOn(p.store.StoreID)
		hasPeer := ok && q.ID == own.ID
		upToDate := p.Region.Epoch.ConfVer == newest.Epoch.ConfVer
		lostIdentity := p.store.StoreID == 0
		return q.Role, hasPeer || upToDate || lostIdentity
	}
	var voters []*replica
	for _, p := range g.replicas {
		switch r, listed := role(p); {
		case p.excluded:
		case !listed:
			p.whyApart = "the region has removed it, so TiKV deletes it"
			p.excluded, p.replaced = true, true
		case r != raftstate.Learner:
			voters = append(voters, p)
		}
	}
	for _, p := range g.replicas {
		if p.excluded {
			continue
		}
		// Two lists of peers with the same epoch should be equal. But remove-fail-stores of
		// tikv-ctl removes peers and keeps the epoch, which can leave two separate raft groups.
		if len(p.Region.Peers) != len(newest.Peers) &&
			plan.ConflictOf(&p.Region, newest) == plan.PeersConflict {
			g.peersDiverge = true
		}
		// Any voter that is ahead of p may become the leader. If all of them have truncated the
		// next entry that p needs, p gets a snapshot.
		lastEntry := max(p.Index, p.Last)
		ahead := slices.DeleteFunc(slices.Clone(voters), func(v *replica) bool {
			return v.Index <= lastEntry
		})
		hasNextEntry := func(v *replica) bool { return v.Truncated <= lastEntry }
		if len(ahead) > 0 && !slices.ContainsFunc(ahead, hasNextEntry) {
			p.replaced = true
			// Such a learner is not compared. Such a voter still is: its rows may be the only ones
			// against which the replica that is ahead can be checked.
			if r, _ := role(p); r == raftstate.Learner {
				p.whyApart, p.excluded = "it is a learner that gets a snapshot", true
			}
		}
	}
}

// goal chooses the log index that all replicas of a region have to reach. ahead is the replica
// whose log leads there.
type goal func(*group) (ahead *replica, index uint64)

// highestApplied is the goal of the highest applied index.
func highestApplied(g *group) (ahead *replica, index uint64) {
	for _, p := range g.replicas {
		if p.excluded {
			continue
		}
		if ahead == nil || p.Index > index {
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
	// CatchUp has put its results into lags. Born are the replicas that splits have created, and
	// Short says why a replica has not reached the goal. Copy the results to the replicas. One that
	// is still below the index of its group is apart.
	changed := false
	for i, p := range lagging {
		g := owners[i]
		changed = changed || lags[i].Merged || len(lags[i].Born) > 0
		g.commitsDiverge = g.commitsDiverge || lags[i].Conflict
		p.whyApart = ""
		if p.Index < g.index {
			p.whyApart = lags[i].Short
		}
		p.ingest, p.outsideRange = cmp.Or(p.ingest, lags[i].Ingest), lags[i].OutsideRange
		// Note a fork only on the way to a committed entry. The planner compares later entries.
		if !lags[i].Uncommitted {
			p.fork = cmp.Or(p.fork, lags[i].Fork)
		}
	}
	for _, l := range lags {
		l.On.Replicas = append(l.On.Replicas, l.Born...)
	}
	return changed, nil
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
func addParents(all []*group) {
	for _, g := range all {
		ahead, _ := highestApplied(g)
		for _, p := range g.replicas {
			if p.excluded || p.whyApart == "" ||
				p.Region.Epoch.Version >= ahead.Region.Epoch.Version {
				continue
			}
			for _, child := range all {
				if child.isSplitFrom(p) {
					child.parents = append(child.parents, p)
				}
			}
		}
	}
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
