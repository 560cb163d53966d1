package compare

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/cluster"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// replica is one replica of a region.
type replica struct {
	*cluster.Replica
	on *cluster.Member
	// apart says why the replica is not at the index of the others; "" if it is.
	apart string
	// empty: the replica has no complete data to compare.
	empty bool
}

// at returns the applied index; 0 for an empty replica.
func (p *replica) at() uint64 {
	if p.empty {
		return 0
	}
	return p.Index
}

// group has all replicas of one region, by store id.
type group struct {
	id       uint64
	index    uint64 // the highest applied index; align sets it
	replicas []*replica
}

// groups returns the regions of which at least two stores have a replica, by id, and the number of
// regions that only one store has.
func groups(c *cluster.Cluster, wanted func(uint64) bool) (out []*group, single int) {
	all := map[uint64][]*replica{}
	for _, m := range c.Members {
		for i := range m.Replicas {
			if r := &m.Replicas[i]; wanted(r.Region.ID) {
				all[r.Region.ID] = append(all[r.Region.ID], newReplica(m, r))
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(all)) {
		if len(all[id]) == 1 {
			single++
		} else {
			out = append(out, &group{id: id, replicas: all[id]})
		}
	}
	return out, single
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

// align applies committed log entries, in memory, until all replicas of a region are at the index
// of the one that is ahead.
func align(ctx context.Context, c *cluster.Cluster, all []*group) error {
	var lags []*cluster.Lag
	var lagging []*replica
	for _, g := range all {
		ahead := slices.MaxFunc(g.replicas,
			func(a, b *replica) int { return cmp.Compare(a.at(), b.at()) })
		g.index = ahead.at()
		for _, p := range g.replicas {
			if !p.empty && p.Index < g.index {
				lagging = append(lagging, p)
				lags = append(lags, &cluster.Lag{On: p.on, Replica: p.Replica, Ahead: ahead.on,
					Index: g.index})
			}
		}
	}
	err := c.CatchUp(ctx, lags)
	for i, p := range lagging {
		p.apart = lags[i].Short
	}
	return err
}
