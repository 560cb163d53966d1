package decide

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file names what a region loses by keeping one replica: committed log entries that it lacks,
// and the writes of replicas that are deleted.

// noteLostEntries returns the loss of a region that continues with its best replica. The loss is
// certain if the result lacks log entries that a survivor has applied, or that are known to be
// committed. noteLostEntries then adds the problem CertainLoss. Without such entries, an unhealthy
// region has a possible loss, and a healthy one has none.
func (cp *changePlanner) noteLostEntries(g *group) plan.Loss {
	w := g.best
	l := plan.Loss{Certainty: plan.LossPossible, Notes: rivalNotes(g)}
	// These losses have no known entries: a replica may have taken writes under another leader, or
	// the kept replica w may have skipped entries.
	for _, p := range g.peers {
		if wentOwnWay(w, p) {
			cp.notes.lose(spanOf(p.Region), plan.FatePossible, plan.LossDeleted)
		}
	}
	if cp.mayHaveSkipped(g) {
		cp.notes.lose(spanOf(w.Region), plan.FatePossible, plan.LossDeleted)
	}
	if cp.health.of(g).whyUnhealthy == "" {
		l.Certainty = plan.LossNone
	}
	// If w takes entries from other logs, the holes between them are lost.
	if r := cp.borrowed[w]; r != nil {
		l.Entries = append(l.Entries, r.holes...)
	}
	// matters tells whether the entries (from, to] of p are a loss. In a rewind, they are only if
	// they change something at or below T.
	matters := func(p *plan.PeerReport, from, to uint64) bool {
		return !cp.rewinds() || plan.LastAtOrBelow(g.peers, p, from, to, cp.opt.ToTS) > from
	}
	// Add the committed entries that a survivor has, and the result lacks. top is the last entry
	// that is kept, or named as lost.
	top := g.outcome.index
	for _, p := range g.peers {
		have, _ := p.CommittedEnd()
		from, why := g.outcome.index, "the longest surviving log does not have them"
		if p == w {
			why = g.outcome.stop
		} else if shared, ok := findFork(w, p, min(have, from)); ok {
			from, why = shared, "the kept log has other entries in their place"
		}
		if e := lostRange(p, from, have, why); e != nil && matters(p, from, have) {
			l.Entries = append(l.Entries, *e)
			top = max(top, have)
		}
	}
	// Add the entries that only a commit index shows.
	for _, p := range g.peers {
		if p.Commit > top && !cp.rewinds() {
			l.Entries = append(l.Entries, plan.LostEntries{First: top + 1, Last: p.Commit,
				Why: "a survivor knows them to be committed, and no survivor has them"})
			top = p.Commit
		}
	}
	// The rest of w's log cannot be applied. It counts as committed if a majority has it.
	if end, _ := w.LogEnd(); end > top && cp.isOnMajority(g, end) {
		if matters(w, top, end) {
			l.Entries = append(l.Entries, *lostRange(w, top, end, g.outcome.stop))
		}
	} else if end > top {
		l.Notes = append(l.Notes, fmt.Sprintf("log entries %d to %d, which may have been "+
			"committed, are dropped: %s",
			top+1, end, g.outcome.stop))
	}
	// Add the unapplied writes from before an earlier repair, which raises an epoch by EpochMargin.
	// TiKV checks the version of each write, and also the conf_ver of an ingest.
	for _, e := range w.EntriesAbove(w.Applied) {
		if e.Write == nil {
			continue
		}
		oldVersion := e.Epoch.Version+raftstate.EpochMargin <= w.Region.Epoch.Version
		oldIngest := e.Write.Ingests > 0 &&
			e.Epoch.ConfVer+raftstate.EpochMargin <= w.Region.Epoch.ConfVer
		if oldVersion || oldIngest {
			l.Entries = append(l.Entries, plan.LostEntries{StoreID: w.StoreID, First: e.First,
				Last: e.Last,
				Why: "an earlier repair changed the region, and TiKV skips entries that are " +
					"older than that repair"})
		}
	}
	if len(l.Entries) > 0 {
		l.Certainty = plan.LossCertain
		e := l.Entries[0]
		cp.effects.lostEntries[g] = l.Entries
		// Nobody can count the versions in entries that no store has.
		n, unknown := uint64(0), false
		for _, x := range l.Entries {
			n, unknown = n+x.Versions, unknown || x.StoreID == 0
		}
		r := cp.Latest(g.peers)
		cp.notes.addProblem(&problem.CertainLoss{Region: g.id, Store: e.StoreID, First: e.First,
			Last:     l.Entries[len(l.Entries)-1].Last,
			Versions: n, Unknown: unknown, Why: e.Why, Data: cp.DataIn(r.StartKey, r.EndKey)})
	}
	return l
}

// mayHaveSkipped tells whether the applied index of the best replica may be too high. The replica
// would then never apply the entries below that index. The index is suspicious if it is beyond the
// replica's own log and commit index, and beyond the logs of a majority. Stores that have lost log
// entries (forgetful) do not count for that majority.
func (cp *changePlanner) mayHaveSkipped(g *group) bool {
	w := g.best
	lacksEntry := func(q raftstate.Peer) bool {
		p := g.peerOn(q.StoreID)
		return p != nil && p.Last < w.Applied && !cp.forgetful[q.StoreID]
	}
	return w.State != raftstate.Applying && w.Applied > max(w.Last, w.Commit) &&
		plan.Quorum(w.Region, lacksEntry)
}

// isOnMajority tells whether a majority of the region has a log entry of the best replica. Then the
// entry is committed, even if no replica has learned it yet.
func (cp *changePlanner) isOnMajority(g *group, index uint64) bool {
	return plan.Quorum(cp.Latest(g.peers), func(q raftstate.Peer) bool {
		p := g.peerOn(q.StoreID)
		if p == nil {
			return false
		}
		end, _ := p.LogEnd()
		return end >= index && sameLog(g.best, p, index)
	})
}

// lastSharedEntry returns the last index at or below from at which two logs have the same entry. If
// the reports do not tell it, it returns the initial index of all logs.
func lastSharedEntry(a, b *plan.PeerReport, from uint64) uint64 {
	for ; from > raftstate.InitLogIndex; from-- {
		if same, known := plan.SameAt(a, b, from); same || !known {
			break
		}
	}
	if same, known := plan.SameAt(a, b, from); !same || !known {
		return raftstate.InitLogIndex // the logs are truncated behind that index
	}
	return from
}

// lostRange describes the entries (from, to] of a peer as lost; nil if the range is empty.
func lostRange(p *plan.PeerReport, from, to uint64, why string) *plan.LostEntries {
	if to <= from {
		return nil
	}
	l := &plan.LostEntries{StoreID: p.StoreID, First: from + 1, Last: to, Applied: to <= p.Applied,
		Why: why}
	for _, e := range p.EntriesAbove(from) {
		if e.First > to {
			break
		}
		if w := e.Write; w != nil {
			l.Versions += w.Versions
			if l.MinCommitTS == 0 || w.MinCommitTS != 0 && w.MinCommitTS < l.MinCommitTS {
				l.MinCommitTS = w.MinCommitTS
			}
			l.MaxCommitTS = max(l.MaxCommitTS, w.MaxCommitTS)
		}
	}
	return l
}

// noteStale adds the problem StaleCopy if the replica that serves the piece x is out of date. Newer
// regions, a tombstone or PD can show that the keys went on without it. Their later writes may be
// lost. noteStale also updates the decision and the loss in rp.
func (cp *changePlanner) noteStale(rp *plan.RegionPlan, g *group, x *piece) {
	why, severity := "", problem.Error
	switch {
	case cp.keys.shareOf(g).covered && x.p == g.best:
		// The region began empty, and gives keys back to an older one. uncover has reported that.
		return
	case x.p != g.best || !x.isEntireClaim():
		why = "newer regions hold the rest of its keys, and nobody else has these"
	case x.child:
		// An unapplied split gives these keys to a new region. That alone is no sign of age.
		if why = cp.health.whyLeftBehind(x.region.ID, x.region, nil); why == "" {
			rp.Decision = plan.DecisionSplitOff
			return
		}
	default:
		why = cp.health.whyLeftBehind(g.id, cp.Latest(g.peers), g.peers)
	}
	// If only a higher version in PD speaks against the replica, that is a warning. An uncovered
	// region has got its keys back from a newer one, so PD's version is no news there.
	if v := cp.PDVersion(x.start, x.end); why == "" && v > x.version && !cp.rewinds() &&
		!cp.keys.shareOf(g).uncovered {
		why, severity = fmt.Sprintf("PD's directory knows version %d of these keys, this copy "+
			"has version %d", v, x.version), problem.Warning
	}
	if why == "" {
		return
	}
	// The entry marks the piece as stale. Its value tells whether the region has removed the
	// replica.
	cp.effects.stale[string(x.start)] = cp.health.whyLeftBehind(g.id, cp.Latest(g.peers),
		g.peers) != ""
	if severity == problem.Error {
		rp.Decision = plan.DecisionStale
	}
	if rp.Loss.Certainty == plan.LossNone {
		rp.Loss.Certainty = plan.LossPossible
	}
	rp.Loss.Notes = append(rp.Loss.Notes, "an old copy: "+why)
	cp.notes.addProblem(&problem.StaleCopy{Region: rp.ID, Store: x.p.StoreID, Start: x.start,
		End:    x.end,
		Why:    why,
		Level:  severity,
		Newest: x.p.NewestCommit(), Data: cp.DataIn(x.start, x.end)})
}

// noteOldReplicas notes the replicas that are older than an earlier repair. Newer replicas keep
// their keys. Rows that only the old replicas have are lost.
func (cp *changePlanner) noteOldReplicas(g *group) {
	// keyMap.uncover has set these flags, and has reported the problem already.
	if cp.keys.shareOf(g).uncovered || cp.keys.shareOf(g).covered || cp.keys.shareOf(g).losesRows {
		return
	}
	latest := cp.Latest(g.peers)
	for _, p := range g.peers {
		own, _ := p.Region.PeerOn(p.StoreID)
		q, _ := latest.PeerOn(p.StoreID)
		if !cp.replicas.isUsable(p) {
			continue
		}
		superseded := cp.keys.shareOf(g).won == 0 || own.ID != q.ID // no keys, or no member
		// The replica is old in three cases.
		switch {
		case cp.Abandoned(p.StoreID),
			cp.DeletedInPD(g.id) && !cp.isMergedAway(p),
			superseded && cp.isRepairedSince(p):
			cp.changes.oldReplicas[p.StoreID] = append(cp.changes.oldReplicas[p.StoreID], g.id)
			cp.notes.lose(spanOf(p.Region), plan.FatePossible, plan.LossDeleted)
		}
	}
}

// isMergedAway tells whether a merge explains that a replica's region is gone. Then each region
// that has its keys now has a higher version, and a conf_ver that no repair has raised.
func (cp *changePlanner) isMergedAway(p *plan.PeerReport) bool {
	was := p.Region.Epoch
	return !slices.ContainsFunc(cp.keys.piecesOf(p.Region.StartKey, p.Region.EndKey),
		func(x piece) bool {
			return x.claim != nil && x.p != p && (x.region.Epoch.Version <= was.Version ||
				x.region.Epoch.ConfVer >= was.ConfVer+raftstate.EpochMargin)
		})
}

// isRepairedSince tells whether an earlier repair separates a replica from the region that has its
// keys now. That region was created empty by a recovery, or has taken writes as a separate raft
// group. Or the replica's conf_ver is so high that only a repair can have raised it.
func (cp *changePlanner) isRepairedSince(p *plan.PeerReport) bool {
	return slices.ContainsFunc(cp.keys.piecesOf(p.Region.StartKey, p.Region.EndKey),
		func(x piece) bool {
			return x.claim != nil && (x.version == plan.Recreated || x.tookWritesAlone ||
				plan.Outlived(x.region, p.Region))
		})
}

// noteOverrun is for a cluster that another tool has parted into two sides, each with its own
// leaders. The best replica of g may lose some of its keys to the side that clients have written to
// (tookWritesAlone). noteOverrun then lists it as old, for the problem ReturnedStore.
func (cp *changePlanner) noteOverrun(g *group) {
	if cp.keys.shareOf(g).keeps.tookWritesAlone {
		return
	}
	store := g.best.StoreID
	wonByOtherSide := func(x piece) bool {
		return x.claim != nil && x.tookWritesAlone && x.p.StoreID != store
	}
	if slices.ContainsFunc(cp.keys.piecesOf(g.outcome.span(g.best)), wonByOtherSide) {
		cp.changes.oldReplicas[store] = append(cp.changes.oldReplicas[store], g.id)
	}
}

// rivalNotes names the rivals of the kept replica whose last writes its log cannot confirm.
func rivalNotes(g *group) (notes []string) {
	for _, p := range g.peers {
		if wentOwnWay(g.best, p) {
			notes = append(notes, fmt.Sprintf(rivalNote, p.StoreID))
		}
	}
	return notes
}

const rivalNote = "store %d has other peers: if it took writes without the kept copy, they are lost"
