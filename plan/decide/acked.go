package decide

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file finds the last log entry of a region that a client may have been told about. That is
// more than the commit index: a leader answers before its followers learn of the commit.

// findForgetful finds the stores whose raft logs have lost entries. There, a log that looks intact
// can lack its end, too.
func findForgetful(reports plan.Input) map[uint64]bool {
	forgetful := map[uint64]bool{}
	for _, s := range reports.Stores {
		if s.HasLogDamage() {
			forgetful[s.StoreID] = true
		}
	}
	// Without a damaged file, two signs show lost entries: a commit index beyond the end of a log,
	// and the source of a merge whose log is too short for that merge.
	for r := range reports.Regions() {
		for _, p := range r.Live {
			if p.State != raftstate.Applying && p.Commit > p.Last {
				forgetful[p.StoreID] = true
			}
			for _, g := range p.Log {
				if g.Admin != nil && g.Admin.Source != nil {
					addForgetfulSources(forgetful, reports.Peers, g.Admin)
				}
			}
		}
	}
	return forgetful
}

// addForgetfulSources adds the stores that cannot finish a merge. The leader of the source leaves
// only those entries out of the command that all its peers have acknowledged.
func addForgetfulSources(forgetful map[uint64]bool, peers []*plan.PeerReport,
	merge *raftstate.Admin) {
	i := firstPeer(peers, merge.Source.ID)
	for ; i < len(peers) && peers[i].RegionID == merge.Source.ID; i++ {
		p := peers[i]
		own, _ := p.Region.PeerOn(p.StoreID)
		if q, listed := merge.Source.PeerOn(p.StoreID); listed && q.ID == own.ID && p.Live() &&
			p.LacksMerge(merge) {
			forgetful[p.StoreID] = true
		}
	}
}

// ackedEnd returns the last entry of a replica that clients may have been told about, with its
// term. The replica may not know yet that the entry is committed. Raft keeps such an entry as long
// as a majority has it. But stores can forget it, and a replica with gaps does not vote any more.
func (in *input) ackedEnd(p *plan.PeerReport, peers []*plan.PeerReport) (index, term uint64) {
	index, term = p.CommittedEnd()
	end, endTerm := p.LogEnd()
	g := group{peers: peers}
	// If damage has taken an entire replica, TiKV creates its peer anew, and that votes for any
	// log.
	wiped := func(q raftstate.Peer) bool {
		s := in.Store(q.StoreID)
		return s != nil && s.Damaged && g.peerOn(q.StoreID) == nil
	}
	if end <= index || reachOf(p, index) < end { // it has no later entries that can be applied
		return index, term
	}
	// The entries (index, end] are not known to be committed. They need no protection if no voter
	// has lost anything. in.forgetful has the stores whose logs have lost entries.
	raftKeepsThem := p.Gaps == "" && len(in.forgetful) == 0 &&
		!slices.ContainsFunc(p.Region.Peers, wiped)
	// They do not count either if another log ends in a later term: its leader decides.
	hasNewerLeader := func(o *plan.PeerReport) bool {
		_, later := o.LogEnd()
		return later > endTerm
	}
	if raftKeepsThem || slices.ContainsFunc(peers, hasNewerLeader) {
		return index, term
	}
	// The entries count if a majority has them, or may have had them.
	if plan.Quorum(in.Latest(peers), func(q raftstate.Peer) bool {
		o := g.peerOn(q.StoreID)
		if o == nil {
			return wiped(q) || p.Gaps != "" && in.Store(q.StoreID) == nil // a lost store
		}
		last, _ := o.LogEnd()
		return last >= end && sameLog(p, o, end) || last < end && in.forgetful[q.StoreID]
	}) {
		return end, endTerm
	}
	return index, term
}
