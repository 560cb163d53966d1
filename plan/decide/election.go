package decide

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/cluster"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file predicts the elections of a region if TiKV starts without a repair: who votes, and
// whether the leader would have all entries.
//
// Throughout, g has the surviving replicas of one region, and p and o are reports of such replicas.
// q is only an entry in a peer list, so its store may have no replica: g.peerOn is then nil.
//
// A replica applies its committed entries after the start, and these may change its peer list.
// A replica o ignores a candidate with an older epoch that is not in its peer list: o.ListensTo is
// then false.

// takesPartInElections tells whether the replica p takes part in elections after TiKV has started.
// It does not if the plan deletes it. Otherwise it needs usable data, or a complete snapshot. A
// witness and a peer in the state Unavailable vote without data.
func (dg *diagnosis) takesPartInElections(p *plan.PeerReport) bool {
	own, ok := p.Region.PeerOn(p.StoreID)
	if !ok || dg.mustDelete(p) {
		return false
	}
	// A peer on an abandoned store counts only if all replicas of its region are on such stores.
	if dg.Abandoned(p.StoreID) &&
		!slices.Contains(dg.Current(dg.replicas.group(p.RegionID).peers), p) {
		return false
	}
	if p.State == raftstate.Applying {
		return p.HasSnapshot()
	}
	return p.Usable || own.IsWitness || p.State == raftstate.Unavailable
}

// knowsRemoval tells whether the committed log entries of a peer remove the peer itself.
func (rs *replicaSet) knowsRemoval(p *plan.PeerReport) bool {
	afterCommit := rs.committedDescriptor(p)
	_, listed := afterCommit.PeerOn(p.StoreID)
	return !listed
}

// countsForQuorum tells whether the plan may count on the vote of q, a member in a peer list of g.
//
// If the store of q has a replica, that must be the same peer, must vote, and must not be about to
// remove itself. If the store has none, q counts if TiKV will create it: by an unapplied split
// (pendingReplicas), or empty, when it gets a raft message.
//
// An empty peer does not count if the plan also deletes a replica of the region. Too few replicas
// with data would be left.
func (dg *diagnosis) countsForQuorum(g *group, q raftstate.Peer) bool {
	p := g.peerOn(q.StoreID)
	if p == nil && slices.ContainsFunc(g.peers, dg.mustDelete) {
		return dg.pendingReplicas[g.id][q.StoreID]
	}
	if p == nil {
		return dg.willExist(dg.Latest(g.peers))(q)
	}
	own, _ := p.Region.PeerOn(p.StoreID)
	return own.ID == q.ID && dg.takesPartInElections(p) && !dg.replicas.knowsRemoval(p)
}

// whyStaleLeader returns a reason if a majority can elect a leader that lacks committed entries of
// another replica. This happens if disks lost synced writes, or if the stores are replicas from
// different times. Such a leader would overwrite the last good replica.
func (dg *diagnosis) whyStaleLeader(g *group) string {
	// mayVote is for a q whose store has a replica. Unlike countsForQuorum, it also counts a
	// replica without a raft state and an apply state. That replica starts like a new one, and
	// votes for any candidate.
	mayVote := func(q raftstate.Peer) bool {
		p := g.peerOn(q.StoreID)
		if dg.countsForQuorum(g, q) {
			return true
		}
		return p.NoRaft && p.NoApply && !dg.mustDelete(p)
	}
	// behind tells whether q can vote, and lacks g.ackedIndex: the last entry that a client may
	// have been told about. candidate is the epoch of the replica that asks for the vote.
	behind := func(q raftstate.Peer, candidate raftstate.Epoch) bool {
		p := g.peerOn(q.StoreID)
		if p == nil {
			// An unapplied split, or a message from another replica, can create an empty replica
			// there. An empty replica votes for every candidate.
			return dg.replicas.canBeCreated(g.id, q, candidate) &&
				g.ackedIndex > raftstate.InitLogIndex
		}
		if !mayVote(q) {
			return false
		}
		term, ok := p.TermAt(g.ackedIndex)
		hasOtherEntry := ok && g.ackedTerm != 0 && term != g.ackedTerm
		return p.Last < g.ackedIndex || hasOtherEntry
	}
	// The first case: empty replicas alone are a majority.
	latest := dg.Latest(g.peers)
	isEmpty := func(q raftstate.Peer) bool {
		return g.peerOn(q.StoreID) == nil && behind(q, latest.Epoch)
	}
	if plan.Quorum(latest, isEmpty) {
		return fmt.Sprintf("its other replicas are empty, and store %d has applied log entry %d",
			cluster.Newest(g.peers).StoreID, g.ackedIndex)
	}
	// The second case: a replica p that is behind wins an election. Each replica counts votes by
	// its own peer list. Replicas with longer logs do not vote for it.
	for _, p := range g.peers {
		afterCommit := dg.replicas.committedDescriptor(p)
		own, _ := afterCommit.PeerOn(p.StoreID)
		if own.Role == raftstate.Learner || !behind(own, p.Region.Epoch) {
			continue
		}
		votesForP := func(q raftstate.Peer) bool {
			o := g.peerOn(q.StoreID)
			if o == nil {
				return behind(q, p.Region.Epoch)
			}
			return mayVote(q) && o.ListensTo(p) && compareLogs(o, p) <= 0
		}
		if plan.Quorum(afterCommit, votesForP) {
			electors := storesWhere(afterCommit.Peers, votesForP)
			slices.Sort(electors)
			return fmt.Sprintf(
				"%s can elect a leader without log entry %d, which another store has",
				text.Stores(electors), g.ackedIndex)
		}
	}
	return ""
}

// canBeCreated tells whether a message from a replica with the epoch from would create the replica
// q on a store that has none. A tombstone prevents this if its epoch is newer, if its region was
// merged away, or if it is the tombstone of q or of a newer peer.
func (rs *replicaSet) canBeCreated(region uint64, q raftstate.Peer, from raftstate.Epoch) bool {
	if rs.Store(q.StoreID) == nil || rs.group(region).peerOn(q.StoreID) != nil {
		return false
	}
	prevents := func(t plan.Tombstone) bool {
		newerEpoch := t.Epoch.ConfVer > from.ConfVer || t.Epoch.Version > from.Version
		return t.StoreID == q.StoreID && (newerEpoch || t.Merged || t.Own >= q.ID)
	}
	return !slices.ContainsFunc(rs.tombstonesOf(region), prevents)
}

// whyNoLeader returns a reason if no replica with data can win an election. A candidate needs a
// majority of its own configuration, with logs that are not longer than its log.
func (dg *diagnosis) whyNoLeader(g *group) string {
	if len(dg.pendingReplicas[g.id]) > 0 {
		return "" // unapplied splits will create more replicas
	}
	for _, p := range g.peers {
		own, _ := p.Region.PeerOn(p.StoreID)
		if own.Role == raftstate.Learner || !dg.replicas.isUsable(p) ||
			!dg.takesPartInElections(p) ||
			dg.replicas.knowsRemoval(p) {
			continue
		}
		afterCommit := dg.replicas.committedDescriptor(p)
		votesForP := func(q raftstate.Peer) bool {
			if !dg.countsForQuorum(g, q) {
				return false
			}
			o := g.peerOn(q.StoreID)
			if o == nil {
				return true // an empty replica votes for every candidate
			}
			return o.ListensTo(p) && compareEnd(o, p) <= 0
		}
		if plan.Quorum(afterCommit, votesForP) {
			return ""
		}
	}
	return "no replica with data can be elected: others have longer logs"
}

// canElect tells whether one of peers could win a majority of its own peer list. It gets the votes
// of all peers, and of each further member for which others returns true.
func (rs *replicaSet) canElect(peers []*plan.PeerReport, others func(raftstate.Peer) bool) bool {
	return slices.ContainsFunc(peers, func(p *plan.PeerReport) bool {
		afterCommit := rs.committedDescriptor(p)
		return plan.Quorum(afterCommit, func(q raftstate.Peer) bool {
			return others(q) || slices.ContainsFunc(peers, func(o *plan.PeerReport) bool {
				own, ok := o.Region.PeerOn(o.StoreID)
				return ok && own.ID == q.ID
			})
		})
	})
}

// whyObsoleteCanElect is for an obsolete region: newer regions have all its keys. It returns a
// reason if the old replicas can still elect a leader, which would serve these keys a second time.
// A replica does not count if its log leaves it as the source of a merge, or cannot be applied to
// the end.
func (rs *replicaSet) whyObsoleteCanElect(g *group) string {
	candidates := slices.DeleteFunc(slices.Clone(g.peers), func(p *plan.PeerReport) bool {
		afterLog := rs.follow(p)
		_, state := afterLog.region(p, afterLog.index)
		return state == raftstate.Merging || afterLog.whyStopped != ""
	})
	if rs.canElect(candidates, func(raftstate.Peer) bool { return false }) {
		return "its old replicas can elect a leader"
	}
	return ""
}

// compareLogs orders two logs as raft does in an election. Entries that a replica has applied, and
// that its log lacks, do not count there.
func compareLogs(a, b *plan.PeerReport) int {
	return cmp.Or(cmp.Compare(a.LastTerm, b.LastTerm), cmp.Compare(a.Last, b.Last))
}

// compareEnd orders two replicas by the last entry in their logs or in their data.
func compareEnd(a, b *plan.PeerReport) int {
	ia, ta := a.LogEnd()
	ib, tb := b.LogEnd()
	if ta != tb {
		return int(int64(ta) - int64(tb))
	}
	return int(int64(ia) - int64(ib))
}
