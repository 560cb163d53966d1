package audit

import (
	"bytes"
	"fmt"
	"slices"
	"sort"

	"github.com/tikv-repair/tikv-repair/plan"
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
	// The ranges must follow each other from the first key to the last.
	var at []byte
	for i, r := range c.p.Losses.Ranges {
		isLast, endless := i == len(c.p.Losses.Ranges)-1, len(r.End) == 0
		if !bytes.Equal(r.Start, at) || endless != isLast || !plan.StartBeforeEnd(r.Start, r.End) {
			c.report(noStore, noRegion,
				"the loss statement does not have each key once, from %X on", at)
			return
		}
		at = r.End
	}
	// A lost majority is harmless in two cases. A rewind needs only the commits up to T. And in the
	// state sync of DR Auto-Sync, each commit has reached both sites.
	needsMajority := c.p.ToTS == 0 &&
		!slices.ContainsFunc(c.in.PD, func(p *plan.PDReport) bool { return p.DRState == "sync" })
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
			plan.Quorum(peer.before.Region, onLostStore):
			c.requireNotComplete(peer.store, peer.region, "a majority of its replicas is lost")
		}
	}
}

// rangesIn returns the ranges of the loss statement that overlap a region.
func (c *checker) rangesIn(r *raftstate.Region) []plan.LossRange {
	all := c.p.Losses.Ranges
	i := sort.Search(len(all), func(i int) bool {
		return plan.StartBeforeEnd(r.StartKey, all[i].End)
	})
	j := i
	for j < len(all) && plan.StartBeforeEnd(all[j].Start, r.EndKey) {
		j++
	}
	return all[i:j]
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
		Keys: &plan.Span{Start: r.StartKey, End: r.EndKey}, Fate: fate})
}

// checkAdmitsLostEntries tests that the plan admits each loss of committed log entries.
//
// For example, the plan keeps a replica whose log ends at 20, and a damaged replica has committed
// entries up to 25. The plan of the region must then list lost entries up to 25. And the loss
// statement must call no key of the region complete.
func (c *checker) checkAdmitsLostEntries() {
	kept := map[uint64]*peerAfter{} // by region id: the changed voter with the longest log
	for i := range c.changed {
		peer := &c.changed[i]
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
	peers := map[uint64][]*plan.PeerReport{} // by region id: of the regions that change
	for _, r := range c.in.Peers {
		if kept[r.RegionID] != nil && r.Live() {
			peers[r.RegionID] = append(peers[r.RegionID], r)
		}
	}
	loss := map[uint64]*plan.Loss{}
	for i := range c.p.Regions {
		loss[c.p.Regions[i].ID] = &c.p.Regions[i].Loss
	}
	for _, r := range c.in.Peers {
		winner := kept[r.RegionID]
		if winner == nil || !r.Live() {
			continue
		}
		// Compare each reported replica r with the replica that its region keeps.
		keptEnd := max(winner.act.New.Applied, winner.act.New.Last)
		committed, term := r.CommittedEnd()
		if c.p.ToTS != 0 &&
			plan.LastAtOrBelow(peers[r.RegionID], r, keptEnd, committed, c.p.ToTS) <= keptEnd {
			continue // the entries after keptEnd are all newer than T
		}
		// Nothing is lost if the kept log is long enough, and the logs have not diverged. Different
		// terms at the same index show a divergence.
		keptTerm, known := winner.before.TermAt(min(committed, keptEnd))
		otherTerm, _ := r.TermAt(min(committed, keptEnd))
		termsDiffer := known && term != 0 && keptTerm != otherTerm
		if committed <= keptEnd && !termsDiffer {
			continue
		}
		// Entries are lost. Both the plan of the region and the loss statement must say so.
		namesThem := func(e plan.LostEntries) bool { return e.Last >= committed }
		stated := loss[r.RegionID]
		if stated == nil || !slices.ContainsFunc(stated.Entries, namesThem) {
			c.report(r.StoreID, r.RegionID,
				"it has log entries up to %d, but the result lacks some of them", committed)
			c.violations[len(c.violations)-1].Lost = &plan.LostEntries{StoreID: r.StoreID,
				First: min(committed, keptEnd+1),
				Last:  committed, Applied: committed <= r.Applied,
				Why: "the kept copy lacks them"}
		} else {
			c.requireNotComplete(winner.store, winner.region,
				fmt.Sprintf("store %d has log entries that it lacks", r.StoreID))
		}
	}
}
