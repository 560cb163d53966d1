// Package audit checks a finished plan against its invariants. It shares no decision with the
// planner.
package audit

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
	"sync"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// invariants are the rules that every plan must follow, in the order in which Check returns their
// violations. The comment of each method states its rule.
var invariants = []func(*checker){
	(*checker).checkActionsFit,
	(*checker).checkNoOverlap,
	(*checker).checkSameEpochs,
	(*checker).checkTiKVStarts,
	(*checker).checkElectsLeader,
	(*checker).checkIntactDecides,
	(*checker).checkSharesRows,
	(*checker).checkForgetsSafely,
	(*checker).checkServesAllKeys,
	(*checker).checkLossStatement,
}

// Check returns the violations of all invariants. It executes the plan on the reports and tests the
// result.
func Check(in report.Input, p *plan.Plan) []Violation {
	// Packed regions are those that the planner has skipped as healthy. The invariants do not
	// examine their replicas, so first verify that skipping them was right.
	c := simulate(p.UnpackChanged(in.Sorted()), p)
	c.checkPacked()
	if len(c.violations) > 0 {
		return c.violations
	}
	rules := invariants
	if p.Mend != nil {
		rules = mendInvariants
	}
	results := make([]checker, len(rules))
	var tests sync.WaitGroup
	for i, check := range rules {
		results[i] = *c
		tests.Go(func() { check(&results[i]) })
	}
	tests.Wait()
	var all []Violation
	for i := range results {
		all = append(all, results[i].violations...)
	}
	return all
}

// Violation is a broken invariant. It is a fault of the planner. Store and Region name the replica
// that the planner must not use in its next attempt.
type Violation struct {
	Store  uint64 `json:"store_id"`
	Region uint64 `json:"region_id"`
	What   string `json:"what"`
	// Lost is set for lost writes that the plan does not name.
	Lost *plan.LostEntries `json:"lost,omitempty"`
	// Keys is set if the loss statement understates the loss at these keys. Fate is the best
	// fate that it may state for them.
	Keys *keyrange.Span `json:"keys,omitempty"`
	Fate plan.Fate      `json:"fate,omitempty"`
}

// peerAfter is one replica with a range, in its state after the plan.
type peerAfter struct {
	store  uint64
	region *raftstate.Region
	before *report.PeerReport // nil: the plan creates it
	act    *plan.Action       // nil: the plan does not change it
}

// checker has the state of all stores after a plan, as simulate computes it from the reports. Each
// invariant is a method that reads this state, and reports violations. Check gives each invariant
// its own copy, so they run in parallel.
type checker struct {
	// in and p are the reports and the plan. The regions that the plan changes are unpacked.
	in report.Input
	p  *plan.Plan
	// actions has the action for each of in.Peers; nil: the plan does not change that peer.
	actions []*plan.Action
	// changed are the replicas that the plan rewrites or creates, by region id and store.
	changed []peerAfter
	// packed are the key ranges of the regions in in.Packed. checkPacked sets them.
	packed []*raftstate.Region
	// violations are those that the checks have reported so far.
	violations []Violation
}

// noStore and noRegion are in a violation for which no single replica is to blame.
const noStore, noRegion = 0, 0

// report adds a violation.
func (c *checker) report(store, region uint64, format string, args ...any) {
	c.violations = append(c.violations, Violation{Store: store, Region: region,
		What: fmt.Sprintf(format, args...)})
}

// simulate matches the actions of a plan with the reported peers. The input must be sorted.
func simulate(in report.Input, p *plan.Plan) *checker {
	c := &checker{in: in, p: p, actions: make([]*plan.Action, len(in.Peers))}
	for i := range p.Stores {
		s := &p.Stores[i]
		c.changed = slices.Grow(c.changed, len(s.Actions))
		for j := range s.Actions {
			a := &s.Actions[j]
			at := findPeer(in.Peers, a.RegionID, s.StoreID)
			if at >= 0 {
				c.actions[at] = a
			}
			if a.Kind == plan.ActionCreate {
				c.changed = append(c.changed, peerAfter{store: s.StoreID, region: &a.New.Region,
					act: a})
			} else if at >= 0 && a.Kind == plan.ActionRewrite && in.Peers[at].Live() {
				c.changed = append(c.changed, peerAfter{s.StoreID, &a.New.Region, in.Peers[at], a})
			}
		}
	}
	slices.SortFunc(c.changed, func(a, b peerAfter) int {
		return cmp.Or(cmp.Compare(a.region.ID, b.region.ID), cmp.Compare(a.store, b.store))
	})
	return c
}

// findPeer returns the index of a region's replica on a store; -1 if there is none.
func findPeer(peers []*report.PeerReport, region, store uint64) int {
	i := sort.Search(len(peers), func(i int) bool { return peers[i].RegionID >= region })
	for ; i < len(peers) && peers[i].RegionID == region; i++ {
		if peers[i].StoreID == store {
			return i
		}
	}
	return -1
}

// checkActionsFit tests that each action was made for the reported state of its replica, and that
// no replica has two actions.
func (c *checker) checkActionsFit() {
	for _, s := range c.p.Stores {
		seen := make(map[uint64]bool, len(s.Actions))
		for _, a := range s.Actions {
			if seen[a.RegionID] {
				c.report(s.StoreID, a.RegionID, "the plan changes this replica twice")
			}
			seen[a.RegionID] = true
			at := findPeer(c.in.Peers, a.RegionID, s.StoreID)
			exists := at >= 0 && c.in.Peers[at].Live()
			if a.Kind == plan.ActionRewrite && !exists {
				c.report(s.StoreID, a.RegionID,
					"the plan rewrites this replica, but the store has no data of it")
			}
			if id := a.New.Region.ID; id != a.RegionID {
				c.report(s.StoreID, a.RegionID, "the plan gives it the descriptor of region %d",
					id)
			}
		}
	}
	for i, a := range c.actions {
		switch r := c.in.Peers[i]; {
		case a == nil || !r.Live():
		case a.Kind == plan.ActionCreate:
			c.report(r.StoreID, r.RegionID,
				"the plan creates this replica, but it exists already")
		case a.Old != r.Fingerprint:
			c.report(r.StoreID, r.RegionID,
				"the plan was made from another state of this replica")
		}
	}
}

// checkSameEpochs tests that unchanged voters with equal applied indexes have equal epochs. Other
// replicas may wait for a snapshot.
func (c *checker) checkSameEpochs() {
	c.eachRegion(func(all []peerAfter) {
		newest := newestOf(all)
		for _, replica := range all {
			own, _ := replica.region.PeerOn(replica.store)
			listed, _ := newest.region.PeerOn(replica.store)
			// In the newest descriptor.
			isVoter := listed.ID == own.ID && listed.Role != raftstate.Learner
			unchanged := replica.act == nil && newest.act == nil
			// A replica is Usable if it has the data of its range, and a known applied index.
			if !isVoter || !unchanged || !replica.before.Usable || !newest.before.Usable {
				continue
			}
			if replica.before.Applied == newest.before.Applied &&
				replica.region.Epoch != newest.region.Epoch {
				c.report(replica.store, replica.region.ID,
					"it has an older epoch than store %d at the "+
						"same applied index", newest.store)
			}
		}
	})
}

// checkTiKVStarts tests the new records of each replica as TiKV does at its start
// (docs/internals/formats/repair-semantics.md 2.2). It also tests that the log entries to apply
// begin at the applied index.
func (c *checker) checkTiKVStarts() {
	for _, replica := range c.changed {
		if replica.act.New.State == raftstate.Applying {
			continue
		}
		planned := replica.act.New
		state := raftstate.StartInput{StoreID: replica.store,
			Region: raftstate.RegionLocalState{State: planned.State, Region: planned.Region},
			Raft: &raftstate.RaftLocalState{
				HardState: raftstate.HardState{Term: planned.Term, Vote: planned.Vote,
					Commit: planned.Commit},
				LastIndex: planned.Last},
			Apply: &raftstate.RaftApplyState{AppliedIndex: planned.Applied,
				CommitIndex:    planned.Applied,
				CommitTerm:     planned.AppliedTerm,
				TruncatedState: planned.Truncated},
			EntryTerm: func(i uint64) (uint64, bool) {
				if replica.before == nil || replica.act.Strategy == plan.DropUnapplied ||
					i <= planned.Truncated.Index {
					return 0, false
				}
				g, ok := replica.before.GroupAt(i)
				return g.Term, ok && g.Kind != report.GroupMissing
			}}
		// A replica that keeps its log (KeepWrites) must still have its last committed entry.
		if p := replica.before; p != nil && replica.act.Strategy == plan.KeepWrites &&
			p.Commit > planned.Applied {
			state.Apply.CommitIndex, state.Apply.CommitTerm = p.Commit, p.CommitTerm
		}
		for _, v := range raftstate.StartCheck(state) {
			c.report(replica.store, replica.region.ID, "TiKV would not start with it: %s",
				v.Message)
		}
		if a := replica.act.Apply; a != nil &&
			(replica.before == nil || a.From != replica.before.Applied ||
				a.To < a.From) {
			c.report(replica.store, replica.region.ID,
				"the plan applies its log from %d to %d, which does not match the replica; the "+
					"new applied index is %d",
				a.From, a.To, planned.Applied)
		}
	}
}

// eachRegion calls f with the replicas of each region. The slice is valid only during the call.
func (c *checker) eachRegion(f func([]peerAfter)) {
	var all []peerAfter
	// Merge two lists that are sorted by region id: the reported peers, and the changed ones.
	for i, j := 0, 0; i < len(c.in.Peers) || j < len(c.changed); {
		id := ^uint64(0)
		if i < len(c.in.Peers) {
			id = c.in.Peers[i].RegionID
		}
		if j < len(c.changed) {
			id = min(id, c.changed[j].region.ID)
		}
		all = all[:0]
		for ; i < len(c.in.Peers) && c.in.Peers[i].RegionID == id; i++ {
			if r := c.in.Peers[i]; r.Live() && c.actions[i] == nil {
				all = append(all, peerAfter{r.StoreID, r.Region, r, nil})
			}
		}
		for ; j < len(c.changed) && c.changed[j].region.ID == id; j++ {
			all = append(all, c.changed[j])
		}
		if len(all) > 0 {
			f(all)
		}
	}
}

// newestOf returns the replica with the highest epoch. Its descriptor is the valid one.
func newestOf(all []peerAfter) peerAfter {
	return slices.MaxFunc(all, func(a, b peerAfter) int {
		return replicastate.CompareEpoch(a.region.Epoch, b.region.Epoch)
	})
}

// checkElectsLeader tests that a majority of the voters of each changed region has a replica.
func (c *checker) checkElectsLeader() {
	c.checkKeepsMajority()
	c.eachRegion(func(all []peerAfter) {
		newest := newestOf(all)
		if newest.act == nil {
			return
		}
		hasReplica := func(q raftstate.Peer) bool {
			return slices.ContainsFunc(all, func(l peerAfter) bool {
				own, ok := l.region.PeerOn(l.store)
				return ok && own.ID == q.ID
			})
		}
		if why := replicastate.Lacks(newest.region, hasReplica); why != "" {
			c.report(newest.store, newest.region.ID, "it would have no leader: %s", why)
		}
	})
}

// checkKeepsMajority tests the regions that stay while the plan destroys some of their voters. A
// voter without a replica counts if its store stays, because an unapplied split may create the
// replica.
func (c *checker) checkKeepsMajority() {
	stays := map[uint64]bool{}
	for _, s := range c.p.Stores {
		stays[s.StoreID] = true
	}
	for _, s := range c.in.Stores { // a mend has no part for the other stores
		stays[s.StoreID] = true
	}
	for i := range c.p.Regions {
		r, destroyed := &c.p.Regions[i].New, uint64(0)
		// Lacks says why the remaining voters are no majority; "" if they are one. destroyed
		// becomes the first store on which the plan deletes a replica.
		why := replicastate.Lacks(r, func(q raftstate.Peer) bool {
			at := findPeer(c.in.Peers, r.ID, q.StoreID)
			if at < 0 || c.actions[at] == nil || c.actions[at].Kind != plan.ActionTombstone {
				return stays[q.StoreID]
			}
			destroyed = cmp.Or(destroyed, q.StoreID)
			return false
		})
		if why != "" && destroyed != 0 {
			c.report(destroyed, r.ID, "it would have no leader: %s", why)
		}
	}
}

// checkIntactDecides tests that no replica with gaps stays a voter beside an intact one. Raft does
// not see gaps, so it could elect the damaged replica.
func (c *checker) checkIntactDecides() {
	c.eachRegion(func(all []peerAfter) {
		newest := newestOf(all).region
		// ok is true if the replica existed before the plan, and the newest descriptor lists its
		// peer id. voter is its role there.
		member := func(replica peerAfter) (voter, ok bool) {
			own, _ := replica.region.PeerOn(replica.store)
			q, listed := newest.PeerOn(replica.store)
			return q.Role != raftstate.Learner, listed && q.ID == own.ID && replica.before != nil
		}
		for _, replica := range all {
			if voter, ok := member(replica); !ok || !voter || replica.before.Gaps == "" {
				continue
			}
			i := slices.IndexFunc(all, func(other peerAfter) bool {
				_, ok := member(other)
				// An intact member does not count if its log ends before that of the damaged voter
				// begins. A snapshot of the damaged voter then replaces it.
				return ok && other.before.Usable && other.before.Gaps == "" &&
					other.before.Last >= replica.before.Truncated.Index
			})
			if i >= 0 {
				c.report(replica.store, newest.ID,
					"it may be missing records that store %d has: %s",
					all[i].store, replica.before.Gaps)
			}
		}
	})
}

// checkSharesRows tests the replicas in which the plan adds rows or commits locks. No raft log has
// these records. So all other replicas of the region must lag far enough to need a snapshot.
func (c *checker) checkSharesRows() {
	c.eachRegion(func(all []peerAfter) {
		for _, extended := range all {
			addsRecords := extended.act != nil &&
				(extended.act.Join != nil || len(extended.act.Commits) > 0)
			if !addsRecords {
				continue
			}
			for _, other := range all {
				q, listed := extended.region.PeerOn(other.store)
				own, _ := other.region.PeerOn(other.store)
				if other.store == extended.store || !listed || q.ID != own.ID ||
					other.before == nil {
					continue
				}
				if end, _ := other.before.LogEnd(); end >= extended.act.New.Truncated.Index {
					c.report(other.store, extended.region.ID,
						"it would be missing the rows that store %d takes from others",
						extended.store)
				}
			}
		}
	})
}

// onlyLosesLog tells whether the plan empties the log of a replica, and leaves its region as it is.
func (l *peerAfter) onlyLosesLog() bool {
	return l.act != nil && l.before != nil && l.act.Strategy == plan.DropUnapplied &&
		l.region.Equal(*l.before.Region)
}

// checkForgetsSafely tests the replicas that stay without their log. Such a replica has forgotten
// entries that it has acknowledged, and would vote for a peer that lacks them. So either it still
// reaches the last known entry, or every other voter does.
//
// For example, voters A and B have committed entry 10, and C ends at 8. If the plan sets A back to
// 8, A and C can elect C, and entry 10 is lost.
func (c *checker) checkForgetsSafely() {
	c.eachRegion(func(all []peerAfter) {
		for _, emptied := range all {
			if !emptied.onlyLosesLog() {
				continue
			}
			needed, _ := emptied.before.CommittedEnd()
			ends := map[uint64]uint64{}
			for _, other := range all {
				if other.act == nil {
					ends[other.store], _ = other.before.LogEnd()
					needed = max(needed, ends[other.store])
				}
			}
			for _, peer := range emptied.region.Peers {
				end, ok := ends[peer.StoreID]
				otherVoter := peer.StoreID != emptied.store && peer.Role != raftstate.Learner
				oneHasEntry := ok && max(emptied.act.New.Last, end) >= needed
				if otherVoter && !oneHasEntry {
					c.report(emptied.store, emptied.region.ID,
						"without its log, it could elect a leader with store %d, and both are "+
							"missing entry %d", peer.StoreID, needed)
				}
			}
		}
	})
}
