package decide

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// A repaired region continues with the data of one replica. This file reports the writes that are
// lost by that choice. For example, the kept replica can apply its log up to entry 90, and another
// replica has the commit index 95. Then the entries 91 to 95 are lost for certain.

// noteLostEntries returns the loss of a region that continues with its best replica. The loss is
// certain if the result lacks log entries that a survivor has applied, or that are known to be
// committed. noteLostEntries then adds the problem CertainLoss. Without such entries, an unhealthy
// region has a possible loss, and a healthy one has none.
func (cp *changePlanner) noteLostEntries(g *group) plan.Loss {
	kept := g.best
	loss := plan.Loss{Certainty: plan.LossPossible, Notes: rivalNotes(g)}
	// Two possible losses have no known entries. Another replica may have taken writes under a
	// leader of its own (wentOwnWay), or the kept replica may have skipped entries.
	for _, p := range g.peers {
		if wentOwnWay(kept, p) {
			cp.notes.lose(spanOf(p.Region), plan.FatePossible, plan.LossDeleted)
		}
	}
	if cp.mayHaveSkipped(g) {
		cp.notes.lose(spanOf(kept.Region), plan.FatePossible, plan.LossDeleted)
	}
	if cp.health.of(g).whyUnhealthy == "" {
		loss.Certainty = plan.LossNone
	}
	// The kept replica may borrow entries from the logs of other stores. The holes are committed
	// entries between them that no log has.
	if r := cp.borrowed[kept]; r != nil {
		loss.Entries = append(loss.Entries, r.holes...)
	}
	// matters tells whether the entries (from, to] of p are a loss. In a rewind, they are only if
	// they change something at or below T.
	matters := func(p *plan.PeerReport, from, to uint64) bool {
		return !cp.rewinds() || plan.LastAtOrBelow(g.peers, p, from, to, cp.opt.ToTS) > from
	}
	// Add the committed entries that a survivor has, and the result lacks. All entries up to
	// accounted are either kept, or listed as lost.
	accounted := g.outcome.index
	for _, p := range g.peers {
		committed, _ := p.CommittedEnd()
		from, why := g.outcome.index, "the longest surviving log does not have them"
		if p == kept {
			why = g.outcome.whyStopped
		} else if shared, ok := findFork(kept, p, min(committed, from)); ok {
			from, why = shared, "the kept log has other entries in their place"
		}
		if e := lostRange(p, from, committed, why); e != nil && matters(p, from, committed) {
			loss.Entries = append(loss.Entries, *e)
			accounted = max(accounted, committed)
		}
	}
	// Add the entries that only a commit index shows.
	for _, p := range g.peers {
		if p.Commit > accounted && !cp.rewinds() {
			loss.Entries = append(loss.Entries,
				plan.LostEntries{First: accounted + 1, Last: p.Commit,
					Why: "a survivor knows them to be committed, and no survivor has them"})
			accounted = p.Commit
		}
	}
	// The kept replica's log may go on with entries that cannot be applied. They count as committed
	// if a majority has them.
	if end, _ := kept.LogEnd(); end > accounted && cp.isOnMajority(g, end) {
		if matters(kept, accounted, end) {
			loss.Entries = append(loss.Entries,
				*lostRange(kept, accounted, end, g.outcome.whyStopped))
		}
	} else if end > accounted {
		loss.Notes = append(loss.Notes, fmt.Sprintf("log entries %d to %d, which may have been "+
			"committed, are dropped: %s",
			accounted+1, end, g.outcome.whyStopped))
	}
	// An earlier repair has raised the epoch by EpochMargin. Unapplied writes from before that
	// repair have the old epoch, so TiKV skips them. TiKV checks the version of each write, and
	// also the conf_ver of an ingest.
	for _, e := range kept.EntriesAbove(kept.Applied) {
		if e.Write == nil {
			continue
		}
		oldVersion := e.Epoch.Version+raftstate.EpochMargin <= kept.Region.Epoch.Version
		oldIngest := e.Write.Ingests > 0 &&
			e.Epoch.ConfVer+raftstate.EpochMargin <= kept.Region.Epoch.ConfVer
		if oldVersion || oldIngest {
			loss.Entries = append(loss.Entries,
				plan.LostEntries{StoreID: kept.StoreID, First: e.First,
					Last: e.Last,
					Why: "an earlier repair changed the region, and TiKV skips entries that are " +
						"older than that repair"})
		}
	}
	if len(loss.Entries) > 0 {
		loss.Certainty = plan.LossCertain
		e := loss.Entries[0]
		cp.effects.lostEntries[g] = loss.Entries
		// Nobody can count the versions in entries that no store has.
		versions, unknown := uint64(0), false
		for _, x := range loss.Entries {
			versions, unknown = versions+x.Versions, unknown || x.StoreID == 0
		}
		r := cp.Latest(g.peers)
		cp.notes.addProblem(&problem.CertainLoss{Region: g.id, Store: e.StoreID, First: e.First,
			Last:     loss.Entries[len(loss.Entries)-1].Last,
			Versions: versions, Unknown: unknown, Why: e.Why,
			Data: cp.DataIn(r.StartKey, r.EndKey)})
	}
	return loss
}

// mayHaveSkipped tells whether the applied index of the best replica may be too high. The replica
// would then never apply the entries below that index. The index is suspicious if it is beyond the
// replica's own log and commit index, and beyond the logs of a majority. Stores that have lost log
// entries do not count for that majority.
func (cp *changePlanner) mayHaveSkipped(g *group) bool {
	kept := g.best
	lacksEntry := func(q raftstate.Peer) bool {
		p := g.peerOn(q.StoreID)
		return p != nil && p.Last < kept.Applied && !cp.storeLostEntries[q.StoreID]
	}
	return kept.State != raftstate.Applying && kept.Applied > max(kept.Last, kept.Commit) &&
		plan.Quorum(kept.Region, lacksEntry)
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
		return end >= index && logsMayAgree(g.best, p, index)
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
//
// For example, a replica still has the range [a, z), but its region has split at m since. A newer
// replica of [a, m) survives, and none of [m, z). The old replica must then serve [m, z), without
// the writes since the split.
func (cp *changePlanner) noteStale(rp *plan.RegionPlan, g *group, x *piece) {
	why, severity := "", problem.Error
	switch {
	case cp.keys.shareOf(g).givesKeysBack && x.replica == g.best:
		// The region was created empty over the keys of an older one, and the plan gives keys back
		// to the older region. keyMap.giveKeysBack has reported that.
		return
	case x.replica != g.best || !x.isEntireClaim():
		why = "newer regions hold the rest of its keys, and nobody else has these"
	case x.isSplitChild:
		// An unapplied split gives these keys to a new region. That alone is no sign of age.
		if why = cp.health.whyLeftBehind(x.region.ID, x.region, nil); why == "" {
			rp.Decision = plan.DecisionSplitOff
			return
		}
	default:
		why = cp.health.whyLeftBehind(g.id, cp.Latest(g.peers), g.peers)
	}
	// If the only evidence is a higher version in PD, that is a warning. A higher version is
	// expected if the plan takes these keys back from a newer, empty region.
	if v := cp.PDVersion(x.start, x.end); why == "" && v > x.version && !cp.rewinds() &&
		!cp.keys.shareOf(g).getsKeysBack {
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
	cp.notes.addProblem(&problem.StaleCopy{Region: rp.ID, Store: x.replica.StoreID, Start: x.start,
		End:    x.end,
		Why:    why,
		Level:  severity,
		Newest: x.replica.NewestCommit(), Data: cp.DataIn(x.start, x.end)})
}

// noteOldReplicas finds the replicas of g without which the cluster has gone on, for example after
// an earlier repair. It lists them in cp.changes.oldReplicas. Their ranges become a possible loss,
// because they may have rows that no newer replica has.
func (cp *changePlanner) noteOldReplicas(g *group) {
	// These flags mean that a region which was created empty overlaps an older one, and g is one of
	// the two. keyMap.giveKeysBack has reported that already.
	if cp.keys.shareOf(g).getsKeysBack || cp.keys.shareOf(g).givesKeysBack ||
		cp.keys.shareOf(g).losesRows {
		return
	}
	latest := cp.Latest(g.peers)
	for _, p := range g.peers {
		own, _ := p.Region.PeerOn(p.StoreID)
		listed, _ := latest.PeerOn(p.StoreID)
		if !cp.replicas.isUsable(p) {
			continue
		}
		// Newer regions have all keys of g, or the newest descriptor no longer lists this peer.
		superseded := cp.keys.shareOf(g).piecesWon == 0 || own.ID != listed.ID
		// The replica is old in three cases:
		//   - An earlier repair or PD has given up its store.
		//   - PD no longer has the region, and no merge explains that.
		//   - It is superseded, and a repair lies between it and the present owner of its keys.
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
			return x.hasReplica() && x.replica != p && (x.region.Epoch.Version <= was.Version ||
				x.region.Epoch.ConfVer >= was.ConfVer+raftstate.EpochMargin)
		})
}

// isRepairedSince tells whether an earlier repair separates a replica from the region that has its
// keys now. That region was created empty by a recovery, or has taken writes as a separate raft
// group. Or the replica's conf_ver is so high that only a repair can have raised it.
func (cp *changePlanner) isRepairedSince(p *plan.PeerReport) bool {
	return slices.ContainsFunc(cp.keys.piecesOf(p.Region.StartKey, p.Region.EndKey),
		func(x piece) bool {
			return x.hasReplica() && (x.version == plan.Recreated || x.tookWritesAlone ||
				plan.Outlived(x.region, p.Region))
		})
}

// noteKeysLostToRival handles a split brain: another tool has divided the replicas into two sides,
// each with its own leaders. The plan prefers the side to which clients have written
// (tookWritesAlone). If the best replica of g loses keys to that side, noteKeysLostToRival lists it
// as old, for the problem ReturnedStore. g must keep some of its keys.
func (cp *changePlanner) noteKeysLostToRival(g *group) {
	if cp.keys.shareOf(g).keptPiece.tookWritesAlone {
		return
	}
	store := g.best.StoreID
	wonByOtherSide := func(x piece) bool {
		return x.hasReplica() && x.tookWritesAlone && x.replica.StoreID != store
	}
	if slices.ContainsFunc(cp.keys.piecesOf(g.outcome.span(g.best)), wonByOtherSide) {
		cp.changes.oldReplicas[store] = append(cp.changes.oldReplicas[store], g.id)
	}
}

// rivalNotes returns a note for each rival that may have writes which the kept replica lacks. A
// rival is a replica whose descriptor contradicts that of the kept one, as after tikv-ctl's
// remove-fail-stores on only some stores. It may have followed another leader.
func rivalNotes(g *group) (notes []string) {
	for _, p := range g.peers {
		if wentOwnWay(g.best, p) {
			notes = append(notes, fmt.Sprintf(rivalNote, p.StoreID))
		}
	}
	return notes
}

const rivalNote = "store %d has other peers: if it took writes without the kept copy, they are lost"
