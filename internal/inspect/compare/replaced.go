package compare

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file finds the replicas whose data TiKV will discard after its start. There are two kinds. A
// peer that the region has removed destroys itself. A peer gets a snapshot if the leader has
// truncated the entries that it needs.

// checkMembership compares each replica with the newest list of peers. It marks the replicas that
// TiKV replaces, and notes if the replicas form separate raft groups.
func (g *group) checkMembership() {
	newest := &slices.MaxFunc(g.replicas, func(a, b *replica) int {
		return cmp.Compare(a.Region.Epoch.ConfVer, b.Region.Epoch.ConfVer)
	}).Region
	voters := g.excludeRemoved(newest)
	for _, p := range g.replicas {
		if p.excluded {
			continue
		}
		if p.isInOtherRaftGroup(newest) {
			g.peersDiverge = true
		}
		if p.needsSnapshot(voters) {
			p.replaced = true
			// A voter is still compared: its rows may be the only ones against which the replica
			// that is ahead can be checked.
			if p.isLearnerIn(newest) {
				p.exclude("it is a learner that gets a snapshot")
			}
		}
	}
}

// excludeRemoved excludes the replicas that the region has removed, and returns the voters that are
// still compared.
func (g *group) excludeRemoved(newest *raftstate.Region) (voters []*replica) {
	for _, p := range g.replicas {
		switch {
		case p.excluded:
		case p.isRemovedFrom(newest):
			p.exclude("the region has removed it, so TiKV deletes it")
			p.replaced = true
		case !p.isLearnerIn(newest):
			voters = append(voters, p)
		}
	}
	return voters
}

// isRemovedFrom tells whether a descriptor is newer than the replica's own, and lacks its peer.
func (p *replica) isRemovedFrom(newest *raftstate.Region) bool {
	own, _ := p.Region.PeerOn(p.store.StoreID)
	listed, ok := newest.PeerOn(p.store.StoreID)
	hasPeer := ok && listed.ID == own.ID
	upToDate := p.Region.Epoch.ConfVer == newest.Epoch.ConfVer
	lostIdentity := p.store.StoreID == 0
	return !hasPeer && !upToDate && !lostIdentity
}

func (p *replica) isLearnerIn(region *raftstate.Region) bool {
	peer, _ := region.PeerOn(p.store.StoreID)
	return peer.Role == raftstate.Learner
}

// isInOtherRaftGroup tells whether the replica has another number of peers at the same epoch.
// remove-fail-stores of tikv-ctl removes peers and keeps the epoch, which can leave two raft
// groups.
func (p *replica) isInOtherRaftGroup(newest *raftstate.Region) bool {
	return len(p.Region.Peers) != len(newest.Peers) &&
		report.ConflictOf(&p.Region, newest) == report.PeersConflict
}

// needsSnapshot tells whether all voters that are ahead of p have truncated the next entry that p
// needs. Any of them may become the leader.
func (p *replica) needsSnapshot(voters []*replica) bool {
	lastEntry := max(p.Index, p.Last)
	isAhead := func(v *replica) bool { return v.Index > lastEntry }
	canSendNext := func(v *replica) bool { return isAhead(v) && v.Truncated <= lastEntry }
	return slices.ContainsFunc(voters, isAhead) && !slices.ContainsFunc(voters, canSendNext)
}
