package decide

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file plans new raft records for a region that needs a repair. Its best replica becomes the
// only voter, so it can elect itself. Other replicas stay as learners if raft can bring them up to
// date, and are dropped if not. In a rewind, all equal replicas stay as voters.
//
// For example, a region had five voters, and only stores 1 and 2 survive. Store 1 has the newer
// log. The new descriptor has a voter on store 1, a learner on store 2, and a conf_ver above all
// old ones.
//
// If possible, the region keeps its log and the version of its epoch, so that TiKV applies the
// unapplied writes. Otherwise the repair applies them, empties the log, and raises the version.

// regionRewrite has the decisions for one region.
type regionRewrite struct {
	// keptKeys is the range of the region, without the keys that newer regions have taken.
	keptKeys   *AssignedRange
	emptiesLog bool
	desc       raftstate.Region // the new descriptor
	members    membership
	joinedRows *report.JoinRows // the rows that the best replica takes from others, or nil
}

// rewrite plans the repair of the region whose surviving replicas are g. g.best is the best
// replica, and g.outcome is its state after the last log entry that it can apply.
func (cp *changePlanner) rewrite(g *RegionReplicas) {
	rw, rp := cp.decideRewrite(g)
	// Report if the best replica is out of date: clients may have written its keys elsewhere.
	cp.noteStale(&rp, g, rw.keptKeys)
	cp.noteKeysLostToRival(g)
	cp.addRewriteActions(g, rw, rp.Reason)
	cp.addRewrittenRegion(g, rp, rw.members)
}

// decideRewrite chooses the data, the descriptor and the members of the region. rp describes the
// result to the operator.
func (cp *changePlanner) decideRewrite(g *RegionReplicas) (rw regionRewrite, rp plan.RegionPlan) {
	rw.keptKeys = cp.keys.ShareOf(g).KeptRange
	loss := cp.noteLostEntries(g)
	rowSources := cp.findRowSources(g.best, g.Outcome, rw.keptKeys.Span())
	rw.emptiesLog = cp.needsEmptyLog(g, rw.keptKeys, rowSources)
	rw.desc = cp.planDescriptor(g, rw.keptKeys, rw.emptiesLog)

	rp = cp.health.regionPlan(g, cp.rewriteDecision(g))
	rp.Loss = loss
	rw.joinedRows = cp.joinAndNote(&rp, g.best, g.Outcome, rw.keptKeys.Span(), rowSources)
	cp.noteSnapshotInRewind(g)

	rw.members = cp.chooseMembers(g, rw.desc, rw.emptiesLog)
	rw.desc.Peers = cp.newPeerList(g, rw.members.kept)
	rp.New, rp.Range, rp.WinnerStore = rw.desc, cp.rangeOf(rw.desc), g.best.StoreID
	return rw, rp
}

// noteSnapshotInRewind adds a problem if a rewind keeps a replica that has yet to apply a snapshot.
func (cp *changePlanner) noteSnapshotInRewind(g *RegionReplicas) {
	if g.best.HasSnapshot() && cp.Rewinds() {
		cp.notes.AddProblem(&problem.RegionState{Store: g.best.StoreID, Region: g.id,
			State: g.best.State.String()})
	}
}

// addRewriteActions tells each store what to do with its replica of the region.
func (cp *changePlanner) addRewriteActions(g *RegionReplicas, rw regionRewrite, reason string) {
	for _, p := range rw.members.kept {
		action := cp.planKeptReplica(g, p, rw.desc, rw.members.applyTo, rw.emptiesLog)
		action.Reason = reason
		if p == g.best {
			action.Join = rw.joinedRows
			// The locks of each kept range are listed under its start key.
			action.Commits = cp.locksToCommit[string(rw.keptKeys.Start)]
		}
		cp.addAction(p.StoreID, action)
	}
	tombstone := tombstoneDescriptor(g, rw.desc)
	cp.dropUnlisted(g, rw.members, rw.desc.Epoch.Version, tombstone)
	cp.blockOldGroup(g, tombstone) // on the stores of old peers that have no replica
}

// needsEmptyLog tells whether TiKV cannot go on with the log of the best replica. rowSources is nil
// if that replica takes no rows from others.
func (cp *changePlanner) needsEmptyLog(g *RegionReplicas, keptKeys *AssignedRange,
	rowSources *rowJoin) bool {
	best := g.best
	if best.HasSnapshot() {
		return false // TiKV has yet to apply the snapshot, and the raft indexes stay as they are
	}
	if rowSources != nil {
		return true // no log entry has the new rows, so the other replicas need a snapshot
	}
	afterLog, state := g.regionAfterLog()
	if state != raftstate.Normal {
		return true
	}
	// The repair changes data if it rewinds, commits locks, or applies entries that it has borrowed
	// from the log of another store.
	changesData := cp.Rewinds() || cp.health.of(g).commitsLocks || cp.borrowed[best] != nil
	// Its candidateRange is the range that a replica has after its log.
	changesRange := !keptKeys.IsEntireCandidate()
	// TiKV creates no replica on a store that has a tombstone with a newer version.
	needsNewVersion := slices.ContainsFunc(cp.tombstonesOf(g.id),
		func(t report.Tombstone) bool { return t.Epoch.Version > afterLog.Epoch.Version })
	return changesData || changesRange || g.bestLogIsBroken() || needsNewVersion
}

// regionAfterLog returns the descriptor and the state of the best replica, once it has applied its
// log as far as it can.
func (g *RegionReplicas) regionAfterLog() (*raftstate.Region, raftstate.PeerState) {
	return g.Outcome.region(g.best, g.Outcome.Index)
}

// bestLogIsBroken tells whether the log of the best replica lacks entries, or cannot be applied.
func (g *RegionReplicas) bestLogIsBroken() bool {
	hasInapplicableEntry := g.Outcome.whyStopped != ""
	endsBeforeData := g.best.Applied > g.best.Last
	isMissing := func(e report.LogGroup) bool { return e.Kind == report.GroupMissing }
	return hasInapplicableEntry || stopsTiKV(g.best) || endsBeforeData ||
		slices.ContainsFunc(g.best.Log, isMissing)
}

// planDescriptor returns the new descriptor of a region, still with the old peers. If the region is
// in a flashback, it ends the flashback, and reports that as a problem.
func (cp *changePlanner) planDescriptor(g *RegionReplicas, keptKeys *AssignedRange,
	emptiesLog bool) raftstate.Region {
	afterLog, _ := g.regionAfterLog()
	desc := *afterLog
	desc.StartKey, desc.EndKey = keptKeys.Start, keptKeys.End
	desc.Epoch.ConfVer = cp.NewEpoch().ConfVer
	if emptiesLog {
		desc.Epoch.Version = cp.NewEpoch().Version
	}
	if desc.IsInFlashback {
		cp.notes.AddProblem(&problem.Flashback{Store: g.best.StoreID, Region: g.id,
			StartTS: mvcc.TS(desc.FlashbackStartTS)})
		desc.IsInFlashback, desc.FlashbackStartTS = false, 0
	}
	return desc
}

// rewriteDecision returns the name under which the plan lists a rewritten region.
func (cp *changePlanner) rewriteDecision(g *RegionReplicas) plan.Decision {
	switch {
	case g.best.HasSnapshot():
		return plan.DecisionWait
	case cp.Rewinds() && cp.health.of(g).whyUnhealthy == "":
		return plan.DecisionRewind
	}
	return plan.DecisionRewrite
}

// planKeptReplica returns the action that gives the replica p its new raft records.
func (cp *changePlanner) planKeptReplica(g *RegionReplicas, p *report.PeerReport,
	desc raftstate.Region,
	applyTo uint64, emptiesLog bool) plan.Action {
	action := plan.Action{Kind: plan.ActionRewrite, RegionID: g.id, Old: p.Fingerprint,
		Strategy: plan.KeepWrites}
	// Without a rewind, only the best replica applies entries or loses its log: raft brings the
	// learners up to date.
	if p == g.best || cp.Rewinds() {
		action.Apply = cp.planApply(p, applyTo)
		if emptiesLog {
			action.Strategy = plan.DropUnapplied // the entries that remain after action.Apply
		}
	}
	action.New = cp.newState(g, p, desc, applyTo, action.Strategy)
	return action
}

// newState returns the values of a kept peer's records after the repair. desc is the new
// descriptor, and applyTo the index up to which the repair applies the log.
func (cp *changePlanner) newState(g *RegionReplicas, p *report.PeerReport, desc raftstate.Region,
	applyTo uint64, strategy plan.UnappliedStrategy) plan.NewState {
	s := plan.NewState{State: raftstate.Normal, Region: desc, Applied: p.Applied,
		AppliedTerm: p.AppliedTerm,
		Truncated:   p.Truncated, Last: p.Last, LastTerm: p.LastTerm, Commit: p.HardCommit,
		Term: p.HardTerm, Vote: p.Vote}
	if p.HasSnapshot() {
		s.State = raftstate.Applying
		return s
	}
	if p != g.best && strategy == plan.KeepWrites {
		// Raft brings this peer up to date. Until then, its descriptor must fit its log: if the
		// leader is lost, this log may be the only one.
		s.Region.Epoch.Version = p.Region.Epoch.Version
		return s
	}
	s.Applied = applyTo
	s.AppliedTerm = cp.termOf(g, p, applyTo)
	s.Commit = max(p.HardCommit, applyTo)
	if strategy == plan.DropUnapplied {
		s.Truncated = raftstate.TruncatedState{Index: applyTo, Term: s.AppliedTerm}
		s.Last, s.LastTerm, s.Commit = applyTo, s.AppliedTerm, applyTo
	}
	for _, o := range g.Peers {
		s.Term = max(s.Term, o.HardTerm, s.AppliedTerm)
	}
	// TiKV does not start with a term below that of the apply state, even if that one is wrong.
	s.Term = max(s.Term, p.CommitTerm)
	if s.Term != p.HardTerm {
		s.Vote = 0
	}
	return s
}

// termOf returns the term of a log entry, from the peer itself or from another replica.
func (cp *changePlanner) termOf(g *RegionReplicas, p *report.PeerReport, index uint64) uint64 {
	for _, o := range append([]*report.PeerReport{p, g.best}, g.Peers...) {
		if t, ok := o.TermAt(index); ok {
			return t
		}
	}
	return p.HardTerm // a group of one peer can continue from any term
}

// planApply returns the log entries that a repair applies to a replica, up to the index to; nil if
// the replica has applied them. If merges are among them, it adds their sources to sourceMerges.
func (cp *changePlanner) planApply(p *report.PeerReport, to uint64) *replicastate.ApplyLog {
	return cp.replicas.entriesTo(p, to, func(source uint64, m sourceMerge) {
		cp.sourceMerges[report.RegionStore{Region: source, Store: p.StoreID}] = m
	})
}

// tombstoneDescriptor derives the descriptor for the tombstones from the new one of the region. The
// new conf_ver makes TiKV drop the messages of the old group. The version must stay low, because a
// tombstone also blocks messages with a lower version. A later repair may keep a learner, which
// still has its old version.
func tombstoneDescriptor(g *RegionReplicas, desc raftstate.Region) raftstate.Region {
	for _, p := range g.Peers {
		desc.Epoch.Version = min(desc.Epoch.Version, p.Region.Epoch.Version)
	}
	return desc
}

// addRewrittenRegion adds rp to the plan, with the fate of each survivor.
func (cp *changePlanner) addRewrittenRegion(g *RegionReplicas, rp plan.RegionPlan,
	members membership) {
	for _, p := range members.kept {
		rp.KeptStores = append(rp.KeptStores, p.StoreID)
	}
	for i := range rp.Survivors {
		s := &rp.Survivors[i]
		s.Kept = slices.Contains(rp.KeptStores, s.StoreID)
		if !s.Kept {
			s.Why = members.whyDropped[s.StoreID]
		}
	}
	// Estimate how much TiKV copies to restore the old number of replicas.
	missingReplicas := max(0, len(cp.Latest(g.Peers).Peers)-len(members.kept))
	rp.CopyBytes = g.best.Bytes * uint64(missingReplicas)
	cp.changes.regions = append(cp.changes.regions, rp)
}
