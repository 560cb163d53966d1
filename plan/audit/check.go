// Package audit checks a finished plan against its invariants. It shares no decision with the
// planner.
package audit

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
	"sync"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Invariant is a rule that every plan must follow.
type Invariant struct {
	Name     string
	Sentence string
	check    func(*result)
}

// Invariants lists all invariants, in the order in which Check returns their violations.
var Invariants = []Invariant{
	{"actionsFit", "Each action changes the replica that it was made for, and no replica twice.",
		(*result).checkActionsFit},
	{"noOverlap",
		"No two replicas of a store overlap: TiKV would delete the files of one of them.",
		(*result).checkNoOverlap},
	{"sameEpochs", "Voters with equal applied indexes have equal epochs.",
		(*result).checkSameEpochs},
	{"starts", "TiKV starts with every record that the plan writes.", (*result).checkTiKVStarts},
	{"electsLeader", "Every region that changes has a majority of its voters.",
		(*result).checkElectsLeader},
	{"wholeDecides", "No replica with gaps votes beside a whole one.",
		(*result).checkIntactDecides},
	{"sharesRows", "Replicas get the rows that a copy has taken from others.",
		(*result).checkSharesRows},
	{"forgetsSafely", "A replica that stays without its log elects no leader that lacks " +
		"entries.", (*result).checkForgetsSafely},
	{"servesAllKeys", "Every key belongs to a region.", (*result).checkServesAllKeys},
	{"namesLosses",
		"The result has every write that a survivor has applied, or the plan names it " +
			"as lost. No range is called complete without proof.", (*result).checkNamesLosses},
}

// Check returns the violations of all invariants. It executes the plan on the reports and tests the
// result.
func Check(in plan.Input, p *plan.Plan) []Violation {
	c := simulate(in.Sorted().UnpackFor(p), p)
	c.checkPacked()
	if len(c.violations) > 0 {
		return c.violations
	}
	invariants := Invariants
	if p.Mend != nil {
		invariants = mendInvariants
	}
	results := make([]result, len(invariants))
	var tests sync.WaitGroup
	for i, invariant := range invariants {
		results[i] = *c
		tests.Go(func() { invariant.check(&results[i]) })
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
	// Keys is set if the loss statement is too good for these keys. They have at best this Fate.
	Keys *plan.Span `json:"keys,omitempty"`
	Fate plan.Fate  `json:"fate,omitempty"`
}

func (v Violation) Error() string {
	return fmt.Sprintf("store %d, region %d: %s", v.Store, v.Region, v.What)
}

// peerAfter is one replica with a range, in its state after the plan.
type peerAfter struct {
	store  uint64
	region *raftstate.Region
	before *plan.PeerReport // nil: the plan creates it
	act    *plan.Action     // nil: the plan does not change it
}

// result is the state of all stores after a plan, as simulate computes it from the reports. Each
// invariant is a method that reads this state, and reports violations. Check gives each invariant
// its own copy, so they run in parallel.
type result struct {
	// in and p are the reports and the plan. The regions that the plan changes are unpacked.
	in plan.Input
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
func (c *result) report(store, region uint64, format string, args ...any) {
	c.violations = append(c.violations, Violation{Store: store, Region: region,
		What: fmt.Sprintf(format, args...)})
}

// simulate matches the actions of a plan with the reported peers. The input must be sorted.
func simulate(in plan.Input, p *plan.Plan) *result {
	c := &result{in: in, p: p, actions: make([]*plan.Action, len(in.Peers))}
	for i := range p.Stores {
		s := &p.Stores[i]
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
func findPeer(peers []*plan.PeerReport, region, store uint64) int {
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
func (c *result) checkActionsFit() {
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
func (c *result) checkSameEpochs() {
	c.eachRegion(func(all []peerAfter) {
		newest := newestOf(all)
		for _, l := range all {
			own, _ := l.region.PeerOn(l.store)
			q, _ := newest.region.PeerOn(l.store)
			isVoter := q.ID == own.ID && q.Role != raftstate.Learner // in the newest descriptor
			unchanged := l.act == nil && newest.act == nil
			if !isVoter || !unchanged || !l.before.Usable || !newest.before.Usable {
				continue
			}
			if l.before.Applied == newest.before.Applied && l.region.Epoch != newest.region.Epoch {
				c.report(l.store, l.region.ID, "it has an older epoch than store %d at the "+
					"same applied index", newest.store)
			}
		}
	})
}

// checkTiKVStarts tests the new records of each replica as TiKV does at its start
// (docs/formats/repair-semantics.md 2.2). It also tests that the log entries to apply begin at the
// applied index.
func (c *result) checkTiKVStarts() {
	for _, l := range c.changed {
		if l.act.New.State == raftstate.Applying {
			continue
		}
		n := l.act.New
		state := raftstate.StartInput{StoreID: l.store,
			Region: raftstate.RegionLocalState{State: n.State, Region: n.Region},
			Raft: &raftstate.RaftLocalState{
				HardState: raftstate.HardState{Term: n.Term, Vote: n.Vote, Commit: n.Commit},
				LastIndex: n.Last},
			Apply: &raftstate.RaftApplyState{AppliedIndex: n.Applied, CommitIndex: n.Applied,
				CommitTerm:     n.AppliedTerm,
				TruncatedState: n.Truncated},
			EntryTerm: func(i uint64) (uint64, bool) {
				if l.before == nil || l.act.Strategy == plan.DropUnapplied ||
					i <= n.Truncated.Index {
					return 0, false
				}
				g, ok := l.before.GroupAt(i)
				return g.Term, ok && g.Kind != plan.GroupMissing
			}}
		// A replica that keeps its log (KeepWrites) must still have its last committed entry.
		if p := l.before; p != nil && l.act.Strategy == plan.KeepWrites && p.Commit > n.Applied {
			state.Apply.CommitIndex, state.Apply.CommitTerm = p.Commit, p.CommitTerm
		}
		for _, v := range raftstate.StartCheck(state) {
			c.report(l.store, l.region.ID, "TiKV would not start with it: %s", v.Message)
		}
		if a := l.act.Apply; a != nil && (l.before == nil || a.From != l.before.Applied ||
			a.To < a.From) {
			c.report(l.store, l.region.ID, "the plan applies its log from %d to %d, which does "+
				"not fit the replica; the new applied index is %d", a.From, a.To, n.Applied)
		}
	}
}

// eachRegion calls f with the replicas of each region. The slice is valid only during the call.
func (c *result) eachRegion(f func([]peerAfter)) {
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
		return plan.CompareEpoch(a.region.Epoch, b.region.Epoch)
	})
}

// checkElectsLeader tests that a majority of the voters of each changed region has a replica.
func (c *result) checkElectsLeader() {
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
		if why := plan.Lacks(newest.region, hasReplica); why != "" {
			c.report(newest.store, newest.region.ID, "it would have no leader: %s", why)
		}
	})
}

// checkKeepsMajority tests the regions that stay while the plan destroys some of their voters. A
// voter without a replica counts if its store stays, because an unapplied split may create the
// replica.
func (c *result) checkKeepsMajority() {
	stays := map[uint64]bool{}
	for _, s := range c.p.Stores {
		stays[s.StoreID] = true
	}
	for _, s := range c.in.Stores { // a mend has no part for the other stores
		stays[s.StoreID] = true
	}
	for i := range c.p.Regions {
		r, destroyed := &c.p.Regions[i].New, uint64(0)
		why := plan.Lacks(r, func(q raftstate.Peer) bool {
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
func (c *result) checkIntactDecides() {
	c.eachRegion(func(all []peerAfter) {
		newest := newestOf(all).region
		member := func(l peerAfter) (voter, ok bool) {
			own, _ := l.region.PeerOn(l.store)
			q, listed := newest.PeerOn(l.store)
			return q.Role != raftstate.Learner, listed && q.ID == own.ID && l.before != nil
		}
		for _, l := range all {
			if voter, ok := member(l); !ok || !voter || l.before.Gaps == "" {
				continue
			}
			i := slices.IndexFunc(all, func(o peerAfter) bool {
				_, ok := member(o)
				// If the log of o ends before that of l begins, a snapshot of l replaces o.
				return ok && o.before.Usable && o.before.Gaps == "" &&
					o.before.Last >= l.before.Truncated.Index
			})
			if i >= 0 {
				c.report(l.store, newest.ID, "it may lack records that store %d has: %s",
					all[i].store, l.before.Gaps)
			}
		}
	})
}

// checkSharesRows tests the replicas in which the plan adds rows or commits locks. No raft log has
// these records. So all other replicas of the region must lag far enough to need a snapshot.
func (c *result) checkSharesRows() {
	c.eachRegion(func(all []peerAfter) {
		for _, l := range all {
			addsRecords := l.act != nil && (l.act.Join != nil || len(l.act.Commits) > 0)
			if !addsRecords {
				continue
			}
			for _, o := range all {
				q, listed := l.region.PeerOn(o.store)
				own, _ := o.region.PeerOn(o.store)
				if o.store == l.store || !listed || q.ID != own.ID || o.before == nil {
					continue
				}
				if end, _ := o.before.LogEnd(); end >= l.act.New.Truncated.Index {
					c.report(o.store, l.region.ID,
						"it would lack the rows that store %d takes from others", l.store)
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
func (c *result) checkForgetsSafely() {
	c.eachRegion(func(all []peerAfter) {
		for _, l := range all {
			if !l.onlyLosesLog() {
				continue
			}
			needed, _ := l.before.CommittedEnd()
			ends := map[uint64]uint64{}
			for _, o := range all {
				if o.act == nil {
					ends[o.store], _ = o.before.LogEnd()
					needed = max(needed, ends[o.store])
				}
			}
			for _, q := range l.region.Peers {
				end, ok := ends[q.StoreID]
				otherVoter := q.StoreID != l.store && q.Role != raftstate.Learner
				oneHasEntry := ok && max(l.act.New.Last, end) >= needed
				if otherVoter && !oneHasEntry {
					c.report(l.store, l.region.ID, "without its log, it could elect a leader "+
						"with store %d, and both lack entry %d", q.StoreID, needed)
				}
			}
		}
	})
}
