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

// replica is one replica of a region.
type replica struct {
	*cluster.Replica
	on *cluster.Member
	// apart says why the replica is not at the index of the others; "" if it is.
	apart string
	// empty: the replica has no data to compare, or TiKV gives them up when it starts.
	empty bool
	// replaced: TiKV deletes the replica when it starts, or sends it a snapshot.
	replaced bool
	ingest   *problem.IngestFile // see cluster.Lag
	fork     *cluster.Fork       // among the committed entries that it has yet to receive
	// outsideRange: its next log entry writes outside its range.
	outsideRange bool
	sum          scan.Sum
}

// at returns the applied index; 0 for a replica without data.
func (p *replica) at() uint64 {
	if p.empty && !p.replaced {
		return 0
	}
	return p.Index
}

// group has all replicas of one region, by store id.
type group struct {
	id       uint64
	index    uint64 // the highest applied index; align sets it
	replicas []*replica
	// rivals: the replicas have records of two raft groups. conflict: one that lags has committed
	// another log entry than the others. See Region.Rivals.
	rivals, conflict bool
	// parents are replicas of other regions that still have keys of this one. See addParents.
	parents []*replica
	// doubted are the versions that the votes would give up, by encoded key. See logged.go.
	doubted map[string]*doubted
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
			if first, found := c.unfounded[r.Region.ID]; found && first.Unfounded == m.StoreID {
				p.apart, p.empty = "its applied index is beyond all raft logs", true
			}
			if c.o.Deleted[plan.RegionStore{Region: r.Region.ID, Store: m.StoreID}] {
				p.apart, p.empty = "the repair deletes it", true
			}
			all[r.Region.ID] = append(all[r.Region.ID], p)
			if r.Region.ID != 0 && wanted(r) {
				chosen[r.Region.ID] = true
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(chosen)) {
		g := &group{id: id, replicas: all[id]}
		g.start()
		out = append(out, g)
	}
	return out
}

func newReplica(m *cluster.Member, r *cluster.Replica) *replica {
	p := &replica{Replica: r, on: m}
	switch {
	case r.State != raftstate.Normal && r.State != raftstate.Merging:
		p.apart = "the replica is " + r.State.String()
	case r.NoApplyState:
		p.apart = "its apply state cannot be read"
	case r.Witness:
		p.apart = "it is a witness, which has no data"
	}
	p.empty = p.apart != ""
	return p
}

// start finds the replicas that do not outlast the start of TiKV. The leader tells a peer that the
// region has removed to destroy itself. It sends a snapshot to one whose log ends before its own.
func (g *group) start() {
	now := &slices.MaxFunc(g.replicas, func(a, b *replica) int {
		return cmp.Compare(a.Region.Epoch.ConfVer, b.Region.Epoch.ConfVer)
	}).Region
	role := func(p *replica) (_ raftstate.PeerRole, listed bool) {
		own, _ := p.Region.PeerOn(p.on.StoreID)
		q, ok := now.PeerOn(p.on.StoreID)
		return q.Role, ok && q.ID == own.ID || p.Region.Epoch.ConfVer == now.Epoch.ConfVer ||
			p.on.StoreID == 0 // it has lost its identity
	}
	var voters []*replica
	for _, p := range g.replicas {
		switch r, listed := role(p); {
		case p.empty:
		case !listed:
			p.apart = "the region has removed it, so TiKV deletes it"
			p.empty, p.replaced = true, true
		case r != raftstate.Learner:
			voters = append(voters, p)
		}
	}
	for _, p := range g.replicas {
		if p.empty {
			continue
		}
		// remove-fail-stores of tikv-ctl removes peers, and keeps the epoch.
		g.rivals = g.rivals || len(p.Region.Peers) != len(now.Peers) &&
			plan.ConflictOf(&p.Region, now) == plan.PeersConflict
		ahead := slices.DeleteFunc(slices.Clone(voters), func(v *replica) bool {
			return v.Index <= max(p.Index, p.Last)
		})
		if len(ahead) > 0 && !slices.ContainsFunc(ahead,
			func(v *replica) bool { return v.Truncated <= max(p.Index, p.Last) }) {
			p.replaced = true
			// Until then a voter counts, as the only other evidence of its rows.
			if r, _ := role(p); r == raftstate.Learner {
				p.apart, p.empty = "it is a learner that gets a snapshot", true
			}
		}
	}
}

// goal returns the replica that another one of its region has to reach, and the index.
type goal func(*group) (ahead *replica, index uint64)

// applied is the goal of the highest applied index.
func applied(g *group) (ahead *replica, index uint64) {
	for _, p := range g.replicas {
		if !p.empty && (ahead == nil || p.Index > index) {
			ahead, index = p, p.Index
		}
	}
	return ahead, index
}

// logEnd is the goal of the last entry of the log that would win an election.
func logEnd(g *group) (ahead *replica, index uint64) {
	for _, p := range g.replicas {
		if !p.empty && (ahead == nil ||
			cmp.Or(cmp.Compare(p.LastTerm, ahead.LastTerm), cmp.Compare(p.Last, index)) > 0) {
			ahead, index = p, p.Last
		}
	}
	return ahead, index
}

// align applies log entries, in memory, until all replicas of each region are at its goal, or as
// near to it as they get. It returns true if splits or merges have changed which replicas the
// stores have. Then the groups are out of date.
func align(ctx context.Context, c *cluster.Cluster, all []*group, to goal) (bool, error) {
	var lags []*cluster.Lag
	var lagging []*replica
	var owners []*group
	for _, g := range all {
		ahead, index := to(g)
		_, committed := applied(g)
		for _, p := range g.replicas {
			if !p.empty && p.Index < index {
				lagging, owners = append(lagging, p), append(owners, g)
				lags = append(lags, &cluster.Lag{On: p.on, Replica: p.Replica, Ahead: ahead.on,
					Index: index, Uncommitted: index > committed})
			}
		}
	}
	if err := c.CatchUp(ctx, lags); err != nil {
		return false, err
	}
	for _, g := range all {
		_, g.index = applied(g)
	}
	changed := false
	for i, p := range lagging {
		g := owners[i]
		changed = changed || lags[i].Merged || len(lags[i].Born) > 0
		p.apart, g.conflict = "", g.conflict || lags[i].Conflict
		if p.Index < g.index {
			p.apart = lags[i].Short
		}
		p.ingest, p.outsideRange = cmp.Or(p.ingest, lags[i].Ingest), lags[i].OutsideRange
		if !lags[i].Uncommitted { // the planner compares the others
			p.fork = cmp.Or(p.fork, lags[i].Fork)
		}
	}
	for _, l := range lags {
		l.On.Replicas = append(l.On.Replicas, l.Born...)
	}
	return changed, nil
}

// level sets the index of a region whose rows are not read, so that no replica needs to catch up.
func (g *group) level() {
	_, g.index = applied(g)
	for _, p := range g.replicas {
		if !p.empty && p.Index < g.index {
			p.apart = "it lags, and the rows are not read"
		}
	}
}

// addParents finds the replicas that lag behind a split, and cannot catch up. Each of them also has
// rows of the regions that the split has created on other stores, and is compared with those.
func addParents(all []*group) {
	for _, g := range all {
		ahead, _ := applied(g)
		for _, p := range g.replicas {
			if p.empty || p.apart == "" || p.Region.Epoch.Version >= ahead.Region.Epoch.Version {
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

// isSplitFrom tells whether a region is newer than a replica and has keys of it, and whether the
// store of that replica has nothing else of the region.
func (g *group) isSplitFrom(p *replica) bool {
	ahead, _ := applied(g)
	onStore := func(o *replica) bool { return o.on == p.on }
	return ahead != nil && ahead.Region.Epoch.Version > p.Region.Epoch.Version &&
		p.has(ahead.Span()) && !slices.ContainsFunc(g.replicas, onStore) &&
		!slices.ContainsFunc(g.parents, onStore)
}
