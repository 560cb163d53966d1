package decide

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file finds the last log entry of a region whose success a client may have been told. The
// repair must not drop that entry silently.
//
// The commit index is not enough, because a leader answers before its followers learn of the
// commit. For example, stores 1 and 2 log entry 8, and the client gets its answer. Then the disk of
// store 1 loses the entry. Store 2 still has it, but with the commit index 7. Stores 1 and 3 could
// now elect a leader that overwrites entry 8.

// ackedEnd returns the last entry of the replica p that the plan must treat as committed. peers are
// all replicas of its region.
//
// Normally, that is the last entry that p knows to be committed. If later entries may be committed,
// and raft may lose them, they count as far as another replica can take them: see replayableEnd.
func (in *Input) ackedEnd(p *report.PeerReport, peers []*report.PeerReport) (index, term uint64) {
	committed, committedTerm := p.CommittedEnd()
	logEnd, logEndTerm := p.LogEnd()
	end, endTerm := min(logEnd, replayableEnd(p, committed)), logEndTerm
	if end < logEnd {
		endTerm, _ = p.TermAt(end)
	}
	if end > committed && in.mayLoseAcked(p, peers, end) {
		return end, endTerm
	}
	return committed, committedTerm
}

// strandedWrite returns the last write of p that a client may have been told about, and that lies
// behind the reach of ackedEnd, as behind an ingest; 0: there is none. No other replica can borrow
// that entry, but a join can take its rows.
func (in *Input) strandedWrite(p *report.PeerReport, peers []*report.PeerReport) (index,
	term uint64) {
	committed, _ := p.CommittedEnd()
	for _, g := range slices.Backward(p.EntriesAbove(replayableEnd(p, committed))) {
		if hasVersions(g) && in.mayLoseAcked(p, peers, g.Last) {
			return g.Last, g.Term
		}
	}
	return 0, 0
}

// mayLoseAcked tells whether the entries of p up to end may be committed, and raft may lose them.
func (in *Input) mayLoseAcked(p *report.PeerReport, peers []*report.PeerReport, end uint64) bool {
	g := &RegionReplicas{Peers: peers}
	return in.raftMayLoseEntries(g, p) && !anyLogEndsAfterTerm(peers, newestTerm(p)) &&
		in.majorityMayHaveLogged(g, p, end)
}

// raftMayLoseEntries tells whether the region g may elect a leader without entries of p that a
// majority has logged. Only damage makes that possible.
func (in *Input) raftMayLoseEntries(g *RegionReplicas, p *report.PeerReport) bool {
	anyStoreLostEntries := len(in.storeLostEntries) > 0 // in the cluster, not only in this region
	wiped := func(q raftstate.Peer) bool { return in.mayBeWiped(g, q) }
	return losesVoteToGaps(p) || anyStoreLostEntries || slices.ContainsFunc(p.Region.Peers, wiped)
}

// losesVoteToGaps tells whether the report of p gives a reason for gaps. The plan deletes such a
// replica, so it cannot vote against a candidate that lacks its entries.
func losesVoteToGaps(p *report.PeerReport) bool { return p.Gaps != "" }

// mayBeWiped tells whether damage may have destroyed the entire replica of q. TiKV then creates the
// peer again with an empty log, and that peer votes for any candidate.
func (in *Input) mayBeWiped(g *RegionReplicas, q raftstate.Peer) bool {
	store := in.Store(q.StoreID)
	return store != nil && store.Damaged && g.PeerOn(q.StoreID) == nil
}

// anyLogEndsAfterTerm tells whether a later term has had a leader. That leader has already decided
// which of the older entries to keep.
func anyLogEndsAfterTerm(peers []*report.PeerReport, term uint64) bool {
	return slices.ContainsFunc(peers, func(p *report.PeerReport) bool {
		return newestTerm(p) > term
	})
}

// newestTerm is the term at the end of the log of p, or that of its data if that end is unreadable.
func newestTerm(p *report.PeerReport) uint64 { return max(termAtLogEnd(p), p.AppliedTerm) }

// majorityMayHaveLogged tells whether a majority has the entries of p up to end, or may have had
// them before the damage.
func (in *Input) majorityMayHaveLogged(g *RegionReplicas, p *report.PeerReport, end uint64) bool {
	return replicastate.Quorum(in.Latest(g.Peers), func(q raftstate.Peer) bool {
		replica := g.PeerOn(q.StoreID)
		if replica == nil {
			// A lost store may have had the entries. It counts only if p loses its vote: otherwise
			// p itself defends the entries in an election.
			storeLost := in.Store(q.StoreID) == nil
			return in.mayBeWiped(g, q) || (storeLost && losesVoteToGaps(p))
		}
		if last, _ := replica.LogEnd(); last < end {
			return in.storeLostEntries[q.StoreID]
		}
		return logsMayAgree(p, replica, end)
	})
}

// findStoresThatLostEntries returns the stores that have lost entries of at least one raft
// log. All logs of a store share their files. So on such a store, even a log that looks intact may
// lack its last entries.
func findStoresThatLostEntries(reports report.Input) map[uint64]bool {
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
func addStoresWithShortSourceLog(stores map[uint64]bool, peers []*report.PeerReport,
	merge *raftstate.Admin) {
	for _, p := range peersOfRegion(peers, merge.Source.ID) {
		// The argument holds only for a peer that was a member at the time of the merge.
		if isListedIn(merge.Source, p) && p.Live() && p.LacksMerge(merge) {
			stores[p.StoreID] = true
		}
	}
}
