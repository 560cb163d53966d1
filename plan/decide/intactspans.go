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
	// asked is true if the plan has asked for them, and has no answer yet.
	entries [][]byte
	asked   bool
}

func (w intactSpans) at(s plan.Span) plan.Intact {
	return plan.Intact{Writes: anyCovers(w.writes, s), Locks: anyCovers(w.locks, s)}
}

// findIntactSpans returns where the kept replica is intact (own), and where each replica of t.from
// is (others). It also sets t.current. A record counts as present if an unapplied entry of the
// replica writes it.
func (cp *changePlanner) findIntactSpans(t *rowJoin) (own intactSpans, others []intactSpans) {
	w, all := t.kept, plan.Span{Start: t.spans[0].Start, End: t.spans[len(t.spans)-1].End}
	others, t.current = make([]intactSpans, len(t.from)), make([][]plan.Span, len(t.from))
	// end is the last log entry that counts. Only a replica that reaches it can be intact.
	end := max(t.after.index, cp.replicas.group(w.RegionID).known)
	for _, p := range t.from {
		if p.RegionID == w.RegionID {
			end = max(end, cp.replicas.lastWrite(p))
		} else if p.Region.Epoch.Version > w.Region.Epoch.Version || cp.givesUpMerge(all) {
			// The keys may have later writes in another region, so no replica counts as intact.
			return own, others
		}
	}
	// If the kept replica lacks no entry, it is intact outside of its gaps.
	if !t.behind && t.after.index == end {
		own.writes = plan.Outside(t.spans, cp.replicas.gapSpans(w, t.after, all, plan.CFWrite))
		own.locks = plan.Outside(t.spans, cp.replicas.gapSpans(w, t.after, all, plan.CFLock))
	}
	// So is another replica of the same region, version and log. Its unapplied entries must be
	// readable, and show all their effects as records.
	for i, p := range t.from {
		log := cp.replicas.follow(p)
		last := min(log.index, cp.replicas.validEnd(p))
		if p == w || p.RegionID != w.RegionID || p.Region.Epoch.Version != w.Region.Epoch.Version {
			continue
		}
		readable := log.stop == ""
		if !readable || !sameLog(p, w, min(last, t.after.index)) ||
			slices.ContainsFunc(p.EntriesAbove(p.Applied), hasHiddenEffect) {
			continue
		}
		if last < end {
			if possible := cp.catchUp(&others[i], p, last, end); !possible {
				continue
			}
		}
		var in []plan.Span
		for _, s := range t.spans {
			if s, ok := s.Cut(p.Region.StartKey, p.Region.EndKey); ok {
				in = append(in, s)
			}
		}
		others[i].locks = plan.Outside(in, p.Holes(plan.CFLock))
		if cp.replicas.winners[w.RegionID] != 0 {
			continue // the operator wants the rows of the winner, whatever the others lack
		}
		// current has the spans in which the replica has all log entries.
		t.current[i] = in
		others[i].writes = plan.Outside(in, p.Holes(plan.CFWrite))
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
// to.entries. If that store has yet to send them, catchUp asks it and sets to.asked. It returns
// false if no log can supply them, or if they are too many.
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
	for _, o := range cp.replicas.peersOfSameHistory(p) {
		continuesLog := min(reachOf(o, last), cp.replicas.validEnd(o)) >= end && sameLog(p, o, last)
		if !continuesLog || slices.ContainsFunc(between(o.Log, last, end), unsuitable) {
			continue
		}
		q := logQuestion(o.RegionID, o.StoreID, last+1, end)
		q.ID, q.Reason = fmt.Sprintf("%s-%d", q.ID, end), "log entries that a copy with gaps lacks"
		if a := plan.AskLog.Value(cp.Answer(q.ID, o.StoreID)); a == nil {
			cp.notes.questions[q.ID], to.asked = q, true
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
