package decide

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
)

// rowJoin is what a kept replica can take from others, because no replica of its region is intact.
// For example, store 1 has lost an SST with the rows a to c, and store 2 one with x to z. The plan
// keeps store 1, and gives it a to c from store 2. repair/rows has the rules for single rows.
type rowJoin struct {
	// findRowSources sets the fields up to behind. kept gets the rows. after is the outcome of its
	// log, and spans are the keys at which it may lack rows.
	kept  *plan.PeerReport
	after outcome
	spans []plan.Span
	from  []*plan.PeerReport // replicas that may have more rows
	// onlyLogs: the data of the replica are intact. It only takes rows from log entries that nobody
	// can apply, because earlier entries are lost.
	onlyLogs bool
	// behind: the replica lacks log entries, of its own region or of one that it was merged into.
	behind bool

	// joinRows sets these. current has, for each replica of from, the spans in which it has all log
	// entries. waits: answers are missing.
	current [][]plan.Span
	waits   bool
}

// findRowSources returns what a kept replica can take in a span; nil if there is nothing.
func (cp *changePlanner) findRowSources(w *plan.PeerReport, o outcome, in plan.Span) *rowJoin {
	intact := cp.replicas.whyGaps(w, o) == ""
	// A rewind keeps several replicas, which must stay equal, so it normally takes no rows. The
	// exception is a kept replica with gaps, if the plan heals damaged files, or if a comparison
	// has found the gaps (Differs).
	joinsInRewind := !intact && (cp.heals() || w.Differs)
	if cp.rewinds() && !joinsInRewind {
		return nil
	}
	// An intact replica that --winner names takes no rows, nor does a store with raw data. A join
	// also empties the log, and a log with entries that only TiKV can apply must stay.
	intactWinner := cp.replicas.winners[w.RegionID] != 0 && intact
	if intactWinner || cp.Store(w.StoreID).RawData || !appliesOffline(w, o) {
		return nil
	}
	t := &rowJoin{kept: w, after: o, spans: cp.replicas.gapSpans(w, o, in, anyCF)}
	lost := uint64(0) // the first log entry that the region loses
	if all := cp.effects.lostEntries[cp.replicas.group(w.RegionID)]; len(all) > 0 {
		lost = all[0].First
	}
	if r := cp.borrowed[w]; r != nil && len(r.holes) > 0 {
		lost = r.holes[0].First
	}
	// Lost entries may have written any key, so the join then covers the entire span.
	t.behind = lost != 0 || cp.givesUpMerge(in)
	if t.behind {
		t.onlyLogs = len(t.spans) == 0
		t.spans = []plan.Span{in}
	}
	t.from = cp.replicasWithRows(t)
	// The logs are not enough if another replica may have the lost writes in its data. It has
	// applied a lost entry, or has these keys in another region on another store.
	mayHoldTheWrites := func(p *plan.PeerReport) bool {
		if p.RegionID == w.RegionID {
			return p != w && lost != 0 && p.Applied >= lost
		}
		return p.StoreID != w.StoreID &&
			plan.Overlaps(p.Region.StartKey, p.Region.EndKey, in.Start, in.End)
	}
	t.onlyLogs = t.onlyLogs && !slices.ContainsFunc(t.from, mayHoldTheWrites)
	if t.onlyLogs {
		t.from = slices.DeleteFunc(t.from, func(p *plan.PeerReport) bool {
			return !hasWrites(p, w, o)
		})
	}
	if len(t.spans) == 0 || len(t.from) == 0 {
		return nil
	}
	return t
}

// givesUpMerge tells whether the plan gives up a merge of a region in a span. The log of the other
// region may have later writes to the span.
func (cp *changePlanner) givesUpMerge(in plan.Span) bool {
	return slices.ContainsFunc(cp.replicas.splits, func(p *plan.PeerReport) bool {
		g := cp.replicas.group(p.RegionID)
		return cp.health.of(g).touched &&
			slices.ContainsFunc(p.EntriesAbove(max(p.Applied, g.outcome.index)),
				func(e plan.LogGroup) bool { return mergesIn(e, in) })
	})
}

// mergesIn tells whether a log entry merges a region in that overlaps a span.
func mergesIn(e plan.LogGroup, s plan.Span) bool {
	return e.Admin != nil && e.Admin.Source != nil &&
		plan.Overlaps(e.Admin.Source.StartKey, e.Admin.Source.EndKey, s.Start, s.End)
}

// hasWrites tells whether the log of a replica has writes that the kept replica w does not apply.
func hasWrites(p, w *plan.PeerReport, o outcome) bool {
	from := p.Applied
	if p.RegionID == w.RegionID && sameLog(p, w, o.index) {
		from = max(from, o.index)
	}
	return slices.ContainsFunc(p.EntriesAbove(from), func(g plan.LogGroup) bool {
		return g.Write != nil && g.Write.Versions > 0
	})
}

// replicasWithRows returns the replicas that have rows in the spans. A replica that is older than
// an earlier repair is none: its rows may have been deleted since.
func (cp *changePlanner) replicasWithRows(t *rowJoin) (out []*plan.PeerReport) {
	addSource := func(p *plan.PeerReport) {
		end, _ := p.LogEnd()
		at := plan.RegionStore{Region: p.RegionID, Store: p.StoreID}
		// The kept replica is a source, too, if its log goes on after the entries that it applies.
		canAdd := p != t.kept || end > t.after.index
		trusted := p.Usable && cp.replicas.refused[at] == "" && !cp.isOld(p) &&
			!isOutlived(p, t.kept)
		if canAdd && trusted && !slices.Contains(out, p) {
			out = append(out, p)
		}
	}
	for _, s := range t.spans {
		for _, store := range cp.StoreIDs() {
			for _, p := range cp.peersAt(store, s.Start, s.End) {
				addSource(p)
			}
		}
		// The log of a region also has rows of a region that it merges in.
		for _, p := range cp.replicas.splits {
			if slices.ContainsFunc(p.EntriesAbove(p.Applied), func(e plan.LogGroup) bool {
				return mergesIn(e, s)
			}) {
				addSource(p)
			}
		}
	}
	return out
}

// joinRows returns the rows that a kept replica takes from others; nil if there are none. It first
// asks the store of the kept replica for checksums of its rows, and then the others for the rows
// that differ. If answers are missing, it sets t.waits, and the result is incomplete.
//
// The result has two times. Up to SafePoint, GC may have deleted versions; without a known safe
// point, that holds for all times. Above Resolved, an open lock may need any commit record, so the
// stores send them all.
func (cp *changePlanner) joinRows(region uint64, t *rowJoin) (j *plan.JoinRows) {
	if t == nil {
		return nil
	}
	j = &plan.JoinRows{SafePoint: mvcc.MaxTS}
	if sp, _, known := cp.SafePoint(); known {
		j.SafePoint = sp
	}
	j.Resolved = min(cp.locksResolved(), j.SafePoint, cp.lastTS())
	ask := plan.DiffQuery{Resolved: j.Resolved, Spans: t.spans}
	// Find where each replica is intact. There, a record that it lacks was deleted, and not lost.
	var own intactSpans
	others := make([]intactSpans, len(t.from))
	if !t.onlyLogs {
		own, others = cp.findIntactSpans(t)
		ask.Spans = cutAtBorders(t.spans, append([]intactSpans{own}, others...))
	}
	// The ids of the questions have a hash of the query, so an answer to another one never counts.
	name := fmt.Sprintf("%d-%d-%s", region, t.kept.StoreID,
		plan.FingerprintOf(fmt.Appendf(nil, "%t %d %x", t.onlyLogs, j.Resolved, ask.Spans)))
	// The first round: get the sums of the kept replica.
	if !t.onlyLogs {
		q := plan.AskSums.Pose("sums-"+name, []uint64{t.kept.StoreID},
			"which rows the kept copy has",
			plan.SumsQuery{RegionID: t.kept.RegionID, Spans: ask.Spans, Resolved: j.Resolved})
		a := plan.AskSums.Value(cp.Answer(q.ID, t.kept.StoreID))
		if a == nil {
			cp.notes.questions[q.ID] = q
		}
		if a == nil || slices.ContainsFunc(others, func(w intactSpans) bool { return w.asked }) {
			t.waits = true
			return nil
		}
		ask.Spans, ask.Sums = nil, a.Sums
	}
	// Where the kept replica is intact, by the start key of each sum.
	keptIntact := map[string]plan.Intact{}
	for _, sum := range ask.Sums {
		keptIntact[string(sum.Start)] = own.at(sum.Span)
	}
	// The second round: get the rows of each other replica. Void names its entries that never took
	// effect, and Entries are those that it needs to catch up.
	for i, p := range t.from {
		q, kind := ask, plan.AskRows
		q.RegionID, q.Void = p.RegionID, cp.replicas.voidEntries(p)
		id := fmt.Sprintf("rows-%s-%d-%d", name, p.StoreID, p.RegionID)
		if q.Entries = others[i].entries; len(q.Entries) > 0 {
			kind = plan.AskRowsAfter
		}
		if len(q.Void)+len(q.Entries) > 0 {
			id += "-" + plan.FingerprintOf(fmt.Append(nil, q.Void, len(q.Entries))).String()
		}
		a := kind.Value(cp.Answer(id, p.StoreID))
		if a == nil {
			cp.notes.questions[id] = kind.Pose(id, []uint64{p.StoreID},
				"rows that the kept copy may lack", q)
			t.waits = true
			continue
		}
		differs := map[string]bool{}
		for _, r := range a.Rows {
			differs[string(r.Start)] = true
			r.IntactIn = others[i].at(r.Span)
			r.Intact = r.IntactIn.All()
			j.Rows = append(j.Rows, r)
			// A replica that lacks log entries may bring rows that these entries have deleted.
			// After GC, nothing shows that, so checkGC names these keys.
			if len(r.Records) > 0 && isThinned(p) &&
				(t.onlyLogs || !anyCovers(t.current[i], r.Span)) {
				cp.effects.fromLagging = append(cp.effects.fromLagging, r.Span)
			}
		}
		// Where the sums are equal, the kept replica is as intact as this one.
		for _, sum := range q.Sums {
			if at := string(sum.Start); !differs[at] {
				keptIntact[at] = keptIntact[at].Or(others[i].at(sum.Span))
			}
		}
	}
	for i := range j.Rows {
		j.Rows[i].KeptIntactIn = keptIntact[string(j.Rows[i].Start)]
	}
	// Drop the answers that change nothing: the kept replica is intact there, or the other one has
	// no record and cannot prove a deletion.
	j.Rows = slices.DeleteFunc(j.Rows, func(r plan.Rows) bool {
		tellsNothing := len(r.Records) == 0 && !r.IntactIn.Any()
		return r.KeptIntactIn.All() || tellsNothing
	})
	slices.SortStableFunc(j.Rows, func(a, b plan.Rows) int {
		return cmp.Or(cmp.Compare(string(a.Start), string(b.Start)),
			cmp.Compare(a.StoreID, b.StoreID))
	})
	if len(j.Rows) == 0 {
		j = nil
	}
	return j
}

// locksResolved returns a time before which no lock on the stores is open; 0 if no such time is
// certain. GC resolves old locks, and PD knows up to when. But a store may have missed the entries
// that did so. So PD's time counts only if no store is lost, and each store has a later commit.
func (cp *changePlanner) locksResolved() (ts mvcc.TS) {
	for _, p := range cp.reports.PD {
		ts = max(ts, p.LocksResolved)
	}
	behind := func(s *plan.StoreReport) bool { return s.NewestCommit <= ts }
	if len(cp.opt.FailedStores) > 0 || slices.ContainsFunc(cp.reports.Stores, behind) {
		return 0
	}
	return ts
}
