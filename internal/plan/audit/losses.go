package audit

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// These checks keep a plan from hiding a loss. They test its loss statement (plan.Losses), which
// calls each key range lost, possibly lost, idle or complete.
//
// c.in has the reports, and c.p is the plan. c.changed has the replicas that the plan rewrites or
// creates. For each, before is its report (nil for a new replica), act its action, and region its
// descriptor after the plan.

// checkLossStatement tests that the loss statement has each key once, and that it is not too
// optimistic:
//   - It must call the keys of a new empty region lost.
//   - It must not call a region complete that adopts rows which belonged to no replica.
//   - It must not call a region complete if a majority of its voters is on lost stores. These may
//     have committed entries that no survivor has.
func (c *checker) checkLossStatement() {
	c.checkAdmitsLostEntries()
	if c.p.Losses == nil {
		return
	}
	if key, found := firstBreak(c.p.Losses.Ranges); found {
		c.report(noStore, noRegion,
			"the loss statement does not have each key once, from %X on", key)
		return
	}
	c.checkFatesOfChanged()
}

// firstBreak returns the key at which the ranges fail to follow each other from the first key to
// the last.
func firstBreak(ranges []plan.LossRange) (key []byte, found bool) {
	var next []byte
	for i, r := range ranges {
		isLast, endless := i == len(ranges)-1, len(r.End) == 0
		if !bytes.Equal(r.Start, next) || endless != isLast ||
			!keyrange.StartBeforeEnd(r.Start, r.End) {
			return next, true
		}
		next = r.End
	}
	return nil, false
}

// checkFatesOfChanged applies the three rules of checkLossStatement to each changed replica.
func (c *checker) checkFatesOfChanged() {
	// A lost majority is harmless in two cases. A rewind needs only the commits up to T. And in the
	// state sync of DR Auto-Sync, each commit has reached both sites.
	needsMajority := c.p.ToTS == 0 &&
		!slices.ContainsFunc(c.in.PD, func(p *report.PDReport) bool { return p.DRState == "sync" })
	survives := map[uint64]bool{}
	for _, s := range c.in.Stores {
		survives[s.StoreID] = true
	}
	onLostStore := func(q raftstate.Peer) bool { return !survives[q.StoreID] }
	for _, peer := range c.changed {
		own, _ := peer.region.PeerOn(peer.store)
		switch {
		case peer.act.DeleteData: // the region begins empty
			c.requireLost(peer)
		case peer.act.Adopt:
			c.requireNotComplete(peer.store, peer.region,
				"it adopts rows that belong to no replica")
		case peer.before != nil && own.Role == raftstate.Voter && needsMajority &&
			replicastate.Quorum(peer.before.Region, onLostStore):
			c.requireNotComplete(peer.store, peer.region, "a majority of its replicas is lost")
		}
	}
}

// rangesIn returns the ranges of the loss statement that overlap a region.
func (c *checker) rangesIn(r *raftstate.Region) []plan.LossRange {
	all, n := keyrange.From(c.p.Losses.Ranges, r.StartKey), 0
	for n < len(all) && keyrange.StartBeforeEnd(all[n].Start, r.EndKey) {
		n++
	}
	return all[:n]
}

// requireLost tests that the statement has the keys of an empty region as lost, whether the plan
// has found no replica there or deletes them all.
func (c *checker) requireLost(peer peerAfter) {
	if slices.ContainsFunc(c.rangesIn(peer.region), func(r plan.LossRange) bool {
		return r.Fate != plan.FateLost
	}) {
		c.reportUnderstatedLoss(peer.store, peer.region, plan.FateLost, "it begins empty")
	}
}

// requireNotComplete tests that the statement calls no key of a region complete.
func (c *checker) requireNotComplete(store uint64, r *raftstate.Region, why string) {
	if c.p.Losses != nil && slices.ContainsFunc(c.rangesIn(r), func(r plan.LossRange) bool {
		return r.Fate == plan.FateComplete
	}) {
		c.reportUnderstatedLoss(store, r, plan.FatePossible, why)
	}
}

// reportUnderstatedLoss adds the violation that the loss statement gives keys of a region a better
// fate than they can have.
func (c *checker) reportUnderstatedLoss(store uint64, r *raftstate.Region, fate plan.Fate,
	why string) {
	c.violations = append(c.violations, Violation{Store: store, Region: r.ID,
		What: "the loss statement leaves out keys of it, but " + why,
		Keys: &keyrange.Span{Start: r.StartKey, End: r.EndKey}, Fate: fate})
}

// checkAdmitsLostEntries tests that the plan admits each loss of committed log entries.
//
// For example, the plan keeps a replica whose log ends at 20, and a damaged replica has committed
// entries up to 25. The plan of the region must then list lost entries up to 25. And the loss
// statement must call no key of the region complete.
func (c *checker) checkAdmitsLostEntries() {
	kept := c.keptVoters()
	admitted := map[uint64][]plan.LostEntries{} // by region id
	for i := range c.p.Regions {
		if r := &c.p.Regions[i]; len(r.Loss.Entries) > 0 {
			admitted[r.ID] = r.Loss.Entries
		}
	}
	for region := range c.in.Regions() {
		voter := kept[region.ID]
		for _, r := range region.Live {
			if voter != nil && !c.rewindNeedsNoMore(voter, r, region.Live) &&
				voter.lacksCommittedOf(r) {
				c.requireAdmitted(voter, r, admitted[region.ID])
			}
		}
	}
}

// keptVoters returns the changed voter with the longest log, by region id.
func (c *checker) keptVoters() map[uint64]*peerAfter {
	kept := map[uint64]*peerAfter{}
	for i := range c.changed {
		peer := &c.changed[i]
		// A new replica has no old log. If the plan only empties the log of a replica, the other
		// voters must have its entries, and checkForgetsSafely tests that.
		if peer.before == nil || peer.onlyLosesLog() {
			continue
		}
		own, _ := peer.region.PeerOn(peer.store)
		best := kept[peer.region.ID]
		longest := best == nil || peer.act.New.Last > best.act.New.Last
		if own.Role == raftstate.Voter && longest {
			kept[peer.region.ID] = peer
		}
	}
	return kept
}

// lastKeptIndex returns the last log entry that a changed replica has after the plan.
func (l *peerAfter) lastKeptIndex() uint64 { return max(l.act.New.Applied, l.act.New.Last) }

// rewindNeedsNoMore tells whether the plan rewinds, and all entries that other has committed beyond
// the kept log are newer than T. Any of the region's replicas can show the time of an entry.
func (c *checker) rewindNeedsNoMore(kept *peerAfter, other *report.PeerReport,
	replicas []*report.PeerReport) bool {
	if c.p.ToTS == 0 {
		return false
	}
	keptEnd := kept.lastKeptIndex()
	committed, _ := other.CommittedEnd()
	lastNeeded := report.LastAtOrBelow(replicas, other, keptEnd, committed, c.p.ToTS)
	return lastNeeded <= keptEnd
}

// lacksCommittedOf tells whether a kept replica lacks entries that other has committed. Either its
// log is too short, or the logs have diverged: they have different terms at the same index.
func (l *peerAfter) lacksCommittedOf(other *report.PeerReport) bool {
	committed, otherTerm := other.CommittedEnd()
	if committed > l.lastKeptIndex() {
		return true
	}
	keptTerm, keptKnown := l.before.TermAt(committed)
	otherKnown := otherTerm != 0 // a report does not have the term of every entry
	return keptKnown && otherKnown && keptTerm != otherTerm
}

// requireAdmitted tests that both the plan of the region and the loss statement admit the loss of
// entries that other has committed.
func (c *checker) requireAdmitted(kept *peerAfter, other *report.PeerReport,
	admitted []plan.LostEntries) {
	committed, _ := other.CommittedEnd()
	if slices.ContainsFunc(admitted, func(e plan.LostEntries) bool { return e.Last >= committed }) {
		c.requireNotComplete(kept.store, kept.region,
			fmt.Sprintf("store %d has log entries that it does not have", other.StoreID))
		return
	}
	c.report(other.StoreID, other.RegionID,
		"it has log entries up to %d, but the result is missing some of them", committed)
	c.violations[len(c.violations)-1].Lost = &plan.LostEntries{StoreID: other.StoreID,
		First: min(committed, kept.lastKeptIndex()+1),
		Last:  committed, Applied: committed <= other.Applied,
		Why: "the kept copy is missing them"}
}
