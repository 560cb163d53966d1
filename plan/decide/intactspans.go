package decide

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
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
	// findIntactSpans sets these two, and catchUp the others.
	writes, locks []plan.Span
	// entries are the log entries that the replica must get from another store to be up to date.
	// awaitsEntries is true if the plan has asked for them, and has no answer yet.
	entries       [][]byte
	awaitsEntries bool
}

func (w intactSpans) at(s plan.Span) plan.Intact {
	return plan.Intact{Writes: anyCovers(w.writes, s), Locks: anyCovers(w.locks, s)}
}

// findIntactSpans returns where the replicas of a join are intact, within the spans that the join
// must fill (join.spans). own is for the kept replica, and others[i] for the source
// join.sources[i]. A record counts as present if an unapplied entry of the replica writes it.
//
// It also sets join.upToDateSpans[i] to the spans in which source i has all log entries, even with
// gaps.
func (cp *changePlanner) findIntactSpans(join *rowJoin) (own intactSpans, others []intactSpans) {
	kept := join.kept
	bounds := plan.Span{Start: join.spans[0].Start, End: join.spans[len(join.spans)-1].End}
	others, join.upToDateSpans = make([]intactSpans, len(join.sources)),
		make([][]plan.Span, len(join.sources))
	// A replica has all log entries if it reaches the index end. That is the highest of:
	//   - the index of the kept replica after its unapplied entries (join.afterLog),
	//   - the last entry that may have been acknowledged to a client,
	//   - the last write that a source has in the same region.
	end := max(join.afterLog.index, cp.replicas.group(kept.RegionID).ackedIndex)
	for _, source := range join.sources {
		if source.RegionID == kept.RegionID {
			end = max(end, cp.replicas.lastWrite(source))
		} else if source.Region.Epoch.Version > kept.Region.Epoch.Version ||
			cp.givesUpMerge(bounds) {
			// After a split or a merge, the log of another region may have later writes to these
			// keys. So no replica counts as intact.
			return own, others
		}
	}
	// If the kept replica lacks no entry, it is intact outside of its gaps.
	if !join.lacksEntries && join.afterLog.index == end {
		own.writes = plan.Outside(join.spans,
			cp.replicas.gapSpans(kept, join.afterLog, bounds, plan.CFWrite))
		own.locks = plan.Outside(join.spans,
			cp.replicas.gapSpans(kept, join.afterLog, bounds, plan.CFLock))
	}
	// A source is intact outside of its gaps (Holes) if it has the same region, epoch version and
	// log as the kept replica, and reaches end. Its unapplied entries must be readable, and show
	// all their effects as records.
	for i, source := range join.sources {
		// last is the last entry that the source can apply, and that no newer leader has replaced.
		log := cp.replicas.follow(source)
		last := min(log.index, cp.replicas.validEnd(source))
		if source == kept || source.RegionID != kept.RegionID ||
			source.Region.Epoch.Version != kept.Region.Epoch.Version {
			continue
		}
		readable := log.whyStopped == ""
		if !readable || !logsMayAgree(source, kept, min(last, join.afterLog.index)) ||
			slices.ContainsFunc(source.EntriesAbove(source.Applied), hasHiddenEffect) {
			continue
		}
		if last < end {
			if possible := cp.catchUp(&others[i], source, last, end); !possible {
				continue
			}
		}
		var in []plan.Span
		for _, s := range join.spans {
			if s, ok := s.Cut(source.Region.StartKey, source.Region.EndKey); ok {
				in = append(in, s)
			}
		}
		others[i].locks = plan.Outside(in, source.Holes(plan.CFLock))
		if cp.replicas.winners[kept.RegionID] != 0 {
			continue // with --winner, a row that a source lacks must not count as deleted
		}
		join.upToDateSpans[i] = in
		others[i].writes = plan.Outside(in, source.Holes(plan.CFWrite))
	}
	return own, others
}

// hasHiddenEffect tells whether log entries have an effect on the data that their records do not
// show.
func hasHiddenEffect(g plan.LogGroup) bool {
	ingests := g.Write != nil && g.Write.Ingests > 0
	checksVersion := g.Admin != nil && g.Admin.Type.Checks().Version // as splits and merges do
	return ingests || checksVersion || g.Blocked != ""
}

// maxLag is how many log entries a plan sends to a replica that lags.
const maxLag = 10_000

// catchUp fetches the entries (last, end] that p lacks from the log of another replica, into
// to.entries. If that store has yet to send them, catchUp asks it and sets to.awaitsEntries. It
// returns false if no log can supply them, or if they are too many.
//
// Under load, most replicas lack the last entries of the leader. Without catchUp, they would be
// intact nowhere.
func (cp *changePlanner) catchUp(to *intactSpans, p *plan.PeerReport, last, end uint64) bool {
	if end-last > maxLag {
		return false
	}
	// Each entry must show its effect as records, and each write must be for the version of p.
	unsuitable := func(g plan.LogGroup) bool {
		otherVersion := g.Write != nil && g.Epoch.Version != p.Region.Epoch.Version
		return hasHiddenEffect(g) || g.Kind == plan.GroupOpaque || otherVersion
	}
	for _, donor := range cp.replicas.peersOfSameHistory(p) {
		// The donor's log must agree with that of p at last, and go on to end without a missing or
		// replaced entry.
		continuesLog := min(replayableEnd(donor, last), cp.replicas.validEnd(donor)) >= end &&
			logsMayAgree(p, donor, last)
		if !continuesLog || slices.ContainsFunc(between(donor.Log, last, end), unsuitable) {
			continue
		}
		q := logQuestion(donor.RegionID, donor.StoreID, last+1, end)
		q.ID, q.Reason = fmt.Sprintf("%s-%d", q.ID, end), "log entries that a copy with gaps lacks"
		if a := plan.AskLog.Value(cp.Answer(q.ID, donor.StoreID)); a == nil {
			cp.notes.questions[q.ID], to.awaitsEntries = q, true
			return true
		} else if uint64(len(a.Entries)) == end-last {
			to.entries = a.Entries
			return true
		}
	}
	return false
}

// cutAtBorders cuts spans so that each replica is intact in all of a piece, or nowhere in it.
func cutAtBorders(spans []plan.Span, replicas []intactSpans) (out []plan.Span) {
	var borders []string
	for _, c := range replicas {
		for _, s := range slices.Concat(c.writes, c.locks) {
			borders = append(borders, string(s.Start), string(s.End))
		}
	}
	slices.Sort(borders)
	for _, s := range spans {
		for _, b := range borders {
			if at := raftstate.Key(b); b > string(s.Start) && plan.StartBeforeEnd(at, s.End) {
				out = append(out, plan.Span{Start: s.Start, End: at})
				s.Start = at
			}
		}
		out = append(out, s)
	}
	return out
}

// anyCovers tells whether one of the spans covers s.
func anyCovers(spans []plan.Span, s plan.Span) bool {
	return slices.ContainsFunc(spans, func(o plan.Span) bool {
		return plan.Covers(o.Start, o.End, s.Start, s.End)
	})
}
