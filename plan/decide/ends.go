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

// This file proves that a kept replica has all committed entries. Each committed entry was on a
// majority. If one of three stores is lost, each majority includes a survivor, so the surviving
// logs have all entries. If two are lost, they may have committed entries that no survivor has
// seen.
//
// "The result" is the cluster after the repair.
//
// For a region g, g.best is the replica to keep, and g.outcome is its state after its unapplied
// entries. plan.Quorum(region, f) tells whether the peers for which f is true are a majority.
//
// If there is no proof, the planner must estimate when a replica stopped getting writes. This file
// also collects the evidence for that:
//   - Mark is the newest timestamp of a replica.
//   - Busy means that the region was written continuously until its mark.
//   - Quiet means that the log shows an idle region, usually by a CompactLog after the last write.
//     A busy replica that is not quiet may have been cut off from its leader.

// logEnds is the evidence for how far the kept replicas reach in time. A replica may lack the last
// entries that lost stores have committed without it. findEnds sets all fields.
type logEnds struct {
	*input
	replicas *replicaSet
	keys     *keyMap

	// skewed: the stores are copies of different moments, or their disks have lost synced writes.
	// Then even a majority can lack committed entries.
	skewed bool
	// logDamaged has the stores whose raft logs may lack entries that they have acknowledged.
	logDamaged map[uint64]bool
	// earlierRepairLeftDoubts: an earlier repair could not prove that transactions are whole.
	earlierRepairLeftDoubts bool
	// site is the report of PD if all stores of one site of DR Auto-Sync are left; otherwise nil.
	site *plan.PDReport

	// stores has the last write of each store, and laggingReplicas has the replicas that lack
	// writes of their region. consistent.Find takes both as signs of a lag.
	stores          map[uint64]consistent.Store
	laggingReplicas []consistent.Replica
	// earlyTears are keys that a committed transaction has written, but whose replica had stopped
	// before the transaction began.
	earlyTears []tear
}

// findEnds sums up the evidence about the ends of the raft logs. It uses only the reports, and asks
// the stores no questions.
func findEnds(replicas *replicaSet, keys *keyMap) *logEnds {
	le := newLogEnds(replicas, keys)
	le.stores, le.laggingReplicas = le.storeEnds(), le.replicasBehind()
	for i := 0; i < len(replicas.groups) && !le.skewed; i++ {
		le.skewed = le.hasMinorityCommit(&replicas.groups[i])
	}
	le.findEarlyTears()
	return le
}

// newLogEnds is the part of findEnds that needs no groups and no keys.
func newLogEnds(replicas *replicaSet, keys *keyMap) *logEnds {
	le := &logEnds{input: replicas.input, replicas: replicas, keys: keys,
		logDamaged: map[uint64]bool{}, site: replicas.WholeSite()}
	for _, s := range le.reports.Stores {
		le.earlierRepairLeftDoubts = le.earlierRepairLeftDoubts || !s.Earlier.HoldsWithoutGC()
		le.logDamaged[s.StoreID] = s.HasLogDamage()
	}
	for _, p := range le.reports.Peers {
		// A commit index beyond the log is not always damage: TiKV may apply entries before it has
		// logged them. It is damage if TiKV cannot run the replica. Stops then gives a reason.
		if p.Live() && p.State != raftstate.Applying && p.Commit > p.Last && p.Stops() != "" {
			le.logDamaged[p.StoreID] = true
		}
	}
	return le
}

// storeEnds returns the time of each store's last write, by store id. It sets Streaming if the
// store was still written continuously shortly before that time. The workload has then probably
// gone on without the store.
func (le *logEnds) storeEnds() map[uint64]consistent.Store {
	// Quiet replicas do not count for Streaming. The others can show continuous writes in two ways:
	// one replica is busy, or the marks of many replicas lie close together. For each store, marks
	// collects these marks, and busyUntil has the end of the continuous writes.
	out, marks := map[uint64]consistent.Store{}, map[uint64]*consistent.Recent{}
	for _, s := range le.reports.Stores {
		out[s.StoreID] = consistent.Store{Last: s.NewestCommit}
		marks[s.StoreID] = new(consistent.Recent)
	}
	busyUntil := map[uint64]mvcc.TS{}
	peersOf, g := le.reports.PeersOf(), group{}
	for i, a := range le.reports.Activity {
		// Look the peers up only when the region changes.
		if i == 0 || a.RegionID != g.id {
			g = group{id: a.RegionID, peers: peersOf(a.RegionID)}
		}
		p := g.peerOn(a.StoreID)
		if p == nil || !p.Live() {
			continue
		}
		out[a.StoreID] = (consistent.Store{Last: max(out[a.StoreID].Last, a.Mark)})
		if p.Quiet() {
			continue
		}
		marks[a.StoreID].Add(a.Mark)
		if a.Busy {
			busyUntil[a.StoreID] = max(busyUntil[a.StoreID], a.Mark)
		}
	}
	for id, s := range out {
		if marks[id].Busy() { // many replicas with few writes each
			busyUntil[id] = marks[id].Mark()
		}
		s.Streaming = busyUntil[id] > consistent.Before(s.Last, consistent.Window)
		out[id] = s
	}
	return out
}

// replicasBehind returns the replicas that lack writes which the best one of their region has.
func (le *logEnds) replicasBehind() (out []consistent.Replica) {
	for i := range le.replicas.groups {
		g := &le.replicas.groups[i]
		if g.best == nil {
			continue
		}
		best := le.reports.ActivityOf(g.id, g.best.StoreID)
		for _, p := range le.Current(g.peers) {
			last := max(p.Last, p.Applied)
			r := replicaEnd(p, le.reports.ActivityOf(g.id, p.StoreID))
			if g.best.Applied <= last || best.Mark <= r.Mark {
				continue
			}
			// Short says that the replica has stopped right at its mark, and was not just idle. The
			// sign is that the best replica has truncated the missing entries, which happens only
			// after a long lag. But a silence of more than Reach may be a workload that had ended.
			r.Short = g.best.Truncated.Index > last &&
				r.Mark >= consistent.Before(best.Mark, consistent.Reach)
			// Date the oldest missing write by the log of the best replica, or else by its mark.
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

// replicaEnd describes the last write of a replica. It counts as cut off if it was busy, and its
// log ends amid writes.
func replicaEnd(p *plan.PeerReport, a plan.Activity) consistent.Replica {
	return consistent.Replica{Store: p.StoreID, Mark: a.Mark, CutOff: a.Busy && !p.Quiet(),
		Pause: time.Duration(a.PauseMS) * time.Millisecond}
}

// hasMinorityCommit tells whether an entry of a region is committed, although no majority can have
// it. Raft never does that. So the stores are copies of different moments, or have lost synced
// writes. A peer whose log is missing or unreliable counts as if it had the entry.
func (le *logEnds) hasMinorityCommit(g *group) bool {
	committed := uint64(raftstate.InitLogIndex)
	for _, p := range g.peers {
		if p.Region.Epoch.ConfVer != g.peers[0].Region.Epoch.ConfVer {
			return false // another majority may have committed it
		}
		committed = max(committed, p.Applied, p.Commit)
	}
	mayHaveEntry := func(q raftstate.Peer) bool {
		p := g.peerOn(q.StoreID)
		if p == nil || !le.remembers(g, q) {
			return true
		}
		end, _ := p.LogEnd()
		return end >= committed
	}
	return g.best != nil && len(g.outcome.changes) == 0 && !plan.Quorum(g.best.Region, mayHaveEntry)
}

// remembers tells whether the kept replica provably has each committed entry that the peer q has
// ever acknowledged. If each majority includes such a peer, no committed entry is lost. There is no
// proof if the store of q is lost or abandoned, or has damaged raft logs.
func (le *logEnds) remembers(g *group, q raftstate.Peer) bool {
	s, p := le.Store(q.StoreID), g.peerOn(q.StoreID)
	switch {
	case s == nil || le.Abandoned(q.StoreID) || le.logDamaged[q.StoreID]:
		return false
	case p == nil:
		// A peer that TiKV has yet to create has acknowledged nothing. But damage, a mend or a
		// tombstone can mean that the peer has existed.
		return !s.Damaged && !s.MendDeleted &&
			le.replicas.canBeCreated(g.id, q, g.best.Region.Epoch)
	}
	own, _ := p.Region.PeerOn(p.StoreID)
	end, term := p.LogEnd()
	// The replica must be that peer, and must not have lost its raft state. Its log must end within
	// the kept log (g.outcome), or in an older term: then its further entries were never committed.
	lostRaftState := p.NoRaft && end > raftstate.InitLogIndex
	coveredByKeptLog := end <= g.outcome.index || term < g.outcome.term
	return own.ID == q.ID && !lostRaftState && coveredByKeptLog
}

// lacksCommitted tells whether a piece is known to lack committed log entries. Three signs show
// that:
//   - Its replica is not the best one of its region.
//   - Another replica has won a part of its range, so it has missed a split or a merge.
//   - A survivor knows of a committed entry after the last one that the plan keeps.
func (le *logEnds) lacksCommitted(x *piece) bool {
	return x.replica != x.group.best || !x.isEntireClaim() ||
		slices.ContainsFunc(le.Current(x.group.peers),
			func(p *plan.PeerReport) bool {
				return max(p.Applied, p.Commit) > x.group.outcome.index
			})
}

// completeUntil returns the time up to which a piece has all committed entries, because a survivor
// is in every majority. It is mvcc.MaxTS if the piece lacks nothing, and 0 if nothing is proven.
func (le *logEnds) completeUntil(x *piece) mvcc.TS {
	if !x.hasReplica() || le.lacksCommitted(x) {
		return 0
	}
	g := x.group
	afterLog, _ := g.outcome.region(x.replica, g.outcome.index)
	// skewed means that the stores are of different moments. Each proof must hold for the peer
	// lists before and after the unapplied entries.
	if !le.skewed && le.siteRemembers(g, afterLog) && le.siteRemembers(g, x.replica.Region) {
		return mvcc.MaxTS
	}
	// knownUntil tells whether each majority has a survivor that was running at ts.
	knownUntil := func(ts mvcc.TS) bool {
		away := func(q raftstate.Peer) bool {
			return !le.remembers(g, q) || le.lastRunning(q.StoreID) < ts
		}
		return !plan.Quorum(afterLog, away) &&
			(afterLog == x.replica.Region || !plan.Quorum(x.replica.Region, away))
	}
	// An earlier repair that has left doubts may have removed voters with more entries. So nothing
	// is proven if the kept replica is now a majority by itself.
	isKept := func(q raftstate.Peer) bool { return q.StoreID == x.replica.StoreID }
	if le.earlierRepairLeftDoubts && plan.Quorum(afterLog, isKept) {
		return 0
	}
	// Nor is anything proven if the peers for which remembers is false are a majority.
	const anyTime = 0
	if !knownUntil(anyTime) {
		return 0
	}
	if !le.skewed {
		return mvcc.MaxTS
	}
	// Each store vouches only for the time in which it ran. Find the latest time that is covered.
	until := mvcc.TS(0)
	for _, p := range g.peers {
		if stoppedAt := le.lastRunning(p.StoreID); stoppedAt > until && knownUntil(stoppedAt) {
			until = stoppedAt
		}
	}
	return until
}

// siteRemembers tells whether DR Auto-Sync proves that the result has all committed entries of a
// region. In the state sync, a commit needs a voter of each site that has voters. Any voter of the
// site may have been that one, and learners never count.
func (le *logEnds) siteRemembers(g *group, r *raftstate.Region) bool {
	pd := le.site
	// DRReserve is set if PD may have lost a later state.
	if pd == nil || pd.DRState != "sync" || pd.DRReserve != "" {
		return false
	}
	// all tells for each site whether each of its voters remembers.
	sites, all := pd.Left.Sites, map[string]bool{}
	for _, q := range r.Peers {
		i := slices.IndexFunc(pd.Stores, func(s pdstate.Store) bool { return s.ID == q.StoreID })
		if i >= 0 && q.Role != raftstate.Learner {
			site := pd.Stores[i].Labels[sites.LabelKey]
			before, seen := all[site]
			all[site] = (before || !seen) && le.remembers(g, q)
		}
	}
	return all[sites.Primary] || all[sites.DR]
}

// mayLag tells whether any kept replica may lack committed entries or rows.
func (le *logEnds) mayLag() bool {
	for i := range le.keys.pieces {
		if x := &le.keys.pieces[i]; !x.packed &&
			(le.completeUntil(x) != mvcc.MaxTS || !le.replicas.isAsReported(x)) {
			return true
		}
	}
	return false
}

// activity returns when the replica of a piece was last written; zero if it has no recent writes.
// The reported mark includes all committed entries. If the repair cannot apply some of them,
// activity lowers the mark to their oldest timestamp.
func (rs *replicaSet) activity(x *piece) plan.Activity {
	a := rs.reports.ActivityOf(x.replica.RegionID, x.replica.StoreID)
	for _, entries := range x.replica.EntriesAbove(rs.follow(x.replica).index) {
		// The result lacks these entries. Only committed writes count for the mark.
		if entries.Write != nil && entries.Last <= x.replica.Commit {
			a.Mark = min(a.Mark, entries.Write.MinTS())
		}
	}
	return a
}
