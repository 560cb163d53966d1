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

// rewrite keeps a region with its best replica as the only voter. In a rewind, all equal replicas
// are voters.
//
// If possible, the region keeps its log and its version, so that TiKV applies the unapplied writes.
// In other cases, the plan empties the log and raises the version: in a rewind, if the range
// changes, if an entry cannot be read, or if a tombstone is newer.
func (cp *changePlanner) rewrite(g *group) {
	w, x := g.best, cp.keys.shareOf(g).keeps
	region, state := g.outcome.region(w, g.outcome.index)
	n := *region
	n.StartKey, n.EndKey = x.start, x.end
	n.Epoch.ConfVer = cp.NewEpoch().ConfVer
	loss := cp.lossOf(g)
	take := cp.take(w, g.outcome, x.span())
	anew := !w.HasSnapshot() &&
		(cp.rewind() || take != nil || cp.health.of(g).commits || !x.whole() ||
			state != raftstate.Normal ||
			g.outcome.stop != "" || w.Stops() != "" || cp.rests[w] != nil ||
			w.Applied > w.Last || slices.ContainsFunc(w.Log, func(e plan.LogGroup) bool {
			return e.Kind == plan.GroupMissing
		}) ||
			// TiKV creates no replica on a store that has a tombstone with a newer version.
			slices.ContainsFunc(cp.tombs(g.id), func(t plan.Tombstone) bool {
				return t.Epoch.Version > n.Epoch.Version
			}))
	to, begin := max(w.Applied, g.outcome.offline), w.Truncated.Index
	if anew {
		n.Epoch.Version = cp.NewEpoch().Version
		to = g.outcome.index
		begin = to
	}
	if n.IsInFlashback {
		cp.notes.problem(&problem.Flashback{Store: w.StoreID, Region: g.id,
			StartTS: mvcc.TS(n.FlashbackStartTS)})
		n.IsInFlashback, n.FlashbackStartTS = false, 0
	}
	rp := cp.health.regionPlan(g, plan.DecisionRewrite)
	rp.Loss = loss
	join := cp.joinAndNote(&rp, w, g.outcome, x.span(), take)
	if w.HasSnapshot() && cp.rewind() {
		cp.notes.problem(&problem.RegionState{Store: w.StoreID, Region: g.id,
			State: w.State.String()})
	}
	kept, role := []*plan.PeerReport{w}, raftstate.Learner
	notKept := map[uint64]string{}
	if cp.rewind() {
		to, kept, notKept = cp.health.equals(g)
		role = raftstate.Voter
		if cp.health.of(g).whyUnhealthy == "" {
			rp.Decision = plan.DecisionRewind
		}
	} else {
		for _, p := range g.peers {
			if p == w {
				continue
			}
			if notKept[p.StoreID] = cp.health.cannotFollow(g, p, &n, anew,
				begin); notKept[p.StoreID] == "" {
				kept = append(kept, p)
			}
		}
	}
	slices.SortFunc(kept, func(a, b *plan.PeerReport) int {
		return cmp.Compare(a.StoreID, b.StoreID)
	})
	n.Peers = nil
	for _, p := range kept {
		own, _ := p.Region.PeerOn(p.StoreID)
		q := raftstate.Peer{ID: own.ID, StoreID: p.StoreID, Role: role}
		if p == w {
			q.Role = raftstate.Voter
		} else if own.Role == raftstate.Learner && cp.health.of(g).whyUnhealthy == "" {
			q.Role = raftstate.Learner
		}
		n.Peers = append(n.Peers, q)
	}
	rp.New, rp.Range, rp.WinnerStore = n, cp.rangeOf(n), w.StoreID
	if w.HasSnapshot() {
		rp.Decision = plan.DecisionWait
	}
	cp.noteStale(&rp, g, x)
	cp.noteOverrun(g)
	for _, p := range kept {
		rp.KeptStores = append(rp.KeptStores, p.StoreID)
		a := plan.Action{Kind: plan.ActionRewrite, RegionID: g.id, Old: p.Fingerprint,
			Reason: rp.Reason}
		if p == w || cp.rewind() {
			a.Apply = cp.apply(p, to)
		}
		if p == w {
			a.Join, a.Commits = join, cp.commits[string(x.start)]
		}
		a.Strategy = plan.KeepWrites
		if anew && (p == w || cp.rewind()) {
			a.Strategy = plan.DropUnapplied
		}
		a.New = cp.newState(g, p, n, to, a.Strategy)
		cp.addAction(p.StoreID, a)
	}
	// The conf_ver of a tombstone stops the old group. Its version must stay low: it must not stop
	// this region if a later repair has to keep a learner of it.
	record := n
	for _, p := range g.peers {
		record.Epoch.Version = min(record.Epoch.Version, p.Region.Epoch.Version)
	}
	cp.unlisted(g, &n, record, kept, notKept)
	cp.blockOldGroup(g, record)
	for i := range rp.Survivors {
		s := &rp.Survivors[i]
		if s.Kept = slices.Contains(rp.KeptStores, s.StoreID); !s.Kept {
			s.Why = notKept[s.StoreID]
		}
	}
	rp.CopyBytes = w.Bytes * uint64(max(0, len(cp.Latest(g.peers).Peers)-len(kept)))
	cp.changes.regions = append(cp.changes.regions, rp)
}

// newState returns the values of a kept peer's records after the repair.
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

// apply returns the log entries that a repair applies to a replica, up to the index to; nil if the
// replica has applied them. If merges are among them, apply notes their sources in cp.sourceMerges.
func (cp *changePlanner) apply(p *plan.PeerReport, to uint64) *plan.ApplyLog {
	return cp.replicas.entriesTo(p, to, func(source uint64, m sourceMerge) {
		cp.sourceMerges[plan.RegionStore{Region: source, Store: p.StoreID}] = m
	})
}

// cannotFollow returns why a survivor cannot be a learner of the region. It returns "" if raft can
// bring the survivor up to date, by a snapshot or from the kept log.
func (dg *diagnosis) cannotFollow(g *group, p *plan.PeerReport, n *raftstate.Region, anew bool,
	begin uint64) string {
	w := g.best
	end, _ := p.LogEnd()
	last, _ := w.LogEnd()
	commit := max(p.Applied, p.Commit)
	agrees := func(index uint64) bool {
		same, known := plan.SameAt(w, p, index)
		return same && known
	}
	switch {
	case !dg.replicas.usable(p):
		return dg.replicas.whyNot(p)
	case dg.mustDelete(p):
		return dg.whyDelete(p)
	case p.Applied > p.Last || dg.rests[p] != nil:
		return "its log ends before its data"
	case p.State != raftstate.Normal:
		return "its state is " + p.State.String()
	case dg.Abandoned(p.StoreID):
		return "an earlier repair counted its store as failed"
	case wentOwnWay(w, p):
		return ownHistory
	case !bytes.Equal(p.Region.StartKey, n.StartKey) || !bytes.Equal(p.Region.EndKey, n.EndKey):
		return "it has another range"
	case end < begin:
		return "" // it gets a snapshot
	case dg.replicas.gaps(w, g.outcome) != "":
		return differs
	case dg.otherHistory(g) != "":
		return differsFromOthers
	case anew:
		return "the repair empties the log of the region"
	case p.Region.Epoch.Version != n.Epoch.Version:
		return "it lags behind a split or a merge"
	case commit > last || !agrees(p.Applied) || !agrees(min(commit, p.Last)):
		return "its log differs from the kept one"
	}
	for _, e := range slices.Concat(p.EntriesAbove(p.Applied), w.EntriesAbove(p.Applied)) {
		switch {
		case e.Write != nil && e.Write.Ingests > 0,
			e.Admin != nil && slices.Contains(notForLearners, e.Admin.Type):
			return fmt.Sprintf("it would skip log entry %d", max(e.First, p.Applied+1))
		}
	}
	return ""
}

// notForLearners are the commands that have no effect, or a wrong one, if a replica applies them
// after a repair. They need the old epoch, or compare the old descriptor.
var notForLearners = []raftstate.AdminType{raftstate.AdminPrepareFlashback,
	raftstate.AdminFinishFlashback,
	raftstate.AdminBatchSwitchWitness, raftstate.AdminVerifyHash}

// unlisted handles the survivors that a region does not keep. Normally, TiKV destroys them, and PD
// adds new replicas. The plan destroys those that TiKV could not destroy, or that could continue as
// a second group.
func (cp *changePlanner) unlisted(g *group, n *raftstate.Region, record raftstate.Region,
	kept []*plan.PeerReport, notKept map[uint64]string) {
	var rest []*plan.PeerReport
	for _, p := range g.peers {
		if !slices.Contains(kept, p) {
			rest = append(rest, p)
		}
	}
	rival := cp.replicas.electable(rest, func(raftstate.Peer) bool { return false })
	for _, p := range rest {
		why := cmp.Or(notKept[p.StoreID], "it cannot follow")
		have, _ := p.CommittedEnd()
		end, _ := p.LogEnd()
		// A later plan must not take this replica for the newer one.
		ahead := end > g.outcome.index || !sameLog(g.best, p, have) ||
			p.Region.Epoch.Version > n.Epoch.Version || rivals(g.best, p)
		if cp.rewind() || rival || ahead || cp.health.mustDelete(p) || cp.Abandoned(p.StoreID) ||
			p.State != raftstate.Normal || !cp.replicas.usable(p) || p.SplitsOrMerges() {
			cp.tombstone(p, why, without(&record, p.StoreID))
		}
	}
}
