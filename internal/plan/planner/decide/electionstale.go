package decide

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/clusterinfo"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Raft never elects a leader that lacks a committed entry. That promise fails if disks have lost
// synced writes, or if the stores are copies from different times. Such a stale leader would
// overwrite the last good replica. This file predicts whether one can be elected without a repair.
//
// The acked entry of a region is the last one that a client
// may have been told about. A member is an entry in a peer list, and may have no replica.

// whyStaleLeader returns a reason if a majority can elect a leader that lacks the acked entry.
func (ch *clusterHealth) whyStaleLeader(g *RegionReplicas) string {
	if ch.hasEmptyMajority(g) {
		return fmt.Sprintf("its other replicas are empty, and store %d has applied log entry %d",
			clusterinfo.Newest(g.Peers).StoreID, g.ackedIndex)
	}
	for _, candidate := range g.Peers {
		if why := ch.whyStaleCandidateWins(g, candidate); why != "" {
			return why
		}
	}
	return ""
}

// hasEmptyMajority tells whether the replicas that TiKV would create empty are a majority.
func (ch *clusterHealth) hasEmptyMajority(g *RegionReplicas) bool {
	descriptor := ch.Latest(g.Peers)
	return replicastate.Quorum(descriptor, func(member raftstate.Peer) bool {
		return g.PeerOn(member.StoreID) == nil && ch.startsEmpty(g, member, descriptor.Epoch)
	})
}

// whyStaleCandidateWins returns a reason if the candidate lacks the acked entry, and can still win.
func (ch *clusterHealth) whyStaleCandidateWins(g *RegionReplicas,
	candidate *report.PeerReport) string {
	// A candidate counts votes by its own peer list, as it is after its committed entries.
	descriptor := ch.replicas.committedDescriptor(candidate)
	own, _ := descriptor.PeerOn(candidate.StoreID)
	if own.Role == raftstate.Learner || !ch.isStaleVoter(g, own, candidate.Region.Epoch) {
		return ""
	}
	grantsVote := func(member raftstate.Peer) bool { return ch.mayVoteFor(g, member, candidate) }
	if !replicastate.Quorum(descriptor, grantsVote) {
		return ""
	}
	electors := storesWhere(descriptor.Peers, grantsVote)
	slices.Sort(electors)
	return fmt.Sprintf("%s can elect a leader without log entry %d, which another store has",
		humanize.Stores(electors), g.ackedIndex)
}

// isStaleVoter tells whether a member may vote, and lacks the acked entry.
func (ch *clusterHealth) isStaleVoter(g *RegionReplicas, member raftstate.Peer,
	epoch raftstate.Epoch) bool {
	p := g.PeerOn(member.StoreID)
	if p == nil {
		return ch.startsEmpty(g, member, epoch)
	}
	return ch.replicaMayVote(g, member) && lacksAckedEntry(g, p)
}

func lacksAckedEntry(g *RegionReplicas, p *report.PeerReport) bool {
	term, known := p.TermAt(g.ackedIndex)
	hasOtherEntry := known && g.ackedTerm != 0 && term != g.ackedTerm
	return p.Last < g.ackedIndex || hasOtherEntry
}

func (ch *clusterHealth) mayVoteFor(g *RegionReplicas, member raftstate.Peer,
	candidate *report.PeerReport) bool {
	voter := g.PeerOn(member.StoreID)
	if voter == nil {
		// An empty replica votes for every candidate.
		return ch.startsEmpty(g, member, candidate.Region.Epoch)
	}
	// A voter does not listen to a candidate with an older epoch that is not in its peer list.
	return ch.replicaMayVote(g, member) && voter.ListensTo(candidate) &&
		compareLogs(voter, candidate) <= 0
}

// startsEmpty tells whether TiKV can create the missing replica of a member without the acked
// entry. An unapplied split does that, or a message from a replica with the sender's epoch.
func (ch *clusterHealth) startsEmpty(g *RegionReplicas, member raftstate.Peer,
	sender raftstate.Epoch) bool {
	return ch.replicas.canBeCreated(g.id, member, sender) && g.ackedIndex > raftstate.InitLogIndex
}

// replicaMayVote tells whether the existing replica of a member may vote at all.
func (ch *clusterHealth) replicaMayVote(g *RegionReplicas, member raftstate.Peer) bool {
	if ch.countsForQuorum(g, member) {
		return true
	}
	// The plan does not count on a replica without a raft state and an apply state. But that
	// replica starts like a new one, and votes for any candidate.
	p := g.PeerOn(member.StoreID)
	return p.NoRaft && p.NoApply && !ch.mustDelete(p)
}

// compareLogs orders two logs as raft does in an election. Entries that a replica has applied, and
// that its log lacks, do not count there.
func compareLogs(a, b *report.PeerReport) int {
	return cmp.Or(cmp.Compare(a.LastTerm, b.LastTerm), cmp.Compare(a.Last, b.Last))
}
