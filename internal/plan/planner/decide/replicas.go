package decide

import (
	"cmp"
	"maps"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// replicaSet has the surviving replicas of each region, and the best one among them.
// chooseReplicas sets all its fields.
type replicaSet struct {
	*Input
	// Regions has each region that is not packed, sorted by id.
	Regions []RegionReplicas
	// bare has the peers that have records and no range, by region.
	bare map[uint64][]*report.PeerReport
	// splittingOrMerging are the replicas that have yet to apply a split or a merge.
	splittingOrMerging []*report.PeerReport
	// mergeTeams joins the regions of each unfinished merge.
	mergeTeams teams
	// Refused are the replicas that the audit or the options have ruled out.
	Refused Refusals
	// winners has the store that --winner names for a region, if its replica is usable.
	winners map[uint64]uint64
	// toUnpack collects the packed regions that a step has looked up. They are not in rs.regions,
	// so the planner unpacks them and starts again.
	toUnpack unpackRequests
}

// Refusals has the replicas that a plan must not keep, each with the reason.
type Refusals map[report.RegionStore]string

// RegionReplicas holds the surviving replicas of one region id.
type RegionReplicas struct {
	// groupByRegion sets these. position is the place of the region in replicaSet.regions, and in
	// the lists that later steps keep for each region. peers are live, have a range, and are sorted
	// by store.
	id       uint64
	position int32
	Peers    []*report.PeerReport

	// chooseBest sets the others. best is the replica that the region keeps if it needs a repair;
	// nil: no replica is usable. outcome is its state after its unapplied entries.
	best    *report.PeerReport
	Outcome outcome
	// ackedIndex and ackedTerm name the last log entry that a client may have been told about. No
	// leader may lack it.
	ackedIndex, ackedTerm uint64
	// strandedIndex is the last such entry that no replica can borrow: see strandedWrite.
	strandedIndex uint64
}

// chooseReplicas finds the best replica of each region, and follows its raft log to the end.
func chooseReplicas(in *Input, refused Refusals, n *Diagnostics) *replicaSet {
	rs := &replicaSet{Input: in, bare: map[uint64][]*report.PeerReport{}, Refused: Refusals{},
		winners: map[uint64]uint64{}}
	maps.Copy(rs.Refused, refused)
	rs.groupByRegion()
	rs.applyOverrides(n)
	rs.eachRegion(rs.chooseBest)
	for i := range rs.Regions {
		rs.joinMergeTeam(i)
	}
	return rs
}

// groupByRegion sorts the peers by region id.
func (rs *replicaSet) groupByRegion() {
	n := 0
	for range rs.Reports.Regions() {
		n++
	}
	rs.Regions = make([]RegionReplicas, 0, n)
	for r := range rs.Reports.Regions() {
		rs.Regions = append(rs.Regions,
			RegionReplicas{id: r.ID, position: int32(len(rs.Regions)), Peers: r.Live})
		if len(r.Bare) > 0 {
			rs.bare[r.ID] = r.Bare
		}
	}
	rs.mergeTeams = newTeams(n)
}

// indexOf returns the index of a region in rs.regions; -1 if no survivor has the region, or if it
// is packed. It adds a packed region to rs.toUnpack.
func (rs *replicaSet) indexOf(id uint64) int {
	i := sort.Search(len(rs.Regions), func(i int) bool { return rs.Regions[i].id >= id })
	if i < len(rs.Regions) && rs.Regions[i].id == id {
		return i
	}
	if rs.Reports.Packed.Has(id) {
		rs.toUnpack.add(id)
	}
	return -1
}

// survivorsOf returns the survivors of a region; nil if there are none.
func (rs *replicaSet) survivorsOf(id uint64) *RegionReplicas {
	if i := rs.indexOf(id); i >= 0 {
		return &rs.Regions[i]
	}
	return nil
}

// PeerOn returns the live peer of a region on a store; nil if there is none.
func (g *RegionReplicas) PeerOn(store uint64) *report.PeerReport {
	if g == nil {
		return nil
	}
	for _, p := range g.Peers {
		if p.StoreID == store {
			return p
		}
	}
	return nil
}

// IsUsable tells whether the region can keep a replica: it has data, and is not refused. It may
// have gaps, or a damaged log.
func (rs *replicaSet) IsUsable(p *report.PeerReport) bool { return isUsable(p, rs.Refused) }

func isUsable(p *report.PeerReport, refused Refusals) bool {
	at := report.RegionStore{Region: p.RegionID, Store: p.StoreID}
	own, here := p.Region.PeerOn(p.StoreID)
	if !here || own.IsWitness || refused[at] != "" {
		return false
	}
	hasData := p.Usable && (p.State == raftstate.Normal || p.State == raftstate.Merging)
	// A replica that has yet to apply a received snapshot gets its data from there.
	return hasData || p.HasSnapshot()
}

// isDiscarded tells whether the operator has given up the rows of a replica, with --tombstone or
// --recreate. Any other refusal only forbids to keep the replica.
func (rs *replicaSet) isDiscarded(p *report.PeerReport) bool {
	at := report.RegionStore{Region: p.RegionID, Store: p.StoreID}
	return rs.Refused[at] != "" &&
		(slices.Contains(rs.Opt.Tombstones, at) || slices.Contains(rs.Opt.Recreate, p.RegionID))
}

// whyUnusable returns why a replica is not usable.
func (rs *replicaSet) whyUnusable(p *report.PeerReport) string {
	return cmp.Or(rs.Refused[report.RegionStore{Region: p.RegionID, Store: p.StoreID}], p.Reason,
		"it has no data")
}

// eachRegion calls f for all regions, several at the same time. f must change nothing but its
// argument.
func (rs *replicaSet) eachRegion(f func(*RegionReplicas)) {
	const threads, part = 8, 1024
	var next atomic.Int64
	var workers sync.WaitGroup
	for range threads {
		workers.Go(func() {
			for {
				end := int(next.Add(part))
				if end-part >= len(rs.Regions) {
					return
				}
				for i := end - part; i < min(end, len(rs.Regions)); i++ {
					f(&rs.Regions[i])
				}
			}
		})
	}
	workers.Wait()
}

// chooseBest sets the last entry that the region must not lose, and the best usable replica with
// the outcome of its log. If --winner names a store, only that replica can be the best.
func (rs *replicaSet) chooseBest(g *RegionReplicas) {
	// Find the highest entry that must count as committed on any replica (ackedEnd). Current leaves
	// out the replicas of abandoned stores, unless there are no others.
	for _, p := range rs.Current(g.Peers) {
		index, term := rs.ackedEnd(p, g.Peers)
		if stranded, strandedTerm := rs.strandedWrite(p, g.Peers); stranded > 0 {
			index, term, g.strandedIndex = stranded, strandedTerm, max(g.strandedIndex, stranded)
		}
		if index > g.ackedIndex {
			g.ackedIndex, g.ackedTerm = index, term
		} else if index == g.ackedIndex {
			g.ackedTerm = max(g.ackedTerm, term)
		}
	}
	winnerStore, named := rs.winners[g.id]
	for _, p := range g.Peers {
		otherIsNamed := named && p.StoreID != winnerStore
		if !rs.IsUsable(p) || otherIsNamed {
			continue
		}
		afterLog := rs.follow(p)
		if g.best == nil || rs.isBetter(g, p, afterLog, g.best, g.Outcome) {
			g.best, g.Outcome = p, afterLog
		}
	}
}

// isBetter tells whether replica a is better than replica b, by report.Rank. ea and eb are the
// outcomes of their logs.
func (rs *replicaSet) isBetter(g *RegionReplicas, a *report.PeerReport, ea outcome,
	b *report.PeerReport,
	eb outcome) bool {
	rank := func(p *report.PeerReport, o outcome, forked bool) report.Rank {
		lacksRecords := rs.whyGaps(p, o) != ""
		if rs.current[a] || rs.current[b] {
			lacksRecords = !rs.current[p]
		}
		return report.Rank{StoreID: p.StoreID, Region: p.Region, Abandoned: rs.Abandoned(p.StoreID),
			Gaps: lacksRecords, Outvoted: p.Outvoted, Forked: forked,
			Contradicted: isContradicted(g, p), Term: o.term, Index: o.Index,
			Snapshot: p.HasSnapshot(), Applied: p.Applied}
	}
	// If the logs have forked, that counts against the replica that clients have not used last.
	// later is positive if they have used a last, and negative for b.
	later := compareLastUse(a, b)
	return rank(a, ea, later < 0).Compare(rank(b, eb, later > 0)) > 0
}

// isContradicted tells whether the log of p contradicts applied or committed entries of another
// survivor. Its entries may come from an earlier leader, and may never have been committed.
func isContradicted(g *RegionReplicas, p *report.PeerReport) bool {
	end, _ := p.LogEnd()
	for _, other := range g.Peers {
		// Rivals are replicas whose descriptors contradict each other, in peers or in range. Their
		// logs are not compared.
		if other == p || areRivals(p, other) {
			continue
		}
		committed, _ := other.CommittedEnd()
		if !logsMayAgree(p, other, min(end, committed)) {
			return true
		}
	}
	return false
}

// joinMergeTeam joins the regions of an unfinished merge into one team. It also adds the replicas
// with an unapplied split or merge to rs.splittingOrMerging.
func (rs *replicaSet) joinMergeTeam(i int) {
	g := &rs.Regions[i]
	join := func(r *raftstate.Region) {
		if r == nil {
			return
		}
		if j := rs.indexOf(r.ID); j >= 0 {
			rs.mergeTeams.join(i, j)
		}
	}
	for _, p := range g.Peers {
		if p.SplitsOrMerges() {
			rs.splittingOrMerging = append(rs.splittingOrMerging, p)
		}
		if rs.Abandoned(p.StoreID) {
			continue
		}
		if p.State == raftstate.Merging && p.MergeState != nil {
			join(p.MergeState.Target)
		}
		// A CommitMerge names its Source. It counts even if it is applied here, because another
		// replica may not have applied it. A PrepareMerge names its Target, and counts while it is
		// unapplied.
		for _, e := range p.Log {
			if e.Admin != nil && e.Admin.Source != nil && rs.hasLiveReplica(e.Admin.Source.ID) {
				join(e.Admin.Source)
			}
			if e.Admin != nil && e.Last > p.Applied {
				join(e.Admin.Target)
			}
		}
	}
}

// hasLiveReplica tells whether a region has live replicas on stores that are not abandoned.
func (rs *replicaSet) hasLiveReplica(id uint64) bool {
	g := rs.survivorsOf(id)
	return g != nil && slices.ContainsFunc(g.Peers, func(p *report.PeerReport) bool {
		return !rs.Abandoned(p.StoreID)
	})
}

// teams is a union-find structure over rs.regions: it joins regions that the plan must change
// together.
type teams []int32

func newTeams(n int) teams {
	t := make(teams, n)
	for i := range t {
		t[i] = int32(i)
	}
	return t
}

// inOneMergeTeam tells whether two regions are the same, or are tied by unfinished merges.
func (rs *replicaSet) inOneMergeTeam(a, b *RegionReplicas) bool {
	return rs.mergeTeams.of(int(a.position)) == rs.mergeTeams.of(int(b.position))
}

// of returns the number of the team that has the region with the index i.
func (t teams) of(i int) int {
	for t[i] != int32(i) {
		i = int(t[i])
	}
	return i
}

func (t teams) join(a, b int) { t[t.of(a)] = int32(t.of(b)) }

// applyOverrides refuses the replicas that the options name, and checks --tombstone and --winner.
func (rs *replicaSet) applyOverrides(n *Diagnostics) {
	for _, t := range rs.Opt.Unreadable {
		rs.Refused[t] = "values of its rows cannot be read"
	}
	for _, t := range rs.Opt.Stuck {
		rs.Refused[t] = "it cannot apply its log entries"
	}
	for _, t := range rs.Opt.Tombstones {
		if rs.survivorsOf(t.Region).PeerOn(t.Store) == nil {
			n.AddProblem(&problem.BadOverride{Option: "tombstone", Region: t.Region, Store: t.Store,
				Reason: "there is no live peer of this region on this store"})
			continue
		}
		rs.Refused[t] = "--tombstone names it"
	}
	for _, id := range rs.Opt.Recreate {
		g := rs.survivorsOf(id)
		if g == nil || len(g.Peers) == 0 {
			n.AddProblem(&problem.BadOverride{Option: "recreate", Region: id,
				Reason: "no store has a live peer of this region"})
			continue
		}
		for _, p := range g.Peers {
			at := report.RegionStore{Region: id, Store: p.StoreID}
			rs.Refused[at] = "--recreate names its region"
		}
	}
	for _, id := range slices.Sorted(maps.Keys(rs.Opt.Winners)) {
		s := rs.Opt.Winners[id]
		p, why := rs.survivorsOf(id).PeerOn(s), ""
		switch {
		case p == nil:
			why = "there is no live peer of this region on this store"
		case !rs.IsUsable(p):
			why = "this copy cannot be kept: " + rs.whyUnusable(p)
		default:
			rs.winners[id] = s
			continue
		}
		n.AddProblem(&problem.BadOverride{Option: "winner", Region: id, Store: s, Reason: why})
	}
}
