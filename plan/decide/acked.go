package decide

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file finds the last log entry of a region whose success a client may have been told. The
// repair must not drop that entry silently.
//
// The commit index is not enough, because a leader answers before its followers learn of the
// commit. For example, stores 1 and 2 log entry 8, and the client gets its answer. Then the disk of
// store 1 loses the entry. Store 2 still has it, but with the commit index 7. Stores 1 and 3 could
// now elect a leader that overwrites entry 8.

// findStoresThatLostEntries returns the stores that have lost entries of at least one raft
// log. All logs of a store share their files. So on such a store, even a log that looks intact may
// lack its last entries.
func findStoresThatLostEntries(reports plan.Input) map[uint64]bool {
	stores := map[uint64]bool{}
	for _, s := range reports.Stores {
		if s.HasLogDamage() {
			stores[s.StoreID] = true
		}
	}
	// A store can also lose entries without a damaged file. Two signs show that.
	for r := range reports.Regions() {
		for _, p := range r.Live {
			// The first sign: the log ends before its own commit index. That proves nothing while
			// the replica applies a snapshot.
			if p.State != raftstate.Applying && p.Commit > p.Last {
				stores[p.StoreID] = true
			}
			// The second sign: a log is too short for a merge. Only CommitMerge has a Source.
			for _, g := range p.Log {
				if g.Admin != nil && g.Admin.Source != nil {
					addStoresWithShortSourceLog(stores, reports.Peers, g.Admin)
				}
			}
		}
	}
	return stores
}

// addStoresWithShortSourceLog adds each store on which the source region of a merge has lost log
// entries. merge is the CommitMerge command, and peers are the replicas of all regions.
//
// The command carries the last entries of the source, for example 21 to 25. The leader omits the
// entries up to 20 only because all peers have acknowledged them. So a peer whose log now ends at
// 18 has lost two entries. LacksMerge tests for such a short log.
func addStoresWithShortSourceLog(stores map[uint64]bool, peers []*plan.PeerReport,
	merge *raftstate.Admin) {
	i := firstPeer(peers, merge.Source.ID)
	for ; i < len(peers) && peers[i].RegionID == merge.Source.ID; i++ {
		p := peers[i]
		own, _ := p.Region.PeerOn(p.StoreID)
		// The argument holds only for a peer that was a member at the time of the merge.
		q, listed := merge.Source.PeerOn(p.StoreID)
		wasMember := listed && q.ID == own.ID
		if wasMember && p.Live() && p.LacksMerge(merge) {
			stores[p.StoreID] = true
		}
	}
}

// ackedEnd returns the last entry of the replica p that the plan must treat as committed. peers are
// all replicas of its region.
//
// Normally, that is the last entry that p knows to be committed. It is the end of p's log instead,
// if all of this is true:
//   - The repair can apply the later entries.
//   - Because of damage, raft might not keep them by itself.
//   - No other log ends in a later term.
//   - A majority has them, or may have had them.
func (in *input) ackedEnd(p *plan.PeerReport, peers []*plan.PeerReport) (index, term uint64) {
	index, term = p.CommittedEnd()
	end, endTerm := p.LogEnd()
	g := group{peers: peers}
	// wiped tells whether damage may have destroyed the entire replica of q. TiKV then creates the
	// peer again with an empty log, and that peer votes for any candidate.
	wiped := func(q raftstate.Peer) bool {
		s := in.Store(q.StoreID)
		return s != nil && s.Damaged && g.peerOn(q.StoreID) == nil
	}
	// Stop if p has no later entries, or if the repair cannot apply all of them.
	if end <= index || replayableEnd(p, index) < end {
		return index, term
	}
	// If a majority has the entries (index, end], raft elects only a leader that has them. That
	// fails if a store has lost entries or a replica. It also fails if p has gaps (Gaps is their
	// reason): the plan deletes such a replica, so it does not vote.
	raftKeepsThem := p.Gaps == "" && len(in.storeLostEntries) == 0 &&
		!slices.ContainsFunc(p.Region.Peers, wiped)
	// If another log ends in a later term, the leader of that term has decided about the entries.
	hasNewerLeader := func(o *plan.PeerReport) bool {
		_, later := o.LogEnd()
		return later > endTerm
	}
	if raftKeepsThem || slices.ContainsFunc(peers, hasNewerLeader) {
		return index, term
	}
	// The entries count if a majority has them, or may have had them.
	mayHaveHadThem := func(q raftstate.Peer) bool {
		o := g.peerOn(q.StoreID)
		if o == nil {
			// q has no replica to look at. If it was wiped, it may have had the entries. So may a
			// lost store, which has no report. That counts only if p has gaps, and so cannot defend
			// the entries in an election.
			storeLost := in.Store(q.StoreID) == nil
			return wiped(q) || (storeLost && p.Gaps != "")
		}
		if last, _ := o.LogEnd(); last < end {
			return in.storeLostEntries[q.StoreID] // its store may have lost the entries
		}
		return logsMayAgree(p, o, end)
	}
	if plan.Quorum(in.Latest(peers), mayHaveHadThem) {
		return end, endTerm
	}
	return index, term
}
