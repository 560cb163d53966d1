package compare

import (
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file groups the replicas of all stores by region. A group is compared at one log index, the
// highest that any of its replicas has applied. A replica that does not get there is called apart.

// replica is one replica of a region. Index is its applied index, and its raft log has the entries
// after Truncated, up to Last.
//
// A replica takes part in one of three ways:
//   - It is at the index of its group, and is compared completely. whyApart is "".
//   - It lags, and just the rows that it has are compared. whyApart is set.
//   - It is excluded, and is not compared at all. whyApart and excluded are set.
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
	// checkMembership sets it.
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
	// logged has what its raft log says about the contested rows. readContested sets it.
	logged loggedRows
}

func (p *replica) id() report.RegionStore {
	return report.RegionStore{Region: p.Region.ID, Store: p.store.StoreID}
}

// exclude takes the replica out of the comparison.
func (p *replica) exclude(why string) { p.whyApart, p.excluded = why, true }

// appliedIndex returns the applied index to report. It is 0 for an excluded replica, except for one
// that TiKV replaces.
func (p *replica) appliedIndex() uint64 {
	if p.excluded && !p.replaced {
		return 0
	}
	return p.Index
}

// group has all replicas of one region, in the order of their store ids.
type group struct {
	id       uint64
	index    uint64 // the highest applied index; align sets it
	replicas []*replica
	// peersDiverge means that the lists of peers show two separate raft groups.
	peersDiverge bool
	// commitsDiverge means that a lagging replica has committed another entry than the others.
	commitsDiverge bool
	// parents are replicas of other regions that still have keys of this one, because they have not
	// applied a split. addParents sets them.
	parents []*replica
	// readsRows overrides Options.Unread. It is set for a region that the comparison itself has
	// split off, and whose id the caller therefore cannot know.
	readsRows bool
	// doubted are the versions that would be lost by following the majority of the replicas, by
	// encoded key. confirmFromLogs looks for them in the raft logs.
	doubted map[string]*doubtedVersion
	// contested has the form of the rows whose content differs, by their keys in a raft log.
	contested map[string]scan.RawMode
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
			if c.hasFalseIndex(r.Region.ID, m.StoreID) {
				p.exclude("its applied index is beyond all raft logs")
			}
			if c.options.Deleted[p.id()] {
				p.exclude("the repair deletes it")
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
		g.checkMembership()
		out = append(out, g)
	}
	return out
}

// hasFalseIndex tells whether an earlier round of compareAll has found that the applied index of a
// replica is false. Region.Unfounded is the id of that replica's store.
func (c *comparison) hasFalseIndex(region, store uint64) bool {
	earlier, found := c.unfoundedResults[region]
	return found && earlier.Unfounded == store
}

func newReplica(m *cluster.Member, r *cluster.Replica) *replica {
	p := &replica{Replica: r, store: m}
	switch {
	case r.State != raftstate.Normal && r.State != raftstate.Merging:
		p.exclude("the replica is " + r.State.String())
	case r.NoApplyState:
		p.exclude("its apply state cannot be read")
	case r.Witness:
		p.exclude("it is a witness, which has no data")
	}
	return p
}
