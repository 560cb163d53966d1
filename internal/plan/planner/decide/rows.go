package decide

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// rowJoin describes how a kept replica takes the rows that it lacks from other replicas, its
// sources. It can lack rows for two reasons:
//   - Gaps. Store 1 has lost an SST with the rows a to c, and store 2 one with x to z. The plan
//     keeps store 1, and gives it a to c from store 2.
//   - Lost log entries. The kept replica has applied entry 10, and no log has entry 11 any more. A
//     source that has applied 11 has its rows. Without such a source, the join can still take the
//     rows of entry 12 and later from a log.
//
// findRowSources chooses the keys and the source replicas from the reports. joinRows then asks the
// stores for the rows. internal/repair/rowrestore has the rules for single rows.
type rowJoin struct {
	kept     *report.PeerReport   // the replica that gets the rows
	afterLog outcome              // its state once it has applied its log
	spans    []keyrange.Span      // the keys at which it may lack rows
	sources  []*report.PeerReport // replicas that may have more rows
	// onlyLogs: the data of the replica are intact. It only takes rows from log entries that nobody
	// can apply, because earlier entries are lost.
	onlyLogs bool
	// lacksEntries: the replica lacks log entries, of its own region or of one that it was merged
	// into.
	lacksEntries bool

	// joinRows sets these. upToDateSpans has, for each source, the spans in which that source has
	// all log entries.
	upToDateSpans [][]keyrange.Span
	awaitsAnswers bool
}

// findRowSources finds the parts of keyRange in which the kept replica may lack rows, and the
// replicas that may have these rows. It returns nil if no join is needed or possible.
func (cp *changePlanner) findRowSources(kept *report.PeerReport, afterLog outcome,
	keyRange keyrange.Span) *rowJoin {
	if !cp.mayTakeRows(kept, afterLog) {
		return nil
	}
	gaps := cp.replicas.gapSpans(kept, afterLog, keyRange, anyCF)
	firstLost := cp.firstLostEntry(kept)
	lacksEntries := firstLost != 0 || cp.givesUpMerge(keyRange) || cp.wasMerged(kept.RegionID)
	if len(gaps) == 0 && !lacksEntries {
		return nil
	}
	join := &rowJoin{kept: kept, afterLog: afterLog, spans: gaps, lacksEntries: lacksEntries}
	if lacksEntries {
		join.spans = []keyrange.Span{keyRange} // lost entries may have written any key
	}
	candidates := cp.replicasWithRows(join)
	needsTheirData := len(gaps) > 0 || join.anyMayHaveApplied(candidates, firstLost, keyRange)
	if needsTheirData {
		join.sources = candidates
	} else {
		join.sources, join.onlyLogs = filter(candidates, join.logAddsWrites), true
	}
	if len(join.sources) == 0 {
		return nil
	}
	return join
}

// mayTakeRows tells whether the plan may give the kept replica rows of other replicas.
func (cp *changePlanner) mayTakeRows(kept *report.PeerReport, afterLog outcome) bool {
	intact := cp.replicas.whyGaps(kept, afterLog) == ""
	// A rewind keeps several replicas, which must stay equal, so it normally takes no rows. The
	// exception is a kept replica with gaps, if the plan heals damaged files, or if a comparison
	// has found the gaps (Differs).
	joinsInRewind := !intact && (cp.heals() || kept.Differs)
	if cp.Rewinds() && !joinsInRewind {
		return false
	}
	namedAsWinner := cp.replicas.winners[kept.RegionID] != 0
	if namedAsWinner && intact {
		// The operator has chosen these rows with --winner, and there is no gap to fill.
		return false
	}
	if cp.Store(kept.StoreID).RawData {
		return false // a join works on versions and locks, and data of RawKV have neither
	}
	// No log entry has the new rows, so the repair must empty the log to force snapshots. It
	// cannot do that if the log has entries that only TiKV can apply.
	return appliesOffline(kept, afterLog)
}

// firstLostEntry returns the index of the first log entry that the region loses, and that a client
// may have been told about; 0: none.
func (cp *changePlanner) firstLostEntry(kept *report.PeerReport) uint64 {
	g := cp.replicas.survivorsOf(kept.RegionID)
	// If the replica borrows entries from other stores, holes are committed ones that no log has.
	if borrowed := cp.borrowed[kept]; borrowed != nil && len(borrowed.holes) > 0 {
		return borrowed.holes[0].First
	}
	if lost := cp.effects.LostEntries[g]; len(lost) > 0 {
		return lost[0].First
	}
	if g.strandedIndex > g.Outcome.Index {
		return g.Outcome.Index + 1
	}
	return 0
}

// anyMayHaveApplied tells whether a candidate may have the lost writes in its data. Such a replica
// has applied a lost entry, or has the keys in another region on another store.
func (join *rowJoin) anyMayHaveApplied(candidates []*report.PeerReport, firstLost uint64,
	keyRange keyrange.Span) bool {
	return slices.ContainsFunc(candidates, func(p *report.PeerReport) bool {
		if p.RegionID == join.kept.RegionID {
			return p != join.kept && firstLost != 0 && p.Applied >= firstLost
		}
		return p.StoreID != join.kept.StoreID &&
			keyrange.Overlaps(p.Region.StartKey, p.Region.EndKey, keyRange.Start, keyRange.End)
	})
}

// givesUpMerge tells whether the plan gives up a merge whose source region overlaps keyRange. After
// the CommitMerge, the log of the target region may have writes to these keys.
func (cp *changePlanner) givesUpMerge(keyRange keyrange.Span) bool {
	// A merge is given up if the plan changes the target region, and does not apply its log as far
	// as the merge.
	return slices.ContainsFunc(cp.replicas.splittingOrMerging, func(p *report.PeerReport) bool {
		g := cp.replicas.survivorsOf(p.RegionID)
		return cp.health.of(g).needsRepair &&
			slices.ContainsFunc(p.EntriesAbove(max(p.Applied, g.Outcome.Index)),
				func(e report.LogGroup) bool { return mergesIn(e, keyRange) })
	})
}

// mergesIn tells whether a log entry is a merge whose source region overlaps s.
func mergesIn(e report.LogGroup, s keyrange.Span) bool {
	return e.Admin != nil && e.Admin.Source != nil &&
		keyrange.Overlaps(e.Admin.Source.StartKey, e.Admin.Source.EndKey, s.Start, s.End)
}

// logAddsWrites tells whether the unapplied entries of p have writes that the kept replica does not
// apply.
func (join *rowJoin) logAddsWrites(p *report.PeerReport) bool {
	from := p.Applied
	if p.RegionID == join.kept.RegionID && logsMayAgree(p, join.kept, join.afterLog.Index) {
		from = max(from, join.afterLog.Index)
	}
	return slices.ContainsFunc(p.EntriesAbove(from), hasVersions)
}

func hasVersions(g report.LogGroup) bool { return g.Write != nil && g.Write.Versions > 0 }

// predatesRepair tells whether an earlier repair has replaced p. The source of an unfinished merge
// has an epoch of its own, so it is compared with its own region, and not with the kept replica.
func (cp *changePlanner) predatesRepair(p, kept *report.PeerReport) bool {
	own, keptRegion := cp.replicas.survivorsOf(p.RegionID), cp.replicas.survivorsOf(kept.RegionID)
	if own != keptRegion && own.best != nil && cp.replicas.inOneMergeTeam(own, keptRegion) {
		return missedRepairOf(p, own.best)
	}
	return missedRepairOf(p, kept)
}

// replicasWithRows returns the replicas that may have rows in join.spans, in their data or their
// logs. That includes a replica that the plan cannot keep, unless the operator has discarded it.
// It leaves out a replica from before an earlier repair: its rows may have been deleted since.
func (cp *changePlanner) replicasWithRows(join *rowJoin) (out []*report.PeerReport) {
	addSource := func(p *report.PeerReport) {
		end, _ := p.LogEnd()
		// The kept replica is a source, too, if its log goes on after the entries that it applies.
		canAdd := p != join.kept || end > join.afterLog.Index
		trusted := p.Usable && !cp.replicas.isDiscarded(p) && !cp.isGivenUp(p) &&
			!cp.predatesRepair(p, join.kept)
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
			if slices.ContainsFunc(p.EntriesAbove(p.Applied), func(e report.LogGroup) bool {
				return mergesIn(e, s)
			}) {
				addSource(p)
			}
		}
	}
	return out
}
