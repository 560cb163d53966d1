package decide

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file proves that a kept replica has all committed entries. Each committed entry was on a
// majority. If one of three stores is lost, each majority includes a survivor, so the surviving
// logs have all entries. If two are lost, they may have committed entries that no survivor has
// seen. Without a proof, the planner must estimate where a replica ends: see endsigns.go.
//
// For a region g, g.best is the replica to keep, and g.outcome is its state after its unapplied
// entries.

// logEnds is the evidence for how far the kept replicas reach in time. A replica may lack the last
// entries that lost stores have committed without it. findEnds sets all fields.
type logEnds struct {
	*Input
	replicas *replicaSet
	keys     *keyMap

	// Skewed: the stores are copies of different moments, or their disks have lost synced writes.
	// Then even a majority can lack committed entries.
	Skewed bool
	// logDamaged has the stores whose raft logs may lack entries that they have acknowledged.
	logDamaged map[uint64]bool
	// earlierRepairLeftDoubts: an earlier repair could not prove that transactions are consistent.
	earlierRepairLeftDoubts bool
	// Site is the report of PD if all stores of one site of DR Auto-Sync are left; otherwise nil.
	Site *report.PDReport

	// Stores has the last write of each store, and laggingReplicas has the replicas that lack
	// writes of their region. recoverypoint.Find takes both as signs of a lag.
	Stores          map[uint64]recoverypoint.Store
	laggingReplicas []recoverypoint.Replica
	// sporadicTables is the result of findSporadicTables.
	sporadicTables map[tableOnStore]bool
	// earlyMissing are keys that a committed transaction has written, but whose replica had stopped
	// before the transaction began.
	earlyMissing []MissingKey
}

// findEnds sums up the evidence about the ends of the raft logs. It uses only the reports, and asks
// the stores no questions.
func findEnds(replicas *replicaSet, keys *keyMap) *logEnds {
	le := newLogEnds(replicas, keys)
	le.Stores = le.storeEnds()
	le.sporadicTables = le.findSporadicTables()
	if !le.Opt.Running { // running stores differ, because they were read at different moments
		le.laggingReplicas = le.replicasBehind()
		for i := 0; i < len(replicas.Regions) && !le.Skewed; i++ {
			le.Skewed = le.hasMinorityCommit(&replicas.Regions[i])
		}
	}
	le.findEarlyMissing()
	return le
}

// newLogEnds sets the fields that are about entire stores. The argument keys may be nil.
func newLogEnds(replicas *replicaSet, keys *keyMap) *logEnds {
	le := &logEnds{Input: replicas.Input, replicas: replicas, keys: keys,
		logDamaged: map[uint64]bool{}, Site: replicas.EntireSite()}
	for _, s := range le.Reports.Stores {
		// Earlier is the verdict of the previous repair, if any. It holds if that repair has
		// checked transactions, and found no partial one, no lag and no missing row. Doubts about
		// GC do not count here.
		if !s.Earlier.HoldsWithoutGC() {
			le.earlierRepairLeftDoubts = true
		}
		le.logDamaged[s.StoreID] = s.HasLogDamage()
	}
	for _, p := range le.Reports.Peers {
		if hasLostLogEnd(p) {
			le.logDamaged[p.StoreID] = true
		}
	}
	return le
}

// hasLostLogEnd tells whether damage has left the commit index of p beyond its log. Such an index
// alone is no damage: TiKV may apply entries before it has logged them. It is damage if TiKV cannot
// run the replica.
func hasLostLogEnd(p *report.PeerReport) bool {
	return p.Live() && p.State != raftstate.Applying && p.Commit > p.Last && stopsTiKV(p)
}

// CompleteUntil returns the time up to which a range provably has all committed entries. It is
// mvcc.MaxTS if the range lacks nothing, and 0 if nothing is proven. It tries two proofs:
//  1. With DR Auto-Sync, each commit has reached the surviving site.
//  2. Each majority includes a survivor.
func (le *logEnds) CompleteUntil(x *AssignedRange) mvcc.TS {
	if le.isServing(x) {
		return mvcc.MaxTS
	}
	if !x.HasReplica() || le.lacksCommitted(x) {
		return 0
	}
	// Each proof must hold for the peer lists before and after the unapplied entries.
	g, beforeLog := x.Survivors, x.Replica.Region
	afterLog, _ := g.Outcome.region(x.Replica, g.Outcome.Index)
	if !le.Skewed && le.siteProvesComplete(g, afterLog) && le.siteProvesComplete(g, beforeLog) {
		return mvcc.MaxTS
	}
	if le.earlierRepairLeftDoubts && isMajorityByItself(x.Replica.StoreID, afterLog) {
		// This majority proves nothing: that repair may have removed voters with more entries.
		return 0
	}
	return le.provenByMajoritiesUntil(g, beforeLog, afterLog)
}

// HasQuorum tells whether a majority of a region's voters is on surviving stores.
func (le *logEnds) HasQuorum(r *raftstate.Region) bool {
	return replicastate.Quorum(r, func(q raftstate.Peer) bool {
		return le.Store(q.StoreID) != nil && !le.Abandoned(q.StoreID)
	})
}

// isServing tells whether TiKV runs, and the region of a range has a quorum without damaged logs.
// A write that seems to be missing there has arrived after its store was read.
func (le *logEnds) isServing(x *AssignedRange) bool {
	hasDamagedLog := func(q raftstate.Peer) bool { return le.logDamaged[q.StoreID] }
	return le.Opt.Running && x.HasReplica() && le.HasQuorum(x.Replica.Region) &&
		!slices.ContainsFunc(x.Replica.Region.Peers, hasDamagedLog)
}

// provenByMajoritiesUntil is the second proof of CompleteUntil, and has the same results.
func (le *logEnds) provenByMajoritiesUntil(g *RegionReplicas, beforeLog,
	afterLog *raftstate.Region) mvcc.TS {
	provenUntil := func(ts mvcc.TS) bool {
		return le.majoritiesProveComplete(g, afterLog, ts) &&
			(afterLog == beforeLog || le.majoritiesProveComplete(g, beforeLog, ts))
	}
	if !provenUntil(0) {
		return 0 // too few survivors, no matter when they have stopped
	}
	if !le.Skewed {
		return mvcc.MaxTS
	}
	// The stores are of different moments, so each vouches only for the time in which it ran.
	until := mvcc.TS(0)
	for _, p := range g.Peers {
		if stoppedAt := le.lastRunning(p.StoreID); stoppedAt > until && provenUntil(stoppedAt) {
			until = stoppedAt
		}
	}
	return until
}

func isMajorityByItself(store uint64, region *raftstate.Region) bool {
	return replicastate.Quorum(region, func(q raftstate.Peer) bool { return q.StoreID == store })
}

// lacksCommitted tells whether a range is known to lack committed log entries. Three signs show
// that:
//   - Its replica is not the best one of its region.
//   - Another replica has won a part of its range, so it has missed a split or a merge.
//   - A survivor knows of a committed entry after the last one that the plan keeps.
func (le *logEnds) lacksCommitted(x *AssignedRange) bool {
	if x.Replica != x.Survivors.best || !x.IsEntireCandidate() {
		return true
	}
	survivors := le.Current(x.Survivors.Peers) // without those on abandoned stores, if others exist
	return slices.ContainsFunc(survivors, func(p *report.PeerReport) bool {
		return max(p.Applied, p.Commit) > x.Survivors.Outcome.Index
	})
}

// majoritiesProveComplete tells whether each majority includes a peer that still ran at ts, and
// whose entries the plan keeps. That is so if the other peers are no majority.
func (le *logEnds) majoritiesProveComplete(g *RegionReplicas, region *raftstate.Region,
	ts mvcc.TS) bool {
	provesNothing := func(q raftstate.Peer) bool {
		return !le.keepsAckedEntriesOf(g, q) || le.lastRunning(q.StoreID) < ts
	}
	return !replicastate.Quorum(region, provesNothing)
}

// keepsAckedEntriesOf tells whether the kept replica provably has each committed entry that the
// peer q has ever acknowledged. If each majority includes such a peer, no committed entry is lost.
// There is no proof if the store of q is lost or abandoned, or has damaged raft logs.
func (le *logEnds) keepsAckedEntriesOf(g *RegionReplicas, q raftstate.Peer) bool {
	s, p := le.Store(q.StoreID), g.PeerOn(q.StoreID)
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
	coveredByKeptLog := end <= g.Outcome.Index || term < g.Outcome.term
	return own.ID == q.ID && !lostRaftState && coveredByKeptLog
}

// siteProvesComplete tells whether DR Auto-Sync proves that the plan keeps all committed entries of
// a region. In the state sync, a commit needs a voter of each site that has voters. Any voter of
// the site may have been that one, and learners never count.
func (le *logEnds) siteProvesComplete(g *RegionReplicas, r *raftstate.Region) bool {
	pd := le.Site
	// DRReserve is set if PD may have lost a later state.
	if pd == nil || pd.DRState != "sync" || pd.DRReserve != "" {
		return false
	}
	sites, keepsAllOf := pd.Left.Sites, map[string]bool{}
	for _, q := range r.Peers {
		i := slices.IndexFunc(pd.Stores, func(s pdstate.Store) bool { return s.ID == q.StoreID })
		if i >= 0 && q.Role != raftstate.Learner {
			site := pd.Stores[i].Labels[sites.LabelKey]
			before, seen := keepsAllOf[site]
			keepsAllOf[site] = (before || !seen) && le.keepsAckedEntriesOf(g, q)
		}
	}
	return keepsAllOf[sites.Primary] || keepsAllOf[sites.DR]
}

// hasMinorityCommit tells whether an entry of a region is committed, although no majority can have
// it. Raft never does that. So the stores are copies of different moments, or have lost synced
// writes. A peer whose log is missing or unreliable counts as if it had the entry.
func (le *logEnds) hasMinorityCommit(g *RegionReplicas) bool {
	committed := uint64(raftstate.InitLogIndex)
	for _, p := range g.Peers {
		if p.Region.Epoch.ConfVer != g.Peers[0].Region.Epoch.ConfVer {
			return false // another majority may have committed it
		}
		committed = max(committed, p.Applied, p.Commit)
	}
	mayHaveEntry := func(q raftstate.Peer) bool {
		p := g.PeerOn(q.StoreID)
		if p == nil || !le.keepsAckedEntriesOf(g, q) {
			return true
		}
		if borrowed := le.borrowed[p]; borrowed != nil { // only the repair gives it the others
			return borrowed.reportedEnd >= committed
		}
		end, _ := p.LogEnd()
		return end >= committed
	}
	return g.best != nil && len(g.Outcome.changes) == 0 &&
		!replicastate.Quorum(g.best.Region, mayHaveEntry)
}

// MayLag tells whether any kept replica may lack committed entries or rows.
func (le *logEnds) MayLag() bool {
	for i := range le.keys.Ranges {
		if x := &le.keys.Ranges[i]; !x.Packed &&
			(le.CompleteUntil(x) != mvcc.MaxTS || !le.replicas.isAsReported(x)) {
			return true
		}
	}
	return false
}
