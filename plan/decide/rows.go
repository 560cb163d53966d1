package decide

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
)

// rowJoin describes how a kept replica fills its gaps with the rows of other replicas. For example,
// store 1 has lost an SST with the rows a to c, and store 2 one with x to z. The plan keeps store
// 1, and gives it a to c from store 2.
//
// findRowSources chooses the keys and the source replicas from the reports. joinRows then asks the
// stores for the rows. repair/rows has the rules for single rows.
type rowJoin struct {
	// findRowSources sets this first group of fields. kept gets the rows. afterLog is its state
	// once it has applied its log, up to afterLog.index. spans are the keys at which it may lack
	// rows.
	kept     *plan.PeerReport
	afterLog outcome
	spans    []plan.Span
	sources  []*plan.PeerReport // replicas that may have more rows
	// onlyLogs: the data of the replica are intact. It only takes rows from log entries that nobody
	// can apply, because earlier entries are lost.
	onlyLogs bool
	// lacksEntries: the replica lacks log entries, of its own region or of one that it was merged
	// into.
	lacksEntries bool

	// joinRows sets these. upToDateSpans has, for each source, the spans in which it has all log
	// entries.
	upToDateSpans [][]plan.Span
	awaitsAnswers bool
}

// findRowSources finds the keys within in at which the replica kept may lack rows, and the replicas
// that may have these rows. It returns nil if no join is needed or possible. after is the state of
// kept once it has applied its log.
func (cp *changePlanner) findRowSources(kept *plan.PeerReport, after outcome,
	in plan.Span) *rowJoin {
	intact := cp.replicas.whyGaps(kept, after) == ""
	// A rewind keeps several replicas, which must stay equal, so it normally takes no rows. The
	// exception is a kept replica with gaps, if the plan heals damaged files, or if a comparison
	// has found the gaps (Differs).
	joinsInRewind := !intact && (cp.heals() || kept.Differs)
	if cp.rewinds() && !joinsInRewind {
		return nil
	}
	// An intact replica that --winner names takes no rows, nor does a store with raw data. A join
	// also empties the log, and a log with entries that only TiKV can apply must stay.
	intactWinner := cp.replicas.winners[kept.RegionID] != 0 && intact
	if intactWinner || cp.Store(kept.StoreID).RawData || !appliesOffline(kept, after) {
		return nil
	}
	join := &rowJoin{kept: kept, afterLog: after,
		spans: cp.replicas.gapSpans(kept, after, in, anyCF)}
	firstLost := uint64(0) // the first log entry that the region loses; 0: none
	if all := cp.effects.lostEntries[cp.replicas.group(kept.RegionID)]; len(all) > 0 {
		firstLost = all[0].First
	}
	// If kept borrows entries from other stores, holes are the committed ones that no log has.
	if r := cp.borrowed[kept]; r != nil && len(r.holes) > 0 {
		firstLost = r.holes[0].First
	}
	// Lost entries may have written any key, so the join then covers the entire span.
	join.lacksEntries = firstLost != 0 || cp.givesUpMerge(in)
	if join.lacksEntries {
		join.onlyLogs = len(join.spans) == 0
		join.spans = []plan.Span{in}
	}
	join.sources = cp.replicasWithRows(join)
	// The logs are not enough if another replica may have the lost writes in its data. It has
	// applied a lost entry, or has these keys in another region on another store.
	mayHoldTheWrites := func(p *plan.PeerReport) bool {
		if p.RegionID == kept.RegionID {
			return p != kept && firstLost != 0 && p.Applied >= firstLost
		}
		return p.StoreID != kept.StoreID &&
			plan.Overlaps(p.Region.StartKey, p.Region.EndKey, in.Start, in.End)
	}
	join.onlyLogs = join.onlyLogs && !slices.ContainsFunc(join.sources, mayHoldTheWrites)
	if join.onlyLogs {
		join.sources = slices.DeleteFunc(join.sources, func(p *plan.PeerReport) bool {
			return !hasWrites(p, kept, after)
		})
	}
	if len(join.spans) == 0 || len(join.sources) == 0 {
		return nil
	}
	return join
}

// givesUpMerge tells whether the plan gives up a merge of a region in a span. The log of the other
// region may have later writes to the span.
func (cp *changePlanner) givesUpMerge(in plan.Span) bool {
	// A merge is given up if the plan changes the target region, and does not apply its log as far
	// as the merge.
	return slices.ContainsFunc(cp.replicas.splittingOrMerging, func(p *plan.PeerReport) bool {
		g := cp.replicas.group(p.RegionID)
		return cp.health.of(g).needsRepair &&
			slices.ContainsFunc(p.EntriesAbove(max(p.Applied, g.outcome.index)),
				func(e plan.LogGroup) bool { return mergesIn(e, in) })
	})
}

// mergesIn tells whether a log entry is a merge whose source region overlaps s.
func mergesIn(e plan.LogGroup, s plan.Span) bool {
	return e.Admin != nil && e.Admin.Source != nil &&
		plan.Overlaps(e.Admin.Source.StartKey, e.Admin.Source.EndKey, s.Start, s.End)
}

// hasWrites tells whether the unapplied entries of p have writes that kept does not apply.
func hasWrites(p, kept *plan.PeerReport, after outcome) bool {
	from := p.Applied
	if p.RegionID == kept.RegionID && logsMayAgree(p, kept, after.index) {
		from = max(from, after.index)
	}
	return slices.ContainsFunc(p.EntriesAbove(from), func(g plan.LogGroup) bool {
		return g.Write != nil && g.Write.Versions > 0
	})
}

// replicasWithRows returns the replicas that may have rows in join.spans, in their data or their
// logs. It leaves out a replica from before an earlier repair: its rows may have been deleted
// since.
func (cp *changePlanner) replicasWithRows(join *rowJoin) (out []*plan.PeerReport) {
	addSource := func(p *plan.PeerReport) {
		end, _ := p.LogEnd()
		at := plan.RegionStore{Region: p.RegionID, Store: p.StoreID}
		// The kept replica is a source, too, if its log goes on after the entries that it applies.
		canAdd := p != join.kept || end > join.afterLog.index
		trusted := p.Usable && cp.replicas.refused[at] == "" && !cp.isGivenUp(p) &&
			!missedRepairOf(p, join.kept)
		if canAdd && trusted && !slices.Contains(out, p) {
			out = append(out, p)
		}
	}
	for _, s := range join.spans {
		for _, store := range cp.StoreIDs() {
			for _, p := range cp.peersAt(store, s.Start, s.End) {
				addSource(p)
			}
		}
		// The log of a region also has rows of a region that it merges in.
		for _, p := range cp.replicas.splittingOrMerging {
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
// that differ. If answers are missing, it sets join.awaitsAnswers, and the result is incomplete.
//
// The result has two times. Up to SafePoint, GC may have deleted versions; without a known safe
// point, that holds for all times. Above Resolved, an open lock may need any commit record, so the
// stores send them all.
func (cp *changePlanner) joinRows(region uint64, join *rowJoin) (result *plan.JoinRows) {
	if join == nil {
		return nil
	}
	result = &plan.JoinRows{SafePoint: mvcc.MaxTS}
	if sp, _, known := cp.SafePoint(); known {
		result.SafePoint = sp
	}
	result.Resolved = min(cp.locksResolved(), result.SafePoint, cp.lastTS())
	query := plan.DiffQuery{Resolved: result.Resolved, Spans: join.spans}
	// Find where each replica is intact. There, a record that it lacks was deleted, and not lost.
	var own intactSpans
	others := make([]intactSpans, len(join.sources))
	if !join.onlyLogs {
		own, others = cp.findIntactSpans(join)
		query.Spans = cutAtBorders(join.spans, append([]intactSpans{own}, others...))
	}
	// The ids of the questions have a hash of the query, so an answer to another one never counts.
	name := fmt.Sprintf("%d-%d-%s", region, join.kept.StoreID,
		plan.FingerprintOf(fmt.Appendf(nil, "%t %d %x", join.onlyLogs, result.Resolved,
			query.Spans)))
	// The first round: get the sums of the kept replica.
	if !join.onlyLogs {
		q := plan.AskSums.Pose("sums-"+name, []uint64{join.kept.StoreID},
			"which rows the kept copy has",
			plan.SumsQuery{RegionID: join.kept.RegionID, Spans: query.Spans,
				Resolved: result.Resolved})
		answer := plan.AskSums.Value(cp.Answer(q.ID, join.kept.StoreID))
		if answer == nil {
			cp.notes.questions[q.ID] = q
		}
		// Also wait if a source needs log entries from another store that have not come.
		if answer == nil ||
			slices.ContainsFunc(others, func(w intactSpans) bool { return w.awaitsEntries }) {
			join.awaitsAnswers = true
			return nil
		}
		query.Spans, query.Sums = nil, answer.Sums
	}
	// Where the kept replica is intact, by the start key of each sum.
	keptIntact := map[string]plan.Intact{}
	for _, sum := range query.Sums {
		keptIntact[string(sum.Start)] = own.at(sum.Span)
	}
	// The second round: get the rows of each other replica. Void names its entries that never took
	// effect, and Entries are those that it needs to catch up.
	for i, p := range join.sources {
		q, kind := query, plan.AskRows
		q.RegionID, q.Void = p.RegionID, cp.replicas.voidEntries(p)
		id := fmt.Sprintf("rows-%s-%d-%d", name, p.StoreID, p.RegionID)
		if q.Entries = others[i].entries; len(q.Entries) > 0 {
			kind = plan.AskRowsAfter
		}
		if len(q.Void)+len(q.Entries) > 0 {
			id += "-" + plan.FingerprintOf(fmt.Append(nil, q.Void, len(q.Entries))).String()
		}
		answer := kind.Value(cp.Answer(id, p.StoreID))
		if answer == nil {
			cp.notes.questions[id] = kind.Pose(id, []uint64{p.StoreID},
				"rows that the kept copy may lack", q)
			join.awaitsAnswers = true
			continue
		}
		differs := map[string]bool{}
		for _, r := range answer.Rows {
			differs[string(r.Start)] = true
			r.IntactIn = others[i].at(r.Span)
			r.Intact = r.IntactIn.All()
			result.Rows = append(result.Rows, r)
			// isThinned: p has gaps only because its rows at T differ from those of another
			// replica. If p also lacks log entries, it may bring rows that these entries have
			// deleted. After GC, nothing shows that, so checkGC reports these keys as a possible
			// loss.
			if len(r.Records) > 0 && isThinned(p) &&
				(join.onlyLogs || !anyCovers(join.upToDateSpans[i], r.Span)) {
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
	for i := range result.Rows {
		result.Rows[i].KeptIntactIn = keptIntact[string(result.Rows[i].Start)]
	}
	// Drop the answers that change nothing: the kept replica is intact there, or the other one has
	// no record and cannot prove a deletion.
	result.Rows = slices.DeleteFunc(result.Rows, func(r plan.Rows) bool {
		tellsNothing := len(r.Records) == 0 && !r.IntactIn.Any()
		return r.KeptIntactIn.All() || tellsNothing
	})
	slices.SortStableFunc(result.Rows, func(a, b plan.Rows) int {
		return cmp.Or(cmp.Compare(string(a.Start), string(b.Start)),
			cmp.Compare(a.StoreID, b.StoreID))
	})
	if len(result.Rows) == 0 {
		result = nil
	}
	return result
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
