package lossanalysis

import (
	"cmp"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/lossranges"
	"github.com/tikv-repair/tikv-repair/internal/plan/planner/decide"
	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file finds the keys that may lack their last writes after the repair. For example, two of
// three stores are lost, and the kept replica ends at 10:00. The lost stores may have committed
// more. A table that was being written then is possibly lost (FatePossible). A silent table gets
// the milder FateIdle: see doubtsidle.go.
//
// All times are inclusive: a doubt since 100 says that the writes up to 100 are there. So if a
// commit at 100 may be missing, the doubt is since 99.

// doubt is a part of a range that may lack the writes after Finding.Since. The loss statement and
// the verdict on transactions are made from the same doubts, so they cannot contradict each other.
type doubt struct {
	lossranges.Finding
	assigned    *decide.AssignedRange
	table       int64 // 0 if the keys are in no table, or if coversRange is set
	coversRange bool  // the part is the entire range, with all its tables
	// hasRecentWrites: the keys themselves show recent writes, not only other regions of their
	// table.
	hasRecentWrites bool
	// importing: the rows that may be missing are ingested ones, with timestamps of any age.
	importing bool
}

// doubtFinder gathers the doubts of one plan. Keys without a finding count as proven complete, so
// every doubt has to end up here.
type doubtFinder struct {
	*Analysis
	// historyEnds has, besides the consistent time, the end of each range. Use endOf to read it.
	historyEnds *recoverypoint.Time
	// counterLags has the ranges whose keys of the schema are known to lack a write.
	counterLags decide.Lags
	// catalog cuts a range into its tables.
	catalog *lossranges.Catalog
	doubts  []*doubt
}

// findDoubts returns all doubts. They have three sources: logs that may end too early, committed
// entries that are lost, and locks whose commit record may be lost.
//
// A doubt can begin after T. The writes that it may be missing are then lost like those that the
// rewind deletes, but no file has them.
func (la *Analysis) findDoubts(historyEnds *recoverypoint.Time, counterLags decide.Lags) []*doubt {
	df := &doubtFinder{Analysis: la, historyEnds: historyEnds, catalog: la.Catalog(),
		counterLags: counterLags}
	for i := range la.Ranges {
		if x := &la.Ranges[i]; x.HasReplica() {
			df.addUnprovenLogEnd(x)
			df.addLostEntries(x)
		}
	}
	if len(df.doubts)+len(la.notes.Losses) == 0 {
		return nil // nothing is missing, so no lock can have lost its commit record
	}
	df.addOpenLocks()
	df.worsenIdlePartsOfActiveTables()
	return df.doubts
}

// endOf tells up to which time a range has its writes; nil if it has the last ones.
func (df *doubtFinder) endOf(x *decide.AssignedRange) *recoverypoint.End {
	return df.historyEnds.At(x.Start)
}

// keepsWritesAfter is false if the rewind deletes all writes after ts. It then does not matter
// whether some of them are missing. LastTS is T, or mvcc.MaxTS without a rewind.
func (df *doubtFinder) keepsWritesAfter(ts mvcc.TS) bool { return ts < df.LastTS() }

// addUnprovenLogEnd adds doubts for a range if its region may have committed more entries than the
// kept replica has received.
func (df *doubtFinder) addUnprovenLogEnd(x *decide.AssignedRange) {
	end := df.endOf(x)
	if end == nil {
		return
	}
	missing := plan.MissingWrites{Fate: plan.FatePossible, Cause: df.WhyEndUnproven(x),
		Since: end.Proven}
	// A replica that its region has removed gets no more writes. Its silence does not show that a
	// table was idle, so the entire range is possibly lost.
	if df.UsesRemovedReplica(x) {
		df.addEntireRange(x, lossranges.Finding{Span: x.Span(), MissingWrites: missing})
	} else {
		df.addByTable(x, missing)
	}
}

// addEntireRange adds one doubt for all tables of a range, and counts them as being written.
func (df *doubtFinder) addEntireRange(x *decide.AssignedRange, f lossranges.Finding) {
	df.doubts = append(df.doubts,
		&doubt{Finding: f, assigned: x, coversRange: true, hasRecentWrites: true})
}

// addLostEntries adds the committed log entries that the region of a range lacks.
func (df *doubtFinder) addLostEntries(x *decide.AssignedRange) {
	for _, lost := range df.LostEntries[x.Survivors] {
		missing := plan.MissingWrites{Fate: plan.FatePossible, Cause: replicastate.LossEntries,
			Since: df.timeBeforeEntries(x, lost)}
		if lost.StoreID == 0 {
			// No store has the entries, so nobody knows which tables they have written.
			df.addByTable(x, missing)
			continue
		}
		f := lossranges.Finding{Span: x.Span(), MissingWrites: missing}
		// If other replicas have won some keys of the region, they may have all of these rows.
		if df.isCertainLoss(x.Survivors, lost) && x == df.ShareOf(x.Survivors).KeptRange &&
			x.IsEntireCandidate() && !df.beginsInDroppedTable(x) {
			f.Fate, f.Rows = plan.FateLost, int64(lost.Versions)
			f.Shared = true // the table of these rows is unknown, so all share one count
		}
		df.addEntireRange(x, f)
	}
}

// isCertainLoss tells whether lost entries have versions that no join can bring back, and that no
// rewind would delete.
func (df *doubtFinder) isCertainLoss(g *decide.RegionReplicas, lost plan.LostEntries) bool {
	return lost.Versions > 0 && !df.Joins[g] && !df.Rewinds()
}

// beginsInDroppedTable tells whether the lost writes of a range may all be beyond any reader's
// reach. Their loss is then only possible, although the operator must still accept it.
func (df *doubtFinder) beginsInDroppedTable(x *decide.AssignedRange) bool {
	table := keyrange.TableOf(x.Start)
	return table != 0 && len(df.findDropped(map[int64]bool{table: true}, df.CollectedUntil())) > 0
}

// timeBeforeEntries returns a time before all writes of the lost entries; 0 if they can be of any
// age.
//
// For example, the kept replica has all commits until 100, so the doubt is since 100. In a rewind
// to 90 with a lost commit at 80, it is since 79.
func (df *doubtFinder) timeBeforeEntries(x *decide.AssignedRange, lost plan.LostEntries) mvcc.TS {
	if lastKeptEntry := x.Survivors.Outcome.Index; lost.First <= lastKeptEntry {
		return 0 // the mark dates only entries after the kept log, and these begin within it
	}
	// A commit record can arrive a few seconds after its commit_ts. Decided subtracts that delay.
	hasCommitsUntil := recoverypoint.Decided(df.Activity(x).Mark)
	if !df.Rewinds() {
		return hasCommitsUntil
	}
	// A rewind lists only lost entries that change something up to T. So the doubt must begin
	// before T, and before their first commit.
	beforeFirstCommit := max(lost.MinCommitTS, 1) - 1 // 0 if no commit is known
	return min(hasCommitsUntil, beforeFirstCommit, df.Opt.ToTS-1)
}

// addOpenLocks adds doubts for locks whose transactions may have committed in lost log entries.
//
// For example, a transaction has its primary key in region 1, and a lock in region 2. The commit of
// the primary is lost with the end of the log of region 1. After the repair, a client finds no
// commit, and rolls the lock back. So region 2 loses a committed write, although its log is intact.
func (df *doubtFinder) addOpenLocks() {
	oldestDoubt := map[*decide.AssignedRange]mvcc.TS{}
	for _, txn := range df.LockedTxns(df.LastTS()) {
		if df.isOutcomeKnown(txn.Primary, txn.StartTS) {
			continue
		}
		// A lost commit must be after both limits. If the replicas would show a commit until 100,
		// and the locks allow none before 120, the doubt is since 119.
		wouldShowUntil := df.commitWouldShowUntil(txn.Primary, txn.NamedKeys())
		impossibleUntil := txn.Earliest() - 1
		since := max(wouldShowUntil, impossibleUntil)
		for _, lock := range txn.Locks {
			x := df.RangeAt(lock.Key)
			if df.keepsWritesAfter(since) && df.Evidence.IsKept(lock) && x.HasReplica() {
				oldestDoubt[x] = min(cmp.Or(oldestDoubt[x], mvcc.MaxTS), since)
				df.addLockedTable(x, decide.TableOf(lock.Key), since)
			}
		}
	}
	// A report may list just one lock of a transaction for each region. So the other tables of
	// these ranges are in doubt, too.
	for x, since := range oldestDoubt {
		df.addByTable(x, missingOutcome(since))
	}
}

func (df *doubtFinder) isOutcomeKnown(primary string, startTS mvcc.TS) bool {
	rolledBack, _ := df.Evidence.RollbackAt([]byte(primary), startTS)
	return rolledBack || df.CommitTSByStart[startTS] != 0
}

// commitWouldShowUntil returns the time up to which the kept replicas cannot have missed the commit
// of a transaction. keys are its primary, and the secondaries of an async commit.
func (df *doubtFinder) commitWouldShowUntil(primary string, keys []string) mvcc.TS {
	until := mvcc.MaxTS
	for _, key := range keys {
		until = min(until, df.keyShowsCommitUntil(key, key == primary))
	}
	return until
}

func (df *doubtFinder) keyShowsCommitUntil(key string, isPrimary bool) mvcc.TS {
	x := df.RangeAt([]byte(key))
	if !x.HasReplica() {
		return 0
	}
	switch end := df.endOf(x); {
	case end == nil:
		return mvcc.MaxTS
	case isPrimary:
		return end.Decided // up to here, the range has each commit record
	default:
		return end.Proven // up to here, it has at least each lock: enough for a secondary
	}
}

// addLockedTable adds a doubt for the keys of one table in a range. If the lock is in no table (0),
// the doubt has all keys of the range.
func (df *doubtFinder) addLockedTable(x *decide.AssignedRange, table int64, since mvcc.TS) {
	f := lossranges.Finding{Span: x.Span(), MissingWrites: missingOutcome(since)}
	if table != 0 {
		f.Span, _ = keyrange.TableSpan(table).Cut(x.Start, x.End)
	}
	df.doubts = append(df.doubts, &doubt{Finding: f, assigned: x, table: table,
		hasRecentWrites: true})
}

func missingOutcome(since mvcc.TS) plan.MissingWrites {
	return plan.MissingWrites{Fate: plan.FatePossible, Cause: replicastate.LossOutcome,
		Since: since}
}
