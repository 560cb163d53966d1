package decide

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/pdstate"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/consistent"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// ends is the evidence for how far the kept replicas reach in time.
type ends struct {
	// skewed: the stores are copies of different moments, or their disks have lost synced writes.
	// Then even a majority can lack committed entries.
	skewed     bool
	logDamaged map[uint64]bool    // by store
	busy       map[uint64]bool    // stores that were being written when they stopped
	lagging    map[uint64]mvcc.TS // see consistent.Evidence
	repaired   bool               // an earlier repair has left a doubt
	site       *plan.PDReport     // if all stores of one site of DR Auto-Sync are left

	lags        map[*piece]mvcc.TS // see consistent.Range
	tears       []tear
	undecided   []consistent.Undecided
	lockCommits map[mvcc.TS]mvcc.TS // committed transactions that have locks, by start_ts

	time *consistent.Time // the result of all this evidence

	completed, stuck int // see plan.Consistency
}

// findEnds sums up what the reports say about whole stores.
func (pl *planner) findEnds() {
	e := &pl.ends
	*e = ends{logDamaged: map[uint64]bool{}, busy: map[uint64]bool{}, site: pl.WholeSite(),
		lagging: map[uint64]mvcc.TS{}, lags: map[*piece]mvcc.TS{},
		lockCommits: map[mvcc.TS]mvcc.TS{}}
	for _, s := range pl.in.Stores {
		e.repaired = e.repaired || s.Earlier != nil
		e.logDamaged[s.StoreID] = slices.ContainsFunc(s.Problems, func(p problem.JSON) bool {
			return p.Name == (*problem.RaftLogDamage)(nil).Name()
		})
	}
	for _, p := range pl.in.Peers {
		// TiKV may apply entries before it has logged them, but then it starts again.
		if p.Live() && p.State != raftstate.Applying && p.Commit > p.Last && p.Stops() != "" {
			e.logDamaged[p.StoreID] = true
		}
	}
	for at, a := range pl.in.Activity {
		g := pl.group(at.Region)
		p := g.peerOn(at.Store)
		if p == nil || !a.Busy || p.Quiet() {
			continue
		}
		if a.Mark >= consistent.Before(pl.horizon(at.Store), consistent.Window) {
			e.busy[at.Store] = true
		}
		if g.best != nil && g.best.Applied > max(p.Last, p.Applied) {
			e.lagging[at.Store] = min(cmp.Or(e.lagging[at.Store], mvcc.MaxTS), a.Mark)
		}
	}
	for i := 0; i < len(pl.groups) && !e.skewed; i++ {
		e.skewed = pl.minorityCommit(&pl.groups[i])
	}
}

// horizon returns the newest timestamp on a store. The store was running until then.
func (pl *planner) horizon(store uint64) mvcc.TS { return pl.Store(store).MaxTS }

// minorityCommit tells whether an entry is committed although no majority can have it. That is
// impossible if all stores are as their servers left them.
func (pl *planner) minorityCommit(g *group) bool {
	known := uint64(raftstate.InitLogIndex)
	for _, p := range g.peers {
		if p.Region.Epoch.ConfVer != g.peers[0].Region.Epoch.ConfVer {
			return false // another majority may have committed it
		}
		known = max(known, p.Applied, p.Commit)
	}
	return g.best != nil && len(g.outcome.steps) == 0 &&
		!plan.Quorum(g.best.Region, func(q raftstate.Peer) bool {
			p := g.peerOn(q.StoreID)
			if p == nil || !pl.remembers(g, q) {
				return true
			}
			end, _ := p.LogEnd()
			return end >= known
		})
}

// remembers tells whether the result has every entry that a peer has acknowledged, if the region
// has committed it.
func (pl *planner) remembers(g *group, q raftstate.Peer) bool {
	s, p := pl.Store(q.StoreID), g.peerOn(q.StoreID)
	switch {
	case s == nil || pl.Abandoned(q.StoreID) || pl.ends.logDamaged[q.StoreID]:
		return false
	case p == nil: // it has not been created yet, or it was deleted
		return !s.Damaged && !s.MendDeleted && pl.canBeCreated(g.id, q, g.best.Region.Epoch)
	}
	own, _ := p.Region.PeerOn(p.StoreID)
	end, term := p.LogEnd()
	return own.ID == q.ID && (!p.NoRaft || end <= raftstate.InitLogIndex) &&
		(end <= g.outcome.index || term < g.outcome.term)
}

// short tells whether a piece is known to lack committed log entries.
func (pl *planner) short(x *piece) bool {
	return x.p != x.g.best || !x.whole() || slices.ContainsFunc(pl.Current(x.g.peers),
		func(p *plan.PeerReport) bool { return max(p.Applied, p.Commit) > x.g.outcome.index })
}

// closed returns the time up to which a piece has all committed entries, because a survivor is in
// every majority. It is mvcc.MaxTS if the piece lacks nothing, and 0 if nothing is proven.
func (pl *planner) closed(x *piece) mvcc.TS {
	if x.claim == nil || pl.short(x) {
		return 0
	}
	g, e := x.g, &pl.ends
	now, _ := g.outcome.region(x.p, g.outcome.index)
	if !e.skewed && pl.siteRemembers(g, now) && pl.siteRemembers(g, x.p.Region) {
		return mvcc.MaxTS
	}
	// knownUntil tells whether each majority has a survivor that was running at ts.
	knownUntil := func(ts mvcc.TS) bool {
		away := func(q raftstate.Peer) bool {
			return !pl.remembers(g, q) || pl.horizon(q.StoreID) < ts
		}
		return !plan.Quorum(now, away) && (now == x.p.Region || !plan.Quorum(x.p.Region, away))
	}
	// The earlier repair has made the survivor the only voter.
	if e.repaired && plan.Quorum(now, func(q raftstate.Peer) bool {
		return q.StoreID == x.p.StoreID
	}) || !knownUntil(0) {
		return 0
	}
	if !e.skewed {
		return mvcc.MaxTS
	}
	until := mvcc.TS(0)
	for _, p := range g.peers {
		if h := pl.horizon(p.StoreID); h > until && knownUntil(h) {
			until = h
		}
	}
	return until
}

// siteRemembers tells whether DR Auto-Sync proves that the result has all committed entries of a
// region. In the state sync, a commit needs a voter of each site that has voters. Any voter of the
// site may have been that one, and learners never count.
func (pl *planner) siteRemembers(g *group, r *raftstate.Region) bool {
	pd := pl.ends.site
	if pd == nil || pd.DRState != "sync" || pd.DRReserve != "" {
		return false
	}
	sites, all := pd.Left.Sites, map[string]bool{}
	for _, q := range r.Peers {
		i := slices.IndexFunc(pd.Stores, func(s pdstate.Store) bool { return s.ID == q.StoreID })
		if i >= 0 && q.Role != raftstate.Learner {
			site := pd.Stores[i].Labels[sites.LabelKey]
			before, seen := all[site]
			all[site] = (before || !seen) && pl.remembers(g, q)
		}
	}
	return all[sites.Primary] || all[sites.DR]
}

// mayLag tells whether any kept replica may lack committed entries or rows.
func (pl *planner) mayLag() bool {
	for i := range pl.pieces {
		if x := &pl.pieces[i]; pl.closed(x) != mvcc.MaxTS || !pl.asReported(x) {
			return true
		}
	}
	return false
}

// activity returns the activity of the replica that serves a piece; zero if it has no recent one.
func (pl *planner) activity(x *piece) plan.Activity {
	a := pl.in.Activity[plan.RegionStore{Region: x.p.RegionID, Store: x.p.StoreID}]
	for _, g := range x.p.EntriesAbove(pl.follow(x.p).index) {
		if g.Write != nil && g.Last <= x.p.Commit { // the result lacks these entries
			a.Mark = min(a.Mark, g.Write.MinTS())
		}
	}
	return a
}

// rangeAt describes the end of the replica that serves a piece.
func (pl *planner) rangeAt(x *piece, newest mvcc.TS) consistent.Range {
	a, e := pl.activity(x), &pl.ends
	r := consistent.Range{Span: plan.Span{Start: x.start, End: x.end}, Store: x.p.StoreID,
		Mark: a.Mark, Busy: a.Busy, Quiet: x.p.Quiet() && !x.child, Closed: pl.closed(x),
		Lags: e.lags[x]}
	async := e.site != nil && e.site.DRState != "sync" && r.Closed != mvcc.MaxTS
	if r.Lags == 0 && (pl.short(x) || async && !r.Quiet) {
		r.Lags = newest
	}
	for _, p := range x.g.peers {
		if !e.busy[p.StoreID] { // an idle store looks like one that has stopped
			r.Stopped = 0
			break
		}
		r.Stopped = max(r.Stopped, pl.horizon(p.StoreID))
	}
	return r
}

// newest returns the newest commit_ts of the result.
func (pl *planner) newest() (ts mvcc.TS) {
	for _, s := range pl.in.Stores {
		ts = max(ts, s.NewestCommit)
	}
	for _, p := range pl.in.Peers {
		for _, g := range p.EntriesAbove(p.Applied) {
			if g.Write != nil {
				ts = max(ts, g.Write.MaxCommitTS)
			}
		}
	}
	for _, commit := range pl.ends.lockCommits {
		ts = max(ts, commit)
	}
	return ts
}
