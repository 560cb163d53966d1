package decide

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// rewrite plans new raft records for a region whose surviving replicas are g. The best replica
// becomes the only voter, so it can elect itself. Other replicas stay as learners if raft can bring
// them up to date, and are dropped if not. In a rewind, all equal replicas stay as voters.
//
// For example, a region had five voters, and only stores 1 and 2 survive. Store 1 has the newer
// log. The new descriptor has a voter on store 1, a learner on store 2, and a conf_ver above all
// old ones.
//
// If possible, the region keeps its log and the version of its epoch, so that TiKV applies the
// unapplied writes. Otherwise the repair applies them, empties the log, and raises the version: see
// needsEmptyLog. HasSnapshot marks an exception: a replica with a complete snapshot that TiKV has
// yet to apply. Its raft indexes stay as they are.
func (cp *changePlanner) rewrite(g *group) {
	// keptKeys is the range of the region, without the keys that newer regions have taken.
	// g.outcome describes best after its unapplied entries, up to the last one that can be applied
	// (index).
	best, keptKeys := g.best, cp.keys.shareOf(g).keptPiece
	region, state := g.outcome.region(best, g.outcome.index)
	desc := *region // the new descriptor
	desc.StartKey, desc.EndKey = keptKeys.start, keptKeys.end
	desc.Epoch.ConfVer = cp.NewEpoch().ConfVer
	loss := cp.noteLostEntries(g)
	// rowSources describes the rows that best may get from other replicas. No log entry has them,
	// so the log must be emptied: the other replicas then need a snapshot.
	rowSources := cp.findRowSources(best, g.outcome, keptKeys.span())
	emptiesLog := !best.HasSnapshot() &&
		(rowSources != nil || state != raftstate.Normal || cp.needsEmptyLog(g, &desc))
	// The repair applies the entries up to applyTo, and the kept log starts after truncated. With
	// the new conf_ver, TiKV would skip ingests, splits and merges. g.outcome.lastOfflineIndex is
	// the last such entry, so the repair must go at least that far.
	applyTo, truncated := max(best.Applied, g.outcome.lastOfflineIndex), best.Truncated.Index
	if emptiesLog {
		desc.Epoch.Version = cp.NewEpoch().Version
		applyTo = g.outcome.index
		truncated = applyTo
	}
	if desc.IsInFlashback {
		cp.notes.addProblem(&problem.Flashback{Store: best.StoreID, Region: g.id,
			StartTS: mvcc.TS(desc.FlashbackStartTS)})
		desc.IsInFlashback, desc.FlashbackStartTS = false, 0
	}
	rp := cp.health.regionPlan(g, plan.DecisionRewrite)
	rp.Loss = loss
	join := cp.joinAndNote(&rp, best, g.outcome, keptKeys.span(), rowSources)
	if best.HasSnapshot() && cp.rewinds() {
		cp.notes.addProblem(&problem.RegionState{Store: best.StoreID, Region: g.id,
			State: best.State.String()})
	}
	// Choose the replicas that stay members.
	var kept []*plan.PeerReport
	var notKept map[uint64]string // the reason for each other replica, by store
	if cp.rewinds() {
		applyTo, kept, notKept = cp.health.chooseEqualReplicas(g)
		if cp.health.of(g).whyUnhealthy == "" {
			rp.Decision = plan.DecisionRewind
		}
	} else {
		kept, notKept = cp.health.chooseLearners(g, &desc, emptiesLog, truncated)
	}
	slices.SortFunc(kept, func(a, b *plan.PeerReport) int {
		return cmp.Compare(a.StoreID, b.StoreID)
	})
	desc.Peers = cp.newPeerList(g, kept)
	rp.New, rp.Range, rp.WinnerStore = desc, cp.rangeOf(desc), best.StoreID
	if best.HasSnapshot() {
		rp.Decision = plan.DecisionWait
	}
	// Report if best is out of date, because clients may have written its keys elsewhere.
	cp.noteStale(&rp, g, keptKeys)
	cp.noteKeysLostToRival(g)
	// Give each kept replica its action. Without a rewind, only best applies entries or loses its
	// log: raft brings the learners up to date.
	for _, p := range kept {
		rp.KeptStores = append(rp.KeptStores, p.StoreID)
		a := plan.Action{Kind: plan.ActionRewrite, RegionID: g.id, Old: p.Fingerprint,
			Reason: rp.Reason}
		if p == best || cp.rewinds() {
			a.Apply = cp.planApply(p, applyTo)
		}
		if p == best {
			// Join has rows from other replicas, and Commits has the locks that the repair commits.
			a.Join, a.Commits = join, cp.locksToCommit[string(keptKeys.start)]
		}
		a.Strategy = plan.KeepWrites
		if emptiesLog && (p == best || cp.rewinds()) {
			a.Strategy = plan.DropUnapplied
		}
		a.New = cp.newState(g, p, desc, applyTo, a.Strategy)
		cp.addAction(p.StoreID, a)
	}
	// tombstone is the descriptor for the tombstones. Its new conf_ver makes TiKV drop the messages
	// of the old group. Its version must stay low, because a tombstone also blocks messages with a
	// lower version. A later repair may keep a learner, which still has its old version.
	tombstone := desc
	for _, p := range g.peers {
		tombstone.Epoch.Version = min(tombstone.Epoch.Version, p.Region.Epoch.Version)
	}
	cp.dropUnlisted(g, &desc, tombstone, kept, notKept)
	cp.blockOldGroup(g, tombstone) // on the stores of old peers that have no replica
	for i := range rp.Survivors {
		s := &rp.Survivors[i]
		if s.Kept = slices.Contains(rp.KeptStores, s.StoreID); !s.Kept {
			s.Why = notKept[s.StoreID]
		}
	}
	// Estimate how much TiKV copies to restore the old number of replicas.
	rp.CopyBytes = best.Bytes * uint64(max(0, len(cp.Latest(g.peers).Peers)-len(kept)))
	cp.changes.regions = append(cp.changes.regions, rp)
}

// needsEmptyLog tells whether TiKV cannot go on with the log of the best replica, if the region
// gets the descriptor n.
func (cp *changePlanner) needsEmptyLog(g *group, n *raftstate.Region) bool {
	best := g.best
	// The repair changes data if it rewinds, commits locks, or applies entries that it has borrowed
	// from the log of another store.
	changesData := cp.rewinds() || cp.health.of(g).commitsLocks || cp.borrowed[best] != nil
	changesRange := !cp.keys.shareOf(g).keptPiece.isEntireClaim()
	hasInapplicableEntry := g.outcome.whyStopped != ""
	logIsBroken := hasInapplicableEntry || best.Stops() != "" || best.Applied > best.Last ||
		slices.ContainsFunc(best.Log, func(e plan.LogGroup) bool {
			return e.Kind == plan.GroupMissing
		})
	// TiKV creates no replica on a store that has a tombstone with a newer version.
	needsNewVersion := slices.ContainsFunc(cp.tombstonesOf(g.id),
		func(t plan.Tombstone) bool { return t.Epoch.Version > n.Epoch.Version })
	return changesData || changesRange || logIsBroken || needsNewVersion
}

// chooseLearners returns the best replica, and those that can follow it as learners. notKept has
// the reason for each other store. The arguments are those of whyNoLearner.
func (dg *diagnosis) chooseLearners(g *group, n *raftstate.Region, emptiesLog bool,
	begin uint64) (kept []*plan.PeerReport, notKept map[uint64]string) {
	kept, notKept = []*plan.PeerReport{g.best}, map[uint64]string{}
	for _, p := range g.peers {
		if p == g.best {
			continue
		}
		if why := dg.whyNoLearner(g, p, n, emptiesLog, begin); why != "" {
			notKept[p.StoreID] = why
		} else {
			kept = append(kept, p)
		}
	}
	return kept, notKept
}

// newPeerList gives the kept replicas their roles. They keep their peer ids.
func (cp *changePlanner) newPeerList(g *group, kept []*plan.PeerReport) (peers []raftstate.Peer) {
	for _, p := range kept {
		own, _ := p.Region.PeerOn(p.StoreID)
		staysLearner := own.Role == raftstate.Learner && cp.health.of(g).whyUnhealthy == ""
		role := raftstate.Learner
		if p == g.best || cp.rewinds() && !staysLearner {
			role = raftstate.Voter
		}
		peers = append(peers, raftstate.Peer{ID: own.ID, StoreID: p.StoreID, Role: role})
	}
	return peers
}

// newState returns the values of a kept peer's records after the repair. n is the new descriptor,
// and to the index up to which the repair applies the log.
func (cp *changePlanner) newState(g *group, p *plan.PeerReport, n raftstate.Region, to uint64,
	strategy plan.UnappliedStrategy) plan.NewState {
	s := plan.NewState{State: raftstate.Normal, Region: n, Applied: p.Applied,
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
	s.Applied = to
	s.AppliedTerm = cp.termOf(g, p, to)
	s.Commit = max(p.HardCommit, to)
	if strategy == plan.DropUnapplied {
		s.Truncated = raftstate.TruncatedState{Index: to, Term: s.AppliedTerm}
		s.Last, s.LastTerm, s.Commit = to, s.AppliedTerm, to
	}
	for _, o := range g.peers {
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
func (cp *changePlanner) termOf(g *group, p *plan.PeerReport, index uint64) uint64 {
	for _, o := range append([]*plan.PeerReport{p, g.best}, g.peers...) {
		if t, ok := o.TermAt(index); ok {
			return t
		}
	}
	return p.HardTerm // a group of one peer can continue from any term
}

// planApply returns the log entries that a repair applies to a replica, up to the index to; nil if
// the replica has applied them. If merges are among them, it adds their sources to sourceMerges.
func (cp *changePlanner) planApply(p *plan.PeerReport, to uint64) *plan.ApplyLog {
	return cp.replicas.entriesTo(p, to, func(source uint64, m sourceMerge) {
		cp.sourceMerges[plan.RegionStore{Region: source, Store: p.StoreID}] = m
	})
}

// whyNoLearner returns why a survivor cannot be a learner of the region. It returns "" if raft can
// bring the survivor up to date, by a snapshot or from the kept log. n is the new descriptor, and
// the kept log starts after begin. emptiesLog says that the repair leaves no entry in that log.
func (dg *diagnosis) whyNoLearner(g *group, p *plan.PeerReport, n *raftstate.Region,
	emptiesLog bool,
	begin uint64) string {
	best := g.best
	end, _ := p.LogEnd()
	bestEnd, _ := best.LogEnd()
	commit := max(p.Applied, p.Commit)
	agrees := func(index uint64) bool {
		same, known := plan.SameAt(best, p, index)
		return same && known
	}
	// The order matters. The cases after "end < begin" concern only a replica that would catch up
	// from the log.
	switch {
	case !dg.replicas.isUsable(p):
		return dg.replicas.whyUnusable(p)
	case dg.mustDelete(p):
		return dg.whyDelete(p)
	case p.Applied > p.Last || dg.borrowed[p] != nil:
		return "its log ends before its data"
	case p.State != raftstate.Normal:
		return "its state is " + p.State.String()
	case dg.Abandoned(p.StoreID):
		return "an earlier repair counted its store as failed"
	case wentOwnWay(best, p): // p may have other writes, which raft would never notice
		return ownHistory
	case !bytes.Equal(p.Region.StartKey, n.StartKey) || !bytes.Equal(p.Region.EndKey, n.EndKey):
		return "it has another range"
	case end < begin:
		return "" // it gets a snapshot
	case dg.replicas.whyGaps(best, g.outcome) != "":
		return keptMayLackRecords
	case dg.whyHistoriesDiffer(g) != "":
		return differsFromOthers
	case emptiesLog:
		return "the repair empties the log of the region"
	case p.Region.Epoch.Version != n.Epoch.Version:
		return "it lags behind a split or a merge"
	case commit > bestEnd || !agrees(p.Applied) || !agrees(min(commit, p.Last)):
		return "its log differs from the kept one"
	}
	// With the new descriptor, the learner would not apply these entries as the leader has.
	for _, e := range slices.Concat(p.EntriesAbove(p.Applied), best.EntriesAbove(p.Applied)) {
		switch {
		case e.Write != nil && e.Write.Ingests > 0,
			e.Admin != nil && slices.Contains(descriptorBoundCommands, e.Admin.Type):
			return fmt.Sprintf("it would skip log entry %d", max(e.First, p.Applied+1))
		}
	}
	return ""
}

// descriptorBoundCommands are the commands that have no effect, or a wrong one, if a replica
// applies them after a repair. They need the old epoch, or compare the old descriptor.
var descriptorBoundCommands = []raftstate.AdminType{raftstate.AdminPrepareFlashback,
	raftstate.AdminFinishFlashback,
	raftstate.AdminBatchSwitchWitness, raftstate.AdminVerifyHash}

// dropUnlisted handles the survivors that a region does not keep. Normally, TiKV destroys them, and
// PD adds new replicas. The plan destroys those that TiKV could not destroy, or that could continue
// as a second group.
// n is the new descriptor of the region, and record the descriptor for the tombstones.
func (cp *changePlanner) dropUnlisted(g *group, n *raftstate.Region, record raftstate.Region,
	kept []*plan.PeerReport, notKept map[uint64]string) {
	var dropped []*plan.PeerReport
	for _, p := range g.peers {
		if !slices.Contains(kept, p) {
			dropped = append(dropped, p)
		}
	}
	// The dropped replicas are a danger if they can elect a leader without any other vote.
	droppedCanElect := cp.replicas.canElect(dropped, func(raftstate.Peer) bool { return false })
	for _, p := range dropped {
		why := cmp.Or(notKept[p.StoreID], "it cannot follow")
		committed, _ := p.CommittedEnd()
		end, _ := p.LogEnd()
		// A replica is ahead if it has entries or a version that the kept one lacks, or if their
		// raft histories conflict (areRivals). It must be destroyed, or a later plan could take it
		// for the newer replica.
		ahead := end > g.outcome.index || !logsMayAgree(g.best, p, committed) ||
			p.Region.Epoch.Version > n.Epoch.Version || areRivals(g.best, p)
		unsound := cp.health.mustDelete(p) || cp.Abandoned(p.StoreID) ||
			p.State != raftstate.Normal || !cp.replicas.isUsable(p)
		if cp.rewinds() || droppedCanElect || ahead || unsound || p.SplitsOrMerges() {
			cp.destroyPeer(p, why, withoutPeerOn(&record, p.StoreID))
		}
	}
}
