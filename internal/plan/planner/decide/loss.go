package decide

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// A repaired region continues with the data of one replica. This file reports the writes that are
// lost by that choice. For example, the kept replica can apply its log up to entry 90, and another
// replica has the commit index 95. Then the entries 91 to 95 are lost for certain.

// noteLostEntries returns the loss of a region that continues with its best replica. The loss is
// certain if the result lacks log entries that a survivor has applied, or that are known to be
// committed. noteLostEntries then adds the problem CertainLoss. Without such entries, an unhealthy
// region has a possible loss, and a healthy one has none.
func (cp *changePlanner) noteLostEntries(g *RegionReplicas) plan.RegionLoss {
	cp.noteUnknownWrites(g)
	lost, remarks := cp.findLostEntries(g)
	if entries := cp.findSplitOffByFork(g); entries != nil {
		lost = append(lost, *entries)
		cp.notes.Lose(spanOf(g.best.Region), plan.FatePossible, replicastate.LossDeleted)
	}
	result := plan.RegionLoss{Entries: lost, Notes: append(rivalNotes(g), remarks...)}
	switch {
	case len(lost) > 0:
		result.Certainty = loss.Certain
		cp.effects.LostEntries[g] = lost
		cp.notes.AddProblem(cp.certainLossProblem(g, lost))
	case cp.health.of(g).whyUnhealthy != "":
		result.Certainty = loss.Possible
	default:
		result.Certainty = loss.None
	}
	return result
}

// findSplitOffByFork returns the entries of the kept log since another replica has committed
// different ones, if newer regions have won keys of g. They can stem from a split of that replica,
// and then lack the writes of these entries. Otherwise the result is nil.
func (cp *changePlanner) findSplitOffByFork(g *RegionReplicas) *plan.LostEntries {
	for _, p := range g.Peers {
		lastCommitted, _ := p.CommittedEnd()
		lastShared, forked := findFork(g.best, p, min(lastCommitted, g.Outcome.Index))
		if forked && cp.health.supersedingRegion(g) != nil {
			return lostRange(g.best, lastShared, g.Outcome.Index,
				"regions that another history has split off get keys of them")
		}
	}
	return nil
}

// noteUnknownWrites adds two possible losses without known entries to the loss statement. They do
// not change the certainty of the region's loss. Another replica may have taken writes under a
// leader of its own, or the kept replica may have skipped entries.
func (cp *changePlanner) noteUnknownWrites(g *RegionReplicas) {
	const cause = replicastate.LossDeleted // a deleted replica has writes of its own
	for _, p := range g.Peers {
		if wentOwnWay(g.best, p) {
			cp.notes.Lose(spanOf(p.Region), plan.FatePossible, cause)
		}
	}
	if cp.mayHaveSkipped(g) {
		cp.notes.Lose(spanOf(g.best.Region), plan.FatePossible, cause)
	}
}

// findLostEntries returns the committed entries that the repaired region lacks. The remarks name
// dropped entries that are not known to be committed.
func (cp *changePlanner) findLostEntries(g *RegionReplicas) (lost []plan.LostEntries,
	remarks []string) {
	search := lossSearch{Input: cp.Input, survivors: g, kept: g.best, accounted: g.Outcome.Index}
	if log := cp.borrowed[g.best]; log != nil {
		search.lost = slices.Clone(log.holes) // committed entries that no store could lend
	}
	search.addCommittedOnSurvivors()
	if !cp.Rewinds() {
		search.addKnownOnlyByCommitIndex()
	}
	search.addRestOfKeptLog()
	if !cp.Rewinds() {
		search.addOrphanLog()
	}
	search.addSkippedForOldEpoch()
	return search.lost, search.remarks
}

// lossSearch collects the lost entries of one region.
type lossSearch struct {
	*Input
	survivors *RegionReplicas
	kept      *report.PeerReport
	// accounted is the index up to which each entry is either kept, or listed as lost.
	accounted uint64

	lost    []plan.LostEntries
	remarks []string
}

// addCommittedOnSurvivors adds the committed entries that a survivor has, in its log or its data.
func (s *lossSearch) addCommittedOnSurvivors() {
	for _, p := range s.survivors.Peers {
		lastCommitted, _ := p.CommittedEnd()
		lastKept, why := s.lastKeptEntry(p, lastCommitted)
		entries := lostRange(p, lastKept, lastCommitted, why)
		if entries != nil && s.countsAsLoss(p, lastKept, lastCommitted) {
			s.lost = append(s.lost, *entries)
			s.accounted = max(s.accounted, lastCommitted)
		}
	}
}

// lastKeptEntry returns the index up to which the repaired region has the entries of p, and why it
// lacks later ones.
func (s *lossSearch) lastKeptEntry(p *report.PeerReport, lastCommitted uint64) (uint64, string) {
	result := s.survivors.Outcome
	if p == s.kept {
		return result.Index, result.whyStopped
	}
	if lastShared, forked := findFork(s.kept, p, min(lastCommitted, result.Index)); forked {
		return lastShared, "the kept log has other entries in their place"
	}
	return result.Index, "the longest surviving log does not have them"
}

// addKnownOnlyByCommitIndex adds the entries that no survivor has, up to the highest commit index.
func (s *lossSearch) addKnownOnlyByCommitIndex() {
	for _, p := range s.survivors.Peers {
		if p.Commit > s.accounted {
			s.lost = append(s.lost, plan.LostEntries{First: s.accounted + 1, Last: p.Commit,
				Why: "a survivor knows them to be committed, and no survivor has them"})
			s.accounted = p.Commit
		}
	}
}

// addRestOfKeptLog adds the entries at the end of the kept log that cannot be applied. They count
// as committed if a majority has them. Otherwise they get only a remark.
func (s *lossSearch) addRestOfKeptLog() {
	logEnd, _ := s.kept.LogEnd()
	if logEnd <= s.accounted {
		return
	}
	why := s.survivors.Outcome.whyStopped
	if !s.isOnMajority(s.survivors, logEnd) {
		s.remarks = append(s.remarks, fmt.Sprintf(
			"log entries %d to %d, which may have been committed, are dropped: %s",
			s.accounted+1, logEnd, why))
	} else if s.countsAsLoss(s.kept, s.accounted, logEnd) {
		s.lost = append(s.lost, *lostRange(s.kept, s.accounted, logEnd, why))
	}
}

// addSkippedForOldEpoch adds the unapplied writes from before an earlier repair. That repair has
// raised the epoch by EpochMargin, so TiKV skips them. TiKV checks the version of each write, and
// also the conf_ver of an ingest.
func (s *lossSearch) addSkippedForOldEpoch() {
	const why = "an earlier repair changed the region, and TiKV skips entries that are " +
		"older than that repair"
	current := s.kept.Region.Epoch
	for _, e := range s.kept.EntriesAbove(s.kept.Applied) {
		oldWrite := e.Write != nil && e.Epoch.Version+raftstate.EpochMargin <= current.Version
		oldIngest := IngestsSST(e) && e.Epoch.ConfVer+raftstate.EpochMargin <= current.ConfVer
		if oldWrite || oldIngest {
			s.lost = append(s.lost,
				plan.LostEntries{StoreID: s.kept.StoreID, First: e.First, Last: e.Last, Why: why})
		}
	}
}

// countsAsLoss tells whether dropping the entries (from, to] of p is a loss. In a rewind, it is
// only if they change something at or below T.
func (s *lossSearch) countsAsLoss(p *report.PeerReport, from, to uint64) bool {
	return !s.Rewinds() || report.LastAtOrBelow(s.survivors.Peers, p, from, to, s.Opt.ToTS) > from
}

// certainLossProblem sums up the lost entries of a region.
func (cp *changePlanner) certainLossProblem(g *RegionReplicas,
	lost []plan.LostEntries) *problem.CertainLoss {
	first, last, region := lost[0], lost[len(lost)-1], cp.Latest(g.Peers)
	p := &problem.CertainLoss{Region: g.id, Store: first.StoreID, First: first.First,
		Last: last.Last, Why: first.Why, Data: cp.DataIn(region.StartKey, region.EndKey)}
	for _, entries := range lost {
		p.Versions += entries.Versions
		if entries.StoreID == 0 {
			p.Unknown = true // nobody can count the versions in entries that no store has
		}
	}
	return p
}

// mayHaveSkipped tells whether the applied index of the best replica may be too high. The replica
// would then never apply the entries below that index. The index is suspicious if it is beyond the
// replica's own log and commit index, and beyond the logs of a majority. Stores that have lost log
// entries do not count for that majority.
func (cp *changePlanner) mayHaveSkipped(g *RegionReplicas) bool {
	kept := g.best
	lacksEntry := func(q raftstate.Peer) bool {
		p := g.PeerOn(q.StoreID)
		return p != nil && p.Last < kept.Applied && !cp.storeLostEntries[q.StoreID]
	}
	return kept.State != raftstate.Applying && kept.Applied > max(kept.Last, kept.Commit) &&
		replicastate.Quorum(kept.Region, lacksEntry)
}

// isOnMajority tells whether a majority of the region has a log entry of the best replica. Then the
// entry is committed, even if no replica has learned it yet.
func (in *Input) isOnMajority(g *RegionReplicas, index uint64) bool {
	return replicastate.Quorum(in.Latest(g.Peers), func(q raftstate.Peer) bool {
		p := g.PeerOn(q.StoreID)
		if p == nil {
			return false
		}
		end, _ := p.LogEnd()
		return end >= index && logsMayAgree(g.best, p, index)
	})
}

// lastSharedEntry returns the last index at or below from at which two logs have the same entry. If
// the reports do not tell it, it returns the initial index of all logs.
func lastSharedEntry(a, b *report.PeerReport, from uint64) uint64 {
	for ; from > raftstate.InitLogIndex; from-- {
		if same, known := report.SameAt(a, b, from); same || !known {
			break
		}
	}
	if same, known := report.SameAt(a, b, from); !same || !known {
		return raftstate.InitLogIndex // the logs are truncated behind that index
	}
	return from
}

// lostRange describes the entries (from, to] of a peer as lost; nil if the range is empty.
func lostRange(p *report.PeerReport, from, to uint64, why string) *plan.LostEntries {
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

// rivalNotes returns a note for each rival that may have writes which the kept replica lacks. A
// rival is a replica whose descriptor contradicts that of the kept one, as after tikv-ctl's
// remove-fail-stores on only some stores. It may have followed another leader.
func rivalNotes(g *RegionReplicas) (notes []string) {
	for _, p := range g.Peers {
		if wentOwnWay(g.best, p) {
			notes = append(notes, fmt.Sprintf(rivalNote, p.StoreID))
		}
	}
	return notes
}

const rivalNote = "store %d has other peers: if it took writes without the kept copy, they are lost"
