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

// act turns the decisions into actions. It handles the regions that the plan keeps first, because
// they may merge with others.
func (pl *planner) act() {
	touched := 0
	for i := range pl.groups {
		touched += plan.Btoi(pl.groups[i].touched)
	}
	pl.regions = slices.Grow(pl.regions, touched)
	for i := range pl.groups {
		if g := &pl.groups[i]; g.touched && g.keeps != nil {
			pl.rewrite(g)
		}
	}
	for i := range pl.groups {
		switch g := &pl.groups[i]; {
		case len(g.peers) == 0 || g.touched && g.keeps != nil:
		case g.touched:
			pl.retire(g)
		default:
			pl.leaveAlone(g)
		}
	}
	for i, x := range pl.pieces {
		switch {
		case x.packed:
		case x.claim == nil && pl.Alone(): // other stores have these keys
		case x.claim == nil:
			pl.fillHole(i)
		case x.g.keeps == &pl.pieces[i]:
		case x.g.touched || pl.usedElsewhere[x.p]:
			pl.createFrom(x)
		}
	}
	for s := range pl.actions {
		slices.SortStableFunc(pl.actions[s], func(a, b plan.Action) int {
			return cmp.Or(cmp.Compare(a.Kind.Order(), b.Kind.Order()),
				cmp.Compare(a.RegionID, b.RegionID))
		})
	}
}

// rewrite keeps a region with its best replica as the only voter. In a rewind, all equal replicas
// are voters.
//
// If possible, the region keeps its log and its version, so that TiKV applies the unapplied writes.
// In other cases, the plan empties the log and raises the version: in a rewind, if the range
// changes, if an entry cannot be read, or if a tombstone is newer.
func (pl *planner) rewrite(g *group) {
	w, x := g.best, g.keeps
	region, state := g.outcome.region(w, g.outcome.index)
	n := *region
	n.StartKey, n.EndKey = x.start, x.end
	n.Epoch.ConfVer = pl.NewEpoch().ConfVer
	loss := pl.lossOf(g)
	take := pl.take(w, g.outcome, x.span())
	anew := !w.HasSnapshot() &&
		(pl.rewind() || take != nil || g.commits || !x.whole() || state != raftstate.Normal ||
			g.outcome.stop != "" || w.Stops() != "" || pl.rests[w] != nil ||
			w.Applied > w.Last || slices.ContainsFunc(w.Log, func(e plan.LogGroup) bool {
			return e.Kind == plan.GroupMissing
		}) ||
			// TiKV creates no replica on a store that has a tombstone with a newer version.
			slices.ContainsFunc(pl.tombs(g.id), func(t plan.Tombstone) bool {
				return t.Epoch.Version > n.Epoch.Version
			}))
	to, begin := max(w.Applied, g.outcome.offline), w.Truncated.Index
	if anew {
		n.Epoch.Version = pl.NewEpoch().Version
		to = g.outcome.index
		begin = to
	}
	if n.IsInFlashback {
		pl.problem(&problem.Flashback{Store: w.StoreID, Region: g.id,
			StartTS: mvcc.TS(n.FlashbackStartTS)})
		n.IsInFlashback, n.FlashbackStartTS = false, 0
	}
	rp := pl.regionPlan(g, plan.DecisionRewrite)
	rp.Loss = loss
	join := pl.joinAndNote(&rp, w, g.outcome, x.span(), take)
	if w.HasSnapshot() && pl.rewind() {
		pl.problem(&problem.RegionState{Store: w.StoreID, Region: g.id, State: w.State.String()})
	}
	kept, role := []*plan.PeerReport{w}, raftstate.Learner
	notKept := map[uint64]string{}
	if pl.rewind() {
		to, kept, notKept = pl.equals(g)
		role = raftstate.Voter
		if g.whyUnhealthy == "" {
			rp.Decision = plan.DecisionRewind
		}
	} else {
		for _, p := range g.peers {
			if p == w {
				continue
			}
			if notKept[p.StoreID] = pl.cannotFollow(g, p, &n, anew,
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
		} else if own.Role == raftstate.Learner && g.whyUnhealthy == "" {
			q.Role = raftstate.Learner
		}
		n.Peers = append(n.Peers, q)
	}
	rp.New, rp.Range, rp.WinnerStore = n, pl.rangeOf(n), w.StoreID
	if w.HasSnapshot() {
		rp.Decision = plan.DecisionWait
	}
	pl.noteStale(&rp, g, x)
	pl.noteOverrun(g)
	for _, p := range kept {
		rp.KeptStores = append(rp.KeptStores, p.StoreID)
		a := plan.Action{Kind: plan.ActionRewrite, RegionID: g.id, Old: p.Fingerprint,
			Reason: rp.Reason}
		if p == w || pl.rewind() {
			a.Apply = pl.apply(p, to)
		}
		if p == w {
			a.Join, a.Commits = join, pl.commits[string(x.start)]
		}
		a.Strategy = plan.KeepWrites
		if anew && (p == w || pl.rewind()) {
			a.Strategy = plan.DropUnapplied
		}
		a.New = pl.newState(g, p, n, to, a.Strategy)
		pl.actions[p.StoreID] = append(pl.actions[p.StoreID], a)
	}
	// The conf_ver of a tombstone stops the old group. Its version must stay low: it must not stop
	// this region if a later repair has to keep a learner of it.
	record := n
	for _, p := range g.peers {
		record.Epoch.Version = min(record.Epoch.Version, p.Region.Epoch.Version)
	}
	pl.unlisted(g, &n, record, kept, notKept)
	pl.blockOldGroup(g, record)
	for i := range rp.Survivors {
		s := &rp.Survivors[i]
		if s.Kept = slices.Contains(rp.KeptStores, s.StoreID); !s.Kept {
			s.Why = notKept[s.StoreID]
		}
	}
	rp.CopyBytes = w.Bytes * uint64(max(0, len(pl.Latest(g.peers).Peers)-len(kept)))
	pl.regions = append(pl.regions, rp)
}

// newState returns the values of a kept peer's records after the repair.
func (pl *planner) newState(g *group, p *plan.PeerReport, n raftstate.Region, to uint64,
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
	s.AppliedTerm = pl.termOf(g, p, to)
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
func (pl *planner) termOf(g *group, p *plan.PeerReport, index uint64) uint64 {
	for _, o := range append([]*plan.PeerReport{p, g.best}, g.peers...) {
		if t, ok := o.TermAt(index); ok {
			return t
		}
	}
	return p.HardTerm // a group of one peer can continue from any term
}

// apply returns the log entries that a repair applies to a replica, up to the index to; nil if the
// replica has applied them. If merges are among them, apply notes their sources in pl.sourceMerges.
func (pl *planner) apply(p *plan.PeerReport, to uint64) *plan.ApplyLog {
	return pl.entriesTo(p, to, func(source uint64, m sourceMerge) {
		pl.sourceMerges[plan.RegionStore{Region: source, Store: p.StoreID}] = m
	})
}

// entriesTo is apply, and calls merges for the source of each merge.
func (pl *planner) entriesTo(p *plan.PeerReport, to uint64,
	merges func(source uint64, m sourceMerge)) *plan.ApplyLog {
	if to <= p.Applied {
		return nil
	}
	a := &plan.ApplyLog{From: p.Applied, To: to}
	if r := pl.rests[p]; r != nil && to > r.after {
		a.Rest, a.Holes = r.entries[:to-r.after], len(r.holes) > 0
	}
	a.Term, _ = p.TermAt(to)
	for _, s := range pl.follow(p).steps {
		if s.index > to {
			break
		}
		step := plan.RegionStep{Index: s.index, Region: s.after}
		if s.admin != nil {
			step.Type = s.admin.Type
			if s.admin.Type == raftstate.AdminCommitMerge {
				m := plan.MergeEntries{RegionID: p.RegionID, Index: s.index}
				if r := pl.rests[p]; r != nil && s.index > r.after {
					m.Entry = r.entries[s.index-r.after-1]
				}
				merges(s.admin.Source.ID, sourceMerge{m, s.admin.Commit})
			}
		}
		a.Steps = append(a.Steps, step)
	}
	return a
}

// sourceMerge is a merge that the plan applies on one store. commit is the last log entry of the
// source.
type sourceMerge struct {
	plan.MergeEntries
	commit uint64
}

// cannotFollow returns why a survivor cannot be a learner of the region. It returns "" if raft can
// bring the survivor up to date, by a snapshot or from the kept log.
func (pl *planner) cannotFollow(g *group, p *plan.PeerReport, n *raftstate.Region, anew bool,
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
	case !pl.usable(p):
		return pl.whyNot(p)
	case pl.mustDelete(p):
		return pl.whyDelete(p)
	case p.Applied > p.Last || pl.rests[p] != nil:
		return "its log ends before its data"
	case p.State != raftstate.Normal:
		return "its state is " + p.State.String()
	case pl.Abandoned(p.StoreID):
		return "an earlier repair counted its store as failed"
	case wentOwnWay(w, p):
		return ownHistory
	case !bytes.Equal(p.Region.StartKey, n.StartKey) || !bytes.Equal(p.Region.EndKey, n.EndKey):
		return "it has another range"
	case end < begin:
		return "" // it gets a snapshot
	case pl.gaps(w, g.outcome) != "":
		return differs
	case pl.otherHistory(g) != "":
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
func (pl *planner) unlisted(g *group, n *raftstate.Region, record raftstate.Region,
	kept []*plan.PeerReport, notKept map[uint64]string) {
	var rest []*plan.PeerReport
	for _, p := range g.peers {
		if !slices.Contains(kept, p) {
			rest = append(rest, p)
		}
	}
	rival := pl.electable(rest, func(raftstate.Peer) bool { return false })
	for _, p := range rest {
		why := cmp.Or(notKept[p.StoreID], "it cannot follow")
		have, _ := p.CommittedEnd()
		end, _ := p.LogEnd()
		// A later plan must not take this replica for the newer one.
		ahead := end > g.outcome.index || !sameLog(g.best, p, have) ||
			p.Region.Epoch.Version > n.Epoch.Version || rivals(g.best, p)
		if pl.rewind() || rival || ahead || pl.mustDelete(p) || pl.Abandoned(p.StoreID) ||
			p.State != raftstate.Normal || !pl.usable(p) || p.SplitsOrMerges() {
			pl.tombstone(p, why, without(&record, p.StoreID))
		}
	}
}

// electable tells whether some peers could elect a leader among themselves, with the votes of
// others.
func (pl *planner) electable(peers []*plan.PeerReport, others func(raftstate.Peer) bool) bool {
	return slices.ContainsFunc(peers, func(p *plan.PeerReport) bool {
		r, _ := pl.follow(p).region(p, min(p.Commit, p.Last))
		return plan.Quorum(r, func(q raftstate.Peer) bool {
			return others(q) || slices.ContainsFunc(peers, func(o *plan.PeerReport) bool {
				own, ok := o.Region.PeerOn(o.StoreID)
				return ok && own.ID == q.ID
			})
		})
	})
}

// leaveAlone handles regions that need no repair. It destroys only the peers that must not stay.
// Examples are a peer that keeps TiKV from starting, and one whose data are used for another
// region.
func (pl *planner) leaveAlone(g *group) {
	if !g.obsolete {
		pl.healthy++
	}
	if pl.Shared(g.peers) {
		for _, p := range g.peers {
			if why := pl.whyDelete(p); why != "" {
				pl.problem(&problem.RegionStart{Store: p.StoreID, Region: g.id, Reason: why,
					Others: p.Region.OtherStores(p.StoreID)})
			}
		}
		return
	}
	pl.noteOldReplicas(g)
	pl.noteAlike(g)
	now := *pl.Latest(g.peers)
	pl.block(g, now, pl.unborn(g))
	var strays []*plan.PeerReport
	for _, p := range g.peers {
		own, _ := p.Region.PeerOn(p.StoreID)
		if q, listed := now.PeerOn(p.StoreID); !listed || q.ID != own.ID {
			strays = append(strays, p)
		}
	}
	rival := len(strays) > 0 && pl.electable(strays, func(q raftstate.Peer) bool {
		return pl.canBeCreated(g.id, q, strays[0].Region.Epoch)
	})
	for _, p := range g.peers {
		if slices.Contains(strays, p) && rival || leftover(g, p) || pl.Abandoned(p.StoreID) &&
			(g.obsolete || slices.Contains(strays, p)) {
			pl.tombstone(p,
				"it had been removed from the region, and could start as a second group",
				without(&now, p.StoreID))
			continue
		}
		if !pl.mustDelete(p) {
			if own, _ := p.Region.PeerOn(p.StoreID); !p.Usable && !own.IsWitness &&
				!p.HasSnapshot() {
				pl.problem(&problem.UnusablePeer{Store: p.StoreID, Region: p.RegionID,
					Reason: p.Reason})
			}
			continue
		}
		pl.replace(g, p)
	}
}

// replace handles a replica that cannot stay as it is, in a region that needs no repair.
func (pl *planner) replace(g *group, p *plan.PeerReport) {
	if pl.needsNoLog(g, p) {
		pl.emptyLog(g, p, p.Applied)
		return
	}
	// The tombstone's peer list keeps this peer, so that TiKV does not create it again with the
	// same id and an empty log. Other replicas may rely on a vote that this peer has given.
	why := pl.whyDelete(p)
	pl.tombstone(p, why, *p.Region)
	rp := pl.regionPlan(g, plan.DecisionHealthy)
	rp.Reason = "one of its replicas is destroyed: " + why
	rp.Cause = pl.countReplicas(g, plan.CauseBadReplica)
	rp.New, rp.Loss, rp.CopyBytes = rp.Old, plan.Loss{Certainty: plan.LossNone}, p.Bytes
	rp.Survivors[slices.Index(g.peers, p)].Why = why
	pl.regions = append(pl.regions, rp)
}

// retire destroys all replicas of a region if newer regions have its keys, or if no replica is
// usable.
func (pl *planner) retire(g *group) {
	rp := pl.regionPlan(g, plan.DecisionSuperseded)
	rp.Loss.Certainty = plan.LossNone
	rp.Reason = "newer regions hold its keys"
	if g.whyUnhealthy == "" || g.best != nil && !g.covered {
		rp.Cause = plan.Cause{Kind: plan.CauseSuperseded}
	}
	if g.best == nil {
		rp.Decision, rp.Reason = plan.DecisionRemoved, cmp.Or(g.whyUnhealthy, rp.Reason)
	} else if g.covered {
		rp.Reason = "older replicas get its keys back"
	}
	if g.losesRows {
		rp.Loss = plan.Loss{Certainty: plan.LossCertain,
			Notes: []string{"the region that gets its keys does not have its rows"}}
	}
	pl.noteOldReplicas(g)
	record := *pl.Latest(g.peers)
	record.Epoch.ConfVer = pl.NewEpoch().ConfVer
	pl.blockOldGroup(g, record)
	for i, p := range g.peers {
		why := rp.Reason
		if f, ok := pl.sourceMerges[plan.RegionStore{Region: g.id, Store: p.StoreID}]; ok {
			rp.Decision, why = plan.DecisionMerged,
				fmt.Sprintf("region %d merges it in", f.RegionID)
		} else if !pl.usable(p) {
			why = pl.whyNot(p)
		}
		rp.Survivors[i].Why = why
		pl.tombstone(p, why, without(&record, p.StoreID))
	}
	pl.regions = append(pl.regions, rp)
}
