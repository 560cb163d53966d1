package decide

import (
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/pdstate"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/consistent"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// ends is the evidence for how far the kept replicas reach in time.
type ends struct {
	// skewed: the stores are copies of different moments, or their disks have lost synced writes.
	// Then even a majority can lack committed entries.
	skewed     bool
	logDamaged map[uint64]bool // by store
	repaired   bool            // an earlier repair has left a doubt
	site       *plan.PDReport  // if all stores of one site of DR Auto-Sync are left

	// See consistent.Evidence.
	stores    map[uint64]consistent.Store
	behind    []consistent.Replica
	undecided []consistent.Undecided

	lags, locked map[*piece]mvcc.TS  // see Lacks and Locked of consistent.Replica
	lacking      map[pieceTable]bool // the tables of these writes
	tears        []tear
	lockCommits  map[mvcc.TS]mvcc.TS // committed transactions that have locks, by start_ts

	doubts []doubt // the result of all this evidence

	completed, stuck int // see plan.Consistency
}

type pieceTable struct {
	x     *piece
	table int64
}

// findEnds sums up what the reports say about whole stores.
func (pl *planner) findEnds() {
	pl.findStoreEnds()
	e := &pl.ends
	e.stores, e.behind = pl.storeEnds(), pl.replicasBehind()
	for i := 0; i < len(pl.groups) && !e.skewed; i++ {
		e.skewed = pl.minorityCommit(&pl.groups[i])
	}
}

// findStoreEnds is the part of findEnds that needs no groups.
func (pl *planner) findStoreEnds() {
	e := &pl.ends
	*e = ends{logDamaged: map[uint64]bool{}, site: pl.WholeSite(), lags: map[*piece]mvcc.TS{},
		locked: map[*piece]mvcc.TS{}, lacking: map[pieceTable]bool{},
		lockCommits: map[mvcc.TS]mvcc.TS{}}
	for _, s := range pl.in.Stores {
		e.repaired = e.repaired || !s.Earlier.HoldsWithoutGC()
		e.logDamaged[s.StoreID] = s.HasLogDamage()
	}
	for _, p := range pl.in.Peers {
		// TiKV may apply entries before it has logged them, but then it starts again.
		if p.Live() && p.State != raftstate.Applying && p.Commit > p.Last && p.Stops() != "" {
			e.logDamaged[p.StoreID] = true
		}
	}
}

// storeEnds returns how each store ends.
func (pl *planner) storeEnds() map[uint64]consistent.Store {
	out, open := map[uint64]consistent.Store{}, map[uint64]*consistent.Recent{}
	for _, s := range pl.in.Stores {
		out[s.StoreID], open[s.StoreID] = consistent.Store{Last: s.NewestCommit},
			new(consistent.Recent)
	}
	busy := map[uint64]mvcc.TS{}
	peersOf, g := pl.in.PeersOf(), group{}
	for i, a := range pl.in.Activity {
		if i == 0 || a.RegionID != g.id {
			g.id, g.peers = a.RegionID, peersOf(a.RegionID)
		}
		p := g.peerOn(a.StoreID)
		if p == nil || !p.Live() {
			continue
		}
		out[a.StoreID] = (consistent.Store{Last: max(out[a.StoreID].Last, a.Mark)})
		if p.Quiet() {
			continue
		}
		open[a.StoreID].Add(a.Mark)
		if a.Busy {
			busy[a.StoreID] = max(busy[a.StoreID], a.Mark)
		}
	}
	for id, s := range out {
		if open[id].Busy() { // many replicas with few writes each
			busy[id] = open[id].Mark()
		}
		s.Streaming = busy[id] > consistent.Before(s.Last, consistent.Window)
		out[id] = s
	}
	return out
}

// replicasBehind returns the replicas that lack writes which the best one of their region has.
func (pl *planner) replicasBehind() (out []consistent.Replica) {
	for i := range pl.groups {
		g := &pl.groups[i]
		if g.best == nil {
			continue
		}
		best := pl.in.ActivityOf(g.id, g.best.StoreID)
		for _, p := range pl.Current(g.peers) {
			last := max(p.Last, p.Applied)
			r := replicaEnd(p, pl.in.ActivityOf(g.id, p.StoreID))
			if g.best.Applied <= last || best.Mark <= r.Mark {
				continue
			}
			// The leader truncates entries that a follower lacks only after a long lag.
			r.Short = g.best.Truncated.Index > last &&
				r.Mark >= consistent.Before(best.Mark, consistent.Reach)
			r.Lacks = best.Mark
			for _, e := range g.best.EntriesAbove(last) {
				if w := e.Write; w != nil && max(w.MaxCommitTS, w.MaxStartTS) > r.Mark {
					r.Lacks = min(r.Lacks, max(w.MaxCommitTS, w.MaxStartTS))
				}
			}
			out = append(out, r)
		}
	}
	return out
}

func replicaEnd(p *plan.PeerReport, a plan.Activity) consistent.Replica {
	return consistent.Replica{Store: p.StoreID, Mark: a.Mark, CutOff: a.Busy && !p.Quiet(),
		Pause: time.Duration(a.PauseMS) * time.Millisecond}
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
		if x := &pl.pieces[i]; !x.packed && (pl.closed(x) != mvcc.MaxTS || !pl.asReported(x)) {
			return true
		}
	}
	return false
}

// activity returns the activity of the replica that serves a piece; zero if it has no recent one.
func (pl *planner) activity(x *piece) plan.Activity {
	a := pl.in.ActivityOf(x.p.RegionID, x.p.StoreID)
	for _, g := range x.p.EntriesAbove(pl.follow(x.p).index) {
		if g.Write != nil && g.Last <= x.p.Commit { // the result lacks these entries
			a.Mark = min(a.Mark, g.Write.MinTS())
		}
	}
	return a
}

// rangeAt describes the end of the replica that serves a piece. It is false if that lacks nothing.
func (pl *planner) rangeAt(x *piece, newest mvcc.TS) (consistent.Range, bool) {
	e := &pl.ends
	r := consistent.Range{Span: x.span(), Closed: pl.closed(x)}
	if _, old := pl.stale[string(x.start)]; old {
		r.Closed = 0
	}
	if r.Closed == mvcc.MaxTS && e.lags[x] == 0 {
		return r, false
	}
	a := pl.activity(x)
	r.Replica = replicaEnd(x.p, a)
	r.CutOff, r.Lacks, r.Locked = r.CutOff || a.Busy && x.child, e.lags[x], e.locked[x]
	async := e.site != nil && e.site.DRState != "sync" && r.Closed != mvcc.MaxTS
	if short := pl.short(x); short && r.Mark >= consistent.Before(newest, consistent.Reach) {
		r.Short = true
	} else if r.Lacks == 0 && (short || async && !x.p.Quiet()) {
		r.Lacks = newest
	}
	for _, p := range x.g.peers {
		if p != x.p {
			r.Others = append(r.Others, p.StoreID)
		}
	}
	return r, true
}

// newest returns the newest commit_ts of the result.
func (pl *planner) newest() (ts mvcc.TS) {
	for _, s := range pl.in.Stores {
		ts = max(ts, s.NewestCommit)
	}
	for _, commit := range pl.ends.lockCommits {
		ts = max(ts, commit)
	}
	return max(ts, pl.packedCommit, newestUnapplied(pl.in.Peers))
}

// newestUnapplied returns the newest commit_ts in the unapplied entries of some peers.
func newestUnapplied(peers []*plan.PeerReport) (ts mvcc.TS) {
	for _, p := range peers {
		for _, g := range p.EntriesAbove(p.Applied) {
			if g.Write != nil {
				ts = max(ts, g.Write.MaxCommitTS)
			}
		}
	}
	return ts
}
