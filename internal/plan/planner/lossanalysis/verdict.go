package lossanalysis

import (
	"cmp"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/planner/decide"
	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// A doubt is a key range that may lack the writes after some time (Since). A transaction with a key
// there may be partial. This file turns the doubts into the lists of tables in the verdict on
// transactions. The loss statement has the same doubts, so both agree.
//
// The times in this file, for an example with one lagging replica:
//
//	12:00:01  end.Proven      the replica certainly has all commits up to here; its doubts begin
//	12:00:03  end.Believed    up to here, nothing shows that it lags
//	12:00:05  verdict.Newest  the newest commit on any store
//
// Two times follow for the cluster. Up to the consistent time (verdict.TS), no replica shows a lag:
// 12:00:03. Up to the cautious T (verdict.SafeTS), all busy replicas are proven complete: 12:00:01.

// doubtClass grades the evidence that the table of a doubt lacks writes.
//
// For example, the repair keeps commits up to 12:00:05, and the last write of a busy replica is
// from 12:00:03. With a sign that it has missed a write, its table is behind. Without one, the
// table is unproven: perhaps nobody wrote there in these two seconds.
type doubtClass int

const (
	// The table was being written, and:
	doubtBehind   doubtClass = iota // its replica shows a lag
	doubtSilent                     // a lag is suspected, long before the end
	doubtUnproven                   // nothing shows a lag, and nothing rules it out

	// The table was not being written, and:
	doubtIdleBehind // its replica shows a lag
	doubtIdle       // its replica shows none
)

// classifyDoubts sorts the doubts into the lists of the verdict. ends has the times Proven and
// Believed of each kept replica.
func (la *Analysis) classifyDoubts(verdict *report.Consistency, ends *recoverypoint.Time,
	doubts []*doubt) {
	newestKept := min(la.LastTS(), verdict.Newest) // LastTS is T in a rewind, and otherwise MaxTS
	doubts = slices.DeleteFunc(slices.Clone(doubts),
		func(d *doubt) bool { return d.Since >= la.LastTS() })
	// After a partial outage, the consistent time may only mark the stop of the healthy regions.
	isHealthyStop := verdict.Outage.IsTooLate(verdict.TS) && !verdict.Outage.LagIsProven
	someReplicaLags := verdict.TS != 0 && !isHealthyStop
	// A rewind to the consistent time, or further back, deletes the commits that a lag has made
	// partial.
	lagsMatter := someReplicaLags && newestKept > verdict.TS
	var relevant, housekeeping []*doubt
	for _, d := range doubts {
		if d.Since >= newestKept && !d.importing { // imported rows can have timestamps of any age
			continue
		}
		if loss.OwnerOf(la.Reports.Tables, d.table) == loss.Housekeeping {
			housekeeping = append(housekeeping, d)
		} else {
			relevant = append(relevant, d)
		}
	}
	verdict.Housekeeping = la.tablesOf(housekeeping)
	byClass := map[doubtClass][]*doubt{}
	for _, d := range relevant {
		end := cmp.Or(ends.At(d.assigned.Start), &recoverypoint.End{Believed: mvcc.MaxTS})
		class := classOfDoubt(d, end, newestKept, lagsMatter)
		if class == doubtBehind && isSuspectedBefore(d, end, verdict.TS) {
			class = doubtSilent // a rewind to the consistent time would not end this doubt
		}
		byClass[class] = append(byClass[class], d)
	}
	if suspects := byClass[doubtSilent]; len(suspects) > 0 {
		verdict.SilentSince = la.likeliestLag(suspects, ends, newestKept)
		// Silent names the tables that the offered T would cure.
		byClass[doubtSilent] = nil
		for _, d := range suspects {
			class := doubtSilent
			if ends.At(d.assigned.Start).Suspected < verdict.SilentSince {
				class = doubtUnproven
			}
			byClass[class] = append(byClass[class], d)
		}
	}
	verdict.SilentSinceTime = verdict.SilentSince.RFC3339()
	if since := verdict.SilentSince; since != 0 &&
		la.Ask(la.notes, la.deletedCommitsQuestion(since), decide.AnswerOptional) {
		verdict.SilentDeleted = la.commitsAfter(since)
	}
	isSilent := func(d *doubt) bool { return !d.hasRecentWrites }
	verdict.Written = la.tablesOf(slices.DeleteFunc(doubts, isSilent))
	la.listDoubtfulTables(verdict, byClass)
	la.offerCautiousT(verdict, cautiousTime(relevant))
}

// likeliestLag returns the T to offer for some doubts of the class doubtSilent; 0 if all are below
// the GC safe point. That limit does not hold if stores are lost, and even the newest kept commit
// is below it: the survivors were cut off, and GC may never have reached them.
func (la *Analysis) likeliestLag(suspects []*doubt, ends *recoverypoint.Time,
	newestKept mvcc.TS) mvcc.TS {
	safePoint, _, _ := la.SafePoint()
	wereCutOff := newestKept < safePoint && len(la.Opt.FailedStores) > 0
	byRange := map[*decide.AssignedRange]mvcc.TS{}
	for _, d := range suspects {
		if t := ends.At(d.assigned.Start).Suspected; t >= safePoint || wereCutOff {
			byRange[d.assigned] = t
		}
	}
	return recoverypoint.Likeliest(slices.Collect(maps.Values(byRange)))
}

// classOfDoubt classifies a doubt by the end of its replica.
//
// A table can count as being written because of its other regions. hasRecentWrites is stricter: the
// keys of the doubt themselves were being written. Only then does their silence mean something.
func classOfDoubt(d *doubt, end *recoverypoint.End, newestKept mvcc.TS,
	lagsMatter bool) doubtClass {
	showsLag := lagsMatter && end.Believed < newestKept
	tableIsIdle := d.Fate == plan.FateIdle
	switch {
	case tableIsIdle && showsLag:
		return doubtIdleBehind
	case tableIsIdle:
		return doubtIdle
	case showsLag:
		return doubtBehind
	case isSuspectedBefore(d, end, newestKept):
		return doubtSilent
	}
	return doubtUnproven
}

// isSuspectedBefore tells whether the keys of a doubt have an old sign of lag from before ts.
func isSuspectedBefore(d *doubt, end *recoverypoint.End, ts mvcc.TS) bool {
	return end.Silent && d.hasRecentWrites && end.Suspected < ts
}

// listDoubtfulTables puts the tables of each class into the verdict, with SQL to check them.
func (la *Analysis) listDoubtfulTables(verdict *report.Consistency,
	byClass map[doubtClass][]*doubt) {
	// Idle tables are named as behind only if no other table shows the lag.
	behind, idle := byClass[doubtBehind], byClass[doubtIdle]
	if len(behind) == 0 {
		behind = byClass[doubtIdleBehind]
	} else {
		idle = append(idle, byClass[doubtIdleBehind]...)
	}
	// Without new doubts, keep those that addEarlierRepairDoubts has taken from an earlier repair.
	if verdict.Behind.Regions == 0 || len(behind) > 0 {
		verdict.Behind = la.tablesOf(behind)
	}
	if unproven := byClass[doubtUnproven]; len(unproven) > 0 {
		verdict.Unproven = la.tablesOf(unproven)
	}
	if silent := byClass[doubtSilent]; len(silent) > 0 {
		verdict.Silent = la.tablesOf(silent)
	}
	verdict.Idle = la.nameDoubts(idle, la.TableParts)
	if la.MissingKeysSampled && len(idle) > 0 {
		verdict.Sampled = verdict.Idle
	}
	verdict.CheckSQL = la.CheckTables(slices.Concat(verdict.PartialIn.IDs, verdict.Behind.IDs,
		verdict.Silent.IDs, verdict.Unproven.IDs, verdict.Sampled.IDs))
}

// cautiousTime returns the time up to which all recently written keys are proven complete. That is
// MaxTS if no doubt has recent writes, and 0 if an import leaves no time safe.
func cautiousTime(doubts []*doubt) mvcc.TS {
	earliest := mvcc.MaxTS
	for _, d := range doubts {
		if d.importing {
			return 0 // imported rows can have timestamps of any age
		}
		if d.hasRecentWrites {
			earliest = min(earliest, d.Since)
		}
	}
	return earliest
}

// offerCautiousT offers the operator an earlier T, with its data loss. The verdict calls it SafeTS.
func (la *Analysis) offerCautiousT(verdict *report.Consistency, cautiousT mvcc.TS) {
	gcSafePoint, _, _ := la.SafePoint()
	consistentT := verdict.At() // verdict.TS, or the newest commit if no replica lags
	currentT := min(consistentT, la.LastTS())
	if cautiousT <= gcSafePoint || cautiousT >= currentT {
		return
	}
	if !la.HasActivity {
		return // nothing shows which replicas were being written
	}
	// Prefer the offer of the earlier plan that has chosen T (Found), if it is early enough.
	// Otherwise the stores count the data loss. The plan does not wait for that answer.
	if earlier := la.Opt.Found; earlier != nil && earlier.SafeDeleted != nil &&
		earlier.SafeTS <= cautiousT {
		verdict.SafeTS, verdict.SafeDeleted = earlier.SafeTS, earlier.SafeDeleted
	} else if la.askDeletedCommits(cautiousT, decide.AnswerOptional) {
		verdict.SafeTS, verdict.SafeDeleted = cautiousT, la.commitsAfter(cautiousT)
	} else {
		verdict.SafeTS = cautiousT
	}
	verdict.SafeTime = verdict.SafeTS.RFC3339()
}

// tablesOf names the tables of some doubts for the operator, and counts their regions. It names
// keys outside of tables only if there is nothing else to name.
// A doubt about the entire range of a replica counts as one about tables, because it may
// span several.
func (la *Analysis) tablesOf(doubts []*doubt) report.Tables {
	return la.nameDoubts(doubts, la.Tables)
}

// nameDoubts is tablesOf with a choice of how to name keys.
func (la *Analysis) nameDoubts(doubts []*doubt,
	name func([]keyrange.Span) report.Tables) report.Tables {
	var others []keyrange.Span
	tables := make([]keyrange.Span, 0, len(doubts)) // there can be one for each region
	regions := map[*decide.AssignedRange]bool{}
	for _, d := range doubts {
		regions[d.assigned] = true
		isWrittenSchema := d.hasRecentWrites && la.SchemaIn(d.Start, d.End)
		if d.table != 0 || d.coversRange || isWrittenSchema {
			tables = append(tables, d.Span)
		} else {
			others = append(others, d.Span)
		}
	}
	if len(tables) == 0 {
		tables = others
	}
	t := name(keyrange.Union(tables))
	t.Regions = len(regions)
	return t
}
