package decide

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// In a join (rowJoin), a kept replica with gaps takes records from other replicas. Suppose that
// store 1 has a lock, and store 2 does not. Store 2 may have lost the lock, or a commit may have
// deleted it. If store 2 has no gap at that key and has all log entries, the lock was deleted.
//
// In this file, a replica is intact at a key if it meets both conditions. The file finds these keys
// for each replica.

// intactSpans are the spans in which a replica lacks no write record, and those in which it lacks
// no lock.
type intactSpans struct {
	writes, locks []keyrange.Span
	// A replica that lags is intact in these spans only with the entries of its backlog.
	backlog
}

// backlog has the log entries that a replica must get from another store to be up to date.
type backlog struct {
	entries       [][]byte
	awaitsEntries bool // the plan has asked for them, and has no answer yet
}

func (w intactSpans) at(s keyrange.Span) report.Intact {
	return report.Intact{Writes: anyCovers(w.writes, s), Locks: anyCovers(w.locks, s)}
}

// findIntactSpans returns where the replicas of a join are intact, within the spans that the join
// must fill. own is for the kept replica, and others[i] for join.sources[i]. A record counts as
// present if an unapplied entry of the replica writes it.
//
// It also sets join.upToDateSpans[i] to the spans in which source i has all log entries, even with
// gaps. With --winner, these stay empty.
func (cp *changePlanner) findIntactSpans(join *rowJoin) (own intactSpans, others []intactSpans) {
	others = make([]intactSpans, len(join.sources))
	join.upToDateSpans = make([][]keyrange.Span, len(join.sources))
	if cp.otherRegionMayBeNewer(join) {
		return intactSpans{}, others
	}
	requiredIndex := cp.requiredIndex(join)
	own = cp.intactSpansOfKept(join, requiredIndex)
	operatorChoseReplica := cp.replicas.winners[join.kept.RegionID] != 0
	for i, source := range join.sources {
		lastIndex, ok := cp.lastComparableIndex(join, source)
		if !ok {
			continue
		}
		missing, ok := cp.fetchBacklog(source, lastIndex, requiredIndex)
		if !ok {
			continue
		}
		upToDate := join.spansWithin(source.Region)
		lockGaps := source.Holes(report.CFLock)
		others[i] = intactSpans{locks: keyrange.Outside(upToDate, lockGaps), backlog: missing}
		// With --winner, a row that a source lacks must not count as deleted.
		if !operatorChoseReplica {
			writeGaps := source.Holes(report.CFWrite)
			others[i].writes = keyrange.Outside(upToDate, writeGaps)
			join.upToDateSpans[i] = upToDate
		}
	}
	return own, others
}

// otherRegionMayBeNewer tells whether the log of another region may have later writes to the keys
// of a join. That is so after a split or a merge, and if the plan leaves a merge unapplied. No
// replica then counts as intact.
func (cp *changePlanner) otherRegionMayBeNewer(join *rowJoin) bool {
	return slices.ContainsFunc(join.sources, func(source *report.PeerReport) bool {
		if source.RegionID == join.kept.RegionID {
			return false
		}
		return source.Region.Epoch.Version > join.kept.Region.Epoch.Version ||
			cp.givesUpMerge(join.outerSpan())
	})
}

// requiredIndex returns the index that a replica must reach to have all log entries. It is the
// highest of:
//   - the index of the kept replica after its unapplied entries,
//   - the last entry that may have been acknowledged to a client,
//   - the last write that a source has in the same region.
func (cp *changePlanner) requiredIndex(join *rowJoin) uint64 {
	region := join.kept.RegionID
	index := max(join.afterLog.Index, cp.replicas.survivorsOf(region).ackedIndex)
	for _, source := range join.sources {
		if source.RegionID == region {
			index = max(index, cp.replicas.lastWrite(source))
		}
	}
	return index
}

// intactSpansOfKept returns the spans outside of the gaps of the kept replica, if it has all log
// entries. It may reach requiredIndex and still lack some, such as those of a merge's target.
func (cp *changePlanner) intactSpansOfKept(join *rowJoin, requiredIndex uint64) intactSpans {
	if join.lacksEntries || join.afterLog.Index != requiredIndex {
		return intactSpans{}
	}
	outsideGaps := func(cf string) []keyrange.Span {
		gaps := cp.replicas.gapSpans(join.kept, join.afterLog, join.outerSpan(), cf)
		return keyrange.Outside(join.spans, gaps)
	}
	return intactSpans{writes: outsideGaps(report.CFWrite), locks: outsideGaps(report.CFLock)}
}

// lastComparableIndex returns the last entry that source can apply, and that no newer leader has
// replaced. ok is true if source is another replica with the region, epoch version and log of the
// kept one. Its unapplied entries must also be readable, and show all their effects as records.
func (cp *changePlanner) lastComparableIndex(join *rowJoin,
	source *report.PeerReport) (index uint64, ok bool) {
	kept := join.kept
	if source == kept || source.RegionID != kept.RegionID ||
		source.Region.Epoch.Version != kept.Region.Epoch.Version {
		return 0, false
	}
	afterLog := cp.replicas.follow(source)
	index = min(afterLog.Index, cp.replicas.validEnd(source))
	readable := afterLog.whyStopped == ""
	return index, readable && logsMayAgree(source, kept, min(index, join.afterLog.Index)) &&
		!slices.ContainsFunc(source.EntriesAbove(source.Applied), hasHiddenEffect)
}

// outerSpan returns the smallest span that covers all spans of the join.
func (join *rowJoin) outerSpan() keyrange.Span {
	return keyrange.Span{Start: join.spans[0].Start, End: join.spans[len(join.spans)-1].End}
}

// spansWithin returns the parts of the join's spans that lie in a region.
func (join *rowJoin) spansWithin(region *raftstate.Region) (parts []keyrange.Span) {
	for _, s := range join.spans {
		if part, ok := s.Cut(region.StartKey, region.EndKey); ok {
			parts = append(parts, part)
		}
	}
	return parts
}

// hasHiddenEffect tells whether log entries have an effect on the data that their records do not
// show.
func hasHiddenEffect(g report.LogGroup) bool {
	return IngestsSST(g) || g.Admin.Effect().Has(raftstate.ChangesStructure) || g.Blocked != ""
}

// maxLag is how many log entries a plan sends to a replica that lags.
const maxLag = 10_000

// fetchBacklog gets the entries (lastIndex, requiredIndex] that p lacks from the log of another
// replica. If that store has yet to send them, fetchBacklog asks it. ok is false if no log can
// supply them, or if they are too many.
//
// Under load, most replicas lack the last entries of the leader. Without these entries, they would
// be intact nowhere.
func (cp *changePlanner) fetchBacklog(p *report.PeerReport,
	lastIndex, requiredIndex uint64) (missing backlog, ok bool) {
	if lastIndex >= requiredIndex {
		return backlog{}, true
	}
	lag := requiredIndex - lastIndex
	if lag > uint64(limits.Of(maxLag)) {
		return backlog{}, false
	}
	for _, donor := range cp.replicas.peersOfSameHistory(p) {
		if !cp.replicas.canSupplyBacklog(donor, p, lastIndex, requiredIndex) {
			continue
		}
		q := logQuestion(donor.RegionID, donor.StoreID, lastIndex+1, requiredIndex)
		q.ID = fmt.Sprintf("%s-%d", q.ID, requiredIndex)
		q.Reason = "log entries that a copy with gaps is missing"
		answer := report.AskLog.Value(cp.Answer(q.ID, donor.StoreID))
		if answer == nil {
			cp.notes.Questions[q.ID] = q
			return backlog{awaitsEntries: true}, true
		}
		if uint64(len(answer.Entries)) == lag {
			return backlog{entries: answer.Entries}, true
		}
	}
	return backlog{}, false
}

// canSupplyBacklog tells whether the log of donor continues that of p from lastIndex to
// requiredIndex, without a missing or replaced entry. Each entry must show its effect as records,
// and each write must be for the epoch version of p.
func (rs *replicaSet) canSupplyBacklog(donor, p *report.PeerReport,
	lastIndex, requiredIndex uint64) bool {
	unsuitable := func(g report.LogGroup) bool {
		otherVersion := g.Write != nil && g.Epoch.Version != p.Region.Epoch.Version
		return hasHiddenEffect(g) || g.Kind == report.GroupOpaque || otherVersion
	}
	donorEnd := min(replayableEnd(donor, lastIndex), rs.validEnd(donor))
	if borrowed := rs.borrowed[donor]; borrowed != nil {
		donorEnd = min(donorEnd, borrowed.after) // its store lacks the later entries, or has others
	}
	return donorEnd >= requiredIndex && logsMayAgree(p, donor, lastIndex) &&
		!slices.ContainsFunc(between(donor.Log, lastIndex, requiredIndex), unsuitable)
}

// cutAtBorders cuts spans so that each replica is intact in all of a piece, or nowhere in it.
func cutAtBorders(spans []keyrange.Span, replicas []intactSpans) (out []keyrange.Span) {
	var borders []string
	for _, c := range replicas {
		for _, s := range slices.Concat(c.writes, c.locks) {
			borders = append(borders, string(s.Start), string(s.End))
		}
	}
	slices.Sort(borders)
	for _, s := range spans {
		for _, b := range borders {
			if at := raftstate.Key(b); b > string(s.Start) && keyrange.StartBeforeEnd(at, s.End) {
				out = append(out, keyrange.Span{Start: s.Start, End: at})
				s.Start = at
			}
		}
		out = append(out, s)
	}
	return out
}

// anyCovers tells whether one of the spans covers s.
func anyCovers(spans []keyrange.Span, s keyrange.Span) bool {
	return slices.ContainsFunc(spans, func(o keyrange.Span) bool {
		return keyrange.Covers(o.Start, o.End, s.Start, s.End)
	})
}
