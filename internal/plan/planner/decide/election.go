package decide

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file predicts whether a region can elect a leader if TiKV starts without a repair.
// electionstale.go predicts whether that leader may lack entries.
//
// A member is only an entry in a peer list, so its store may have no replica.
// A replica applies its committed entries after the start, and these
// may change its peer list. So a candidate counts its votes by committedDescriptor.

// whyNoLeader returns a reason if no replica with data can win an election.
func (ch *clusterHealth) whyNoLeader(g *RegionReplicas) string {
	if len(ch.pendingReplicas[g.id]) > 0 {
		return "" // unapplied splits will create more replicas
	}
	for _, p := range g.Peers {
		if ch.isCandidateWithData(p) && ch.canWinElection(g, p) {
			return ""
		}
	}
	return "no replica with data can be elected: others have longer logs"
}

func (ch *clusterHealth) isCandidateWithData(p *report.PeerReport) bool {
	own, _ := p.Region.PeerOn(p.StoreID)
	return own.Role != raftstate.Learner && ch.replicas.IsUsable(p) &&
		ch.takesPartInElections(p) && !ch.replicas.knowsRemoval(p)
}

// canWinElection tells whether a majority of the candidate's own peer list would vote for it.
func (ch *clusterHealth) canWinElection(g *RegionReplicas, candidate *report.PeerReport) bool {
	grantsVote := func(member raftstate.Peer) bool {
		if !ch.countsForQuorum(g, member) {
			return false
		}
		voter := g.PeerOn(member.StoreID)
		if voter == nil {
			return true // TiKV creates an empty replica, which votes for every candidate
		}
		// A voter does not listen to a candidate that it has removed, or removes when it starts.
		return voter.ListensTo(candidate) && !ch.replicas.willRemove(voter, candidate) &&
			compareEnd(voter, candidate) <= 0
	}
	return replicastate.Quorum(ch.replicas.committedDescriptor(candidate), grantsVote)
}

// countsForQuorum tells whether the plan may count on the vote of a member.
func (ch *clusterHealth) countsForQuorum(g *RegionReplicas, member raftstate.Peer) bool {
	p := g.PeerOn(member.StoreID)
	if p == nil {
		return ch.countsOnceCreated(g, member)
	}
	own, _ := p.Region.PeerOn(p.StoreID)
	return own.ID == member.ID && ch.takesPartInElections(p) && !ch.replicas.knowsRemoval(p)
}

// countsOnceCreated is countsForQuorum for a member without a replica. TiKV can create one in two
// ways. An unapplied split creates a replica with data. A raft message creates an empty replica.
func (ch *clusterHealth) countsOnceCreated(g *RegionReplicas, member raftstate.Peer) bool {
	// If the plan deletes a replica of the region, an empty one does not count. Too few replicas
	// with data would be left.
	if slices.ContainsFunc(g.Peers, ch.mustDelete) {
		return ch.pendingReplicas[g.id][member.StoreID] // only a split counts
	}
	return ch.willExist(ch.Latest(g.Peers))(member)
}

// takesPartInElections tells whether the replica p votes after TiKV has started.
func (ch *clusterHealth) takesPartInElections(p *report.PeerReport) bool {
	own, listed := p.Region.PeerOn(p.StoreID)
	if !listed || ch.mustDelete(p) {
		return false
	}
	// A replica on an abandoned store counts only if its region has none on other stores.
	if ch.Abandoned(p.StoreID) && !ch.isAmongCurrent(p) {
		return false
	}
	if p.State == raftstate.Applying {
		return p.HasSnapshot()
	}
	votesWithoutData := own.IsWitness || p.State == raftstate.Unavailable
	return p.Usable || votesWithoutData
}

// isAmongCurrent tells whether p is a current replica of its region. These are the replicas on
// stores that are not abandoned. If there are none, all replicas are current.
func (ch *clusterHealth) isAmongCurrent(p *report.PeerReport) bool {
	return slices.Contains(ch.Current(ch.replicas.survivorsOf(p.RegionID).Peers), p)
}

// knowsRemoval tells whether the committed log entries of a peer remove the peer itself.
func (rs *replicaSet) knowsRemoval(p *report.PeerReport) bool {
	afterCommit := rs.committedDescriptor(p)
	_, listed := afterCommit.PeerOn(p.StoreID)
	return !listed
}

// willRemove tells whether the committed log entries of p take another replica out of its peer
// list.
func (rs *replicaSet) willRemove(p, other *report.PeerReport) bool {
	_, isListed := p.Region.PeerOn(other.StoreID)
	_, staysListed := rs.committedDescriptor(p).PeerOn(other.StoreID)
	return isListed && !staysListed
}

// canBeCreated tells whether a raft message with the sender's epoch would create the replica of a
// member, on a store that has none. A tombstone prevents this if its epoch is newer, if its region
// was merged away, or if it is the tombstone of this member or of a newer one.
func (rs *replicaSet) canBeCreated(region uint64, member raftstate.Peer,
	sender raftstate.Epoch) bool {
	if rs.Store(member.StoreID) == nil || rs.survivorsOf(region).PeerOn(member.StoreID) != nil {
		return false
	}
	prevents := func(t report.Tombstone) bool {
		newerEpoch := t.Epoch.ConfVer > sender.ConfVer || t.Epoch.Version > sender.Version
		// Own is the id of the peer that has left the tombstone.
		return t.StoreID == member.StoreID && (newerEpoch || t.Merged || t.Own >= member.ID)
	}
	return !slices.ContainsFunc(rs.tombstonesOf(region), prevents)
}

// whyObsoleteCanElect is for an obsolete region: newer regions have all its keys. It returns a
// reason if the old replicas can still elect a leader, which would serve these keys a second time.
// A replica does not count if its log leaves it as the source of a merge, or cannot be applied to
// the end.
func (rs *replicaSet) whyObsoleteCanElect(g *RegionReplicas) string {
	candidates := slices.DeleteFunc(slices.Clone(g.Peers), func(p *report.PeerReport) bool {
		afterLog := rs.follow(p)
		_, state := afterLog.region(p, afterLog.Index)
		return state == raftstate.Merging || afterLog.whyStopped != ""
	})
	if rs.canElect(candidates, func(raftstate.Peer) bool { return false }) {
		return "its old replicas can elect a leader"
	}
	return ""
}

// canElect tells whether one of the replicas could win a majority of its own peer list. It gets the
// votes of all these replicas, and of each further member for which alsoVotes returns true.
func (rs *replicaSet) canElect(replicas []*report.PeerReport,
	alsoVotes func(raftstate.Peer) bool) bool {
	votes := func(member raftstate.Peer) bool {
		return alsoVotes(member) || includesMember(replicas, member)
	}
	return slices.ContainsFunc(replicas, func(candidate *report.PeerReport) bool {
		return replicastate.Quorum(rs.committedDescriptor(candidate), votes)
	})
}

func includesMember(replicas []*report.PeerReport, member raftstate.Peer) bool {
	return slices.ContainsFunc(replicas, func(p *report.PeerReport) bool {
		own, listed := p.Region.PeerOn(p.StoreID)
		return listed && own.ID == member.ID
	})
}

// compareEnd orders two replicas by the last entry in their logs or in their data.
func compareEnd(a, b *report.PeerReport) int {
	ia, ta := a.LogEnd()
	ib, tb := b.LogEnd()
	if ta != tb {
		return int(int64(ta) - int64(tb))
	}
	return int(int64(ia) - int64(ib))
}
