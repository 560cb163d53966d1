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

// checkNamesLosses tests that the loss statement has each key once, and that it is not too
// optimistic:
//   - It must call the keys of a new empty region lost.
//   - It must not call a region complete that adopts rows which belonged to no replica.
//   - It must not call a region complete if a majority of its voters is on lost stores. These may
//     have committed entries that no survivor has.
func (c *result) checkNamesLosses() {
	c.checkNamesLostEntries()
	if c.p.Losses == nil {
		return
	}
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
	// The last rule has two exceptions. A rewind needs only the commits up to T. And in the state
	// sync of DR Auto-Sync, each commit has reached both sites.
	needsMajority := c.p.ToTS == 0 &&
		!slices.ContainsFunc(c.in.PD, func(p *plan.PDReport) bool { return p.DRState == "sync" })
	stores := map[uint64]bool{}
	for _, s := range c.in.Stores {
		stores[s.StoreID] = true
	}
	for _, l := range c.changed {
		own, _ := l.region.PeerOn(l.store)
		switch {
		case l.act.DeleteData:
			c.requireLost(l)
		case l.act.Adopt:
			c.requireNotComplete(l.store, l.region, "it adopts rows that belong to no replica")
		case l.before != nil && own.Role == raftstate.Voter && needsMajority &&
			plan.Quorum(l.before.Region, func(q raftstate.Peer) bool { return !stores[q.StoreID] }):
			c.requireNotComplete(l.store, l.region, "a majority of its replicas is lost")
		}
	}
}

// rangesIn returns the ranges of the loss statement that overlap a region.
func (c *result) rangesIn(r *raftstate.Region) []plan.LossRange {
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
func (c *result) requireLost(l peerAfter) {
	if slices.ContainsFunc(c.rangesIn(l.region), func(r plan.LossRange) bool {
		return r.Fate != plan.FateLost
	}) {
		c.reportUnderstatedLoss(l.store, l.region, plan.FateLost, "it begins empty")
	}
}

// requireNotComplete tests that the statement calls no key of a region complete.
func (c *result) requireNotComplete(store uint64, r *raftstate.Region, why string) {
	if c.p.Losses != nil && slices.ContainsFunc(c.rangesIn(r), func(r plan.LossRange) bool {
		return r.Fate == plan.FateComplete
	}) {
		c.reportUnderstatedLoss(store, r, plan.FatePossible, why)
	}
}

// reportUnderstatedLoss adds the violation that the loss statement gives keys of a region a better
// fate than they can have.
func (c *result) reportUnderstatedLoss(store uint64, r *raftstate.Region, fate plan.Fate,
	why string) {
	c.violations = append(c.violations, Violation{Store: store, Region: r.ID,
		What: "the loss statement leaves out keys of it, but " + why,
		Keys: &plan.Span{Start: r.StartKey, End: r.EndKey}, Fate: fate})
}

// checkNamesLostEntries tests that the plan names the committed entries that some replica has, and
// that the kept replica of the region lacks.
func (c *result) checkNamesLostEntries() {
	kept := map[uint64]*peerAfter{} // by region id: the changed voter with the longest log
	for i := range c.changed {
		l := &c.changed[i]
		if l.before == nil || l.onlyLosesLog() {
			continue
		}
		own, _ := l.region.PeerOn(l.store)
		best := kept[l.region.ID]
		longest := best == nil || l.act.New.Last > best.act.New.Last
		if own.Role == raftstate.Voter && longest {
			kept[l.region.ID] = l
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
		k := kept[r.RegionID]
		if k == nil || !r.Live() {
			continue
		}
		// The kept replica reaches end, and r has committed entries up to have.
		end := max(k.act.New.Applied, k.act.New.Last)
		have, term := r.CommittedEnd()
		if c.p.ToTS != 0 && plan.LastAtOrBelow(peers[r.RegionID], r, end, have, c.p.ToTS) <= end {
			continue // the rewind deletes the rest
		}
		// Nothing is lost if the kept replica reaches as far, and the terms do not show another
		// entry.
		keptTerm, known := k.before.TermAt(min(have, end))
		otherTerm, _ := r.TermAt(min(have, end))
		termsDiffer := known && term != 0 && keptTerm != otherTerm
		if have <= end && !termsDiffer {
			continue
		}
		// Entries are lost. Both the plan of the region and the loss statement must say so.
		namesThem := func(e plan.LostEntries) bool { return e.Last >= have }
		if l := loss[r.RegionID]; l == nil || !slices.ContainsFunc(l.Entries, namesThem) {
			c.report(r.StoreID, r.RegionID,
				"it has log entries up to %d, but the result lacks some of them", have)
			c.violations[len(c.violations)-1].Lost = &plan.LostEntries{StoreID: r.StoreID,
				First: min(have, end+1),
				Last:  have, Applied: have <= r.Applied,
				Why: "the kept copy lacks them"}
		} else {
			c.requireNotComplete(k.store, k.region,
				fmt.Sprintf("store %d has log entries that it lacks", r.StoreID))
		}
	}
}
