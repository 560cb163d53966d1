package decide

import (
	"cmp"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// group holds the surviving replicas of one region id.
type group struct {
	id    uint64
	at    int32              // its index in planner.groups and planner.teams
	won   int32              // pieces that replicas of this region won in the sweep
	peers []*plan.PeerReport // live, with a range; by store

	// best is the replica that the region keeps; nil: no replica is usable.
	best    *plan.PeerReport
	outcome outcome // of best
	// known is the last log entry that must not be lost: see ackedEnd.
	known     uint64
	knownTerm uint64

	// See uncover: it gets keys back from a region that began empty; it is such a region; rows of
	// it are lost, because both have rows at the same keys.
	uncovered, covered, losesRows bool

	keeps        *piece // the piece that the region keeps; nil: best won no piece of its own range
	obsolete     bool   // newer regions have taken over all its keys
	whyUnhealthy string // see findWhyUnhealthy; "": it needs no repair
	awaitsSplit  bool   // unapplied splits in other logs create replicas of it
	commits      bool   // the plan commits locks in its data
	touched      bool   // the plan changes it
	joins        bool   // its kept replica takes rows from others

	cause       plan.CauseKind // of whyUnhealthy
	lostEntries []plan.LostEntries
}

// index sorts the peers into groups by region id.
func (pl *planner) index() {
	n := 0
	for range pl.in.Regions() {
		n++
	}
	pl.groups = make([]group, 0, n)
	for r := range pl.in.Regions() {
		pl.groups = append(pl.groups, group{id: r.ID, at: int32(len(pl.groups)), peers: r.Live})
		if len(r.Bare) > 0 {
			pl.bare[r.ID] = r.Bare
		}
	}
	pl.teams = newTeams(n)
}

// tombs returns the tombstones of a region.
func (pl *planner) tombs(id uint64) []plan.Tombstone {
	i, _ := slices.BinarySearchFunc(pl.in.Tombs, id, func(t plan.Tombstone, id uint64) int {
		return cmp.Compare(t.RegionID, id)
	})
	j := i
	for j < len(pl.in.Tombs) && pl.in.Tombs[j].RegionID == id {
		j++
	}
	return pl.in.Tombs[i:j]
}

// place returns the index of a region in pl.groups; -1 if no survivor has the region.
func (pl *planner) place(id uint64) int {
	i := sort.Search(len(pl.groups), func(i int) bool { return pl.groups[i].id >= id })
	if i < len(pl.groups) && pl.groups[i].id == id {
		return i
	}
	if pl.in.Packed.Has(id) {
		pl.needs.add(id)
	}
	return -1
}

// group returns the survivors of a region; nil if there are none.
func (pl *planner) group(id uint64) *group {
	if i := pl.place(id); i >= 0 {
		return &pl.groups[i]
	}
	return nil
}

// peerOn returns the live peer of a region on a store; nil if there is none.
func (g *group) peerOn(store uint64) *plan.PeerReport {
	if g == nil {
		return nil
	}
	for _, p := range g.peers {
		if p.StoreID == store {
			return p
		}
	}
	return nil
}

// usable tells whether the region can keep a replica: the data are complete. Its log may be
// damaged.
func (pl *planner) usable(p *plan.PeerReport) bool {
	own, here := p.Region.PeerOn(p.StoreID)
	if !here || own.IsWitness || pl.refused[plan.RegionStore{Region: p.RegionID,
		Store: p.StoreID}] != "" {
		return false
	}
	return p.HasSnapshot() || p.Usable && (p.State == raftstate.Normal ||
		p.State == raftstate.Merging)
}

// whyNot returns why a replica is not usable.
func (pl *planner) whyNot(p *plan.PeerReport) string {
	return cmp.Or(pl.refused[plan.RegionStore{Region: p.RegionID, Store: p.StoreID}], p.Reason,
		"it has no data")
}

// eachGroup calls f for all groups, several at the same time. f must change nothing but its group.
func (pl *planner) eachGroup(f func(*group)) {
	const threads, part = 8, 1024
	var next atomic.Int64
	var workers sync.WaitGroup
	for range threads {
		workers.Go(func() {
			for {
				end := int(next.Add(part))
				if end-part >= len(pl.groups) {
					return
				}
				for i := end - part; i < min(end, len(pl.groups)); i++ {
					f(&pl.groups[i])
				}
			}
		})
	}
	workers.Wait()
}

// examine chooses the best replica of each region, and follows its log.
func (pl *planner) examine() {
	pl.eachGroup(pl.examineGroup)
	for i := range pl.groups {
		pl.link(i)
	}
}

func (pl *planner) examineGroup(g *group) {
	for _, p := range pl.Current(g.peers) {
		if i, t := pl.ackedEnd(p, g.peers); i > g.known || i == g.known && t > g.knownTerm {
			g.known, g.knownTerm = i, t
		}
	}
	s, named := pl.winners[g.id]
	for _, p := range g.peers {
		if !pl.usable(p) || named && p.StoreID != s {
			continue
		}
		if e := pl.follow(p); g.best == nil || pl.better(g, p, e, g.best, g.outcome) {
			g.best, g.outcome = p, e
		}
	}
}

// better tells whether replica a is better than replica b, by plan.Rank. ea and eb are the outcomes
// of their logs.
func (pl *planner) better(g *group, a *plan.PeerReport, ea outcome, b *plan.PeerReport,
	eb outcome) bool {
	rank := func(p *plan.PeerReport, o outcome, forked bool) plan.Rank {
		return plan.Rank{StoreID: p.StoreID, Region: p.Region, Abandoned: pl.Abandoned(p.StoreID),
			Gaps: pl.gaps(p, o) != "", Outvoted: p.Outvoted, Forked: forked,
			Contradicted: contradicted(g, p), Term: o.term, Index: o.index,
			Snapshot: p.HasSnapshot(), Applied: p.Applied}
	}
	later := usedLater(a, b)
	return rank(a, ea, later < 0).Compare(rank(b, eb, later > 0)) > 0
}

// contradicted tells whether the log of p contradicts applied or committed entries of another
// survivor. Its entries may come from an earlier leader, and may never have been committed.
func contradicted(g *group, p *plan.PeerReport) bool {
	end, _ := p.LogEnd()
	for _, o := range g.peers {
		if o == p || rivals(p, o) {
			continue
		}
		held, _ := o.CommittedEnd()
		if !sameLog(p, o, min(end, held)) {
			return true
		}
	}
	return false
}

// link joins the regions of an unfinished merge into one team.
func (pl *planner) link(i int) {
	g := &pl.groups[i]
	join := func(r *raftstate.Region) {
		if r == nil {
			return
		}
		if j := pl.place(r.ID); j >= 0 {
			pl.teams.join(i, j)
		}
	}
	for _, p := range g.peers {
		if p.SplitsOrMerges() {
			pl.splits = append(pl.splits, p)
		}
		if pl.Abandoned(p.StoreID) {
			continue
		}
		if p.State == raftstate.Merging && p.MergeState != nil {
			join(p.MergeState.Target)
		}
		// Another replica may not have applied a merge that this one has applied.
		for _, e := range p.Log {
			if e.Admin != nil && e.Admin.Source != nil && pl.here(e.Admin.Source.ID) {
				join(e.Admin.Source)
			}
			if e.Admin != nil && e.Last > p.Applied {
				join(e.Admin.Target)
			}
		}
	}
}

// here tells whether a region has live replicas on stores that are not abandoned.
func (pl *planner) here(id uint64) bool {
	g := pl.group(id)
	return g != nil && slices.ContainsFunc(g.peers, func(p *plan.PeerReport) bool {
		return !pl.Abandoned(p.StoreID)
	})
}

// teams is a union-find structure over pl.groups: it joins regions that the plan must change
// together.
type teams []int32

func newTeams(n int) teams {
	t := make(teams, n)
	for i := range t {
		t[i] = int32(i)
	}
	return t
}

func (t teams) of(i int) int {
	for t[i] != int32(i) {
		i = int(t[i])
	}
	return i
}

func (t teams) join(a, b int) { t[t.of(a)] = int32(t.of(b)) }
