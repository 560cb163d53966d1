package decide

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// A committed transaction can show that a replica lags: the replica lacks one of its writes. This
// file records such signs for each AssignedRange.

// noteOutcome records whether a transaction with locks has committed or is undecided. For a
// committed one, it also records which kept replicas lack its writes, or may lack them.
func (tj *txnJudge) noteOutcome(t *lockedTxn, v txn.Status) {
	commit := cmp.Or(v.CommitTS, tj.txns.Evidence.commits[t.StartTS])
	if commit == 0 {
		tj.noteIfUndecided(t)
		return
	}
	tj.txns.CommitTSByStart[t.StartTS] = commit
	tj.noteMissingWrites(t, commit)
	tj.noteLockOnlyCommits(t, commit)
}

// noteIfUndecided handles a transaction without a commit record. If it has no rollback either, the
// outcome may be in entries that the primary's replica lacks.
func (tj *txnJudge) noteIfUndecided(t *lockedTxn) {
	primary := []byte(t.Primary)
	rolledBack, _ := tj.txns.Evidence.RollbackAt(primary, t.StartTS)
	if rolledBack || !slices.ContainsFunc(t.Locks, tj.txns.Evidence.IsKept) {
		return
	}
	tj.txns.undecided = append(tj.txns.undecided,
		recoverypoint.Undecided{Earliest: t.Earliest(), Primary: mvcc.EncodeBytes(nil, primary)})
}

// noteMissingWrites records the writes of a committed transaction that kept replicas lack.
func (tj *txnJudge) noteMissingWrites(t *lockedTxn, commit mvcc.TS) {
	// A key with neither a lock nor a record makes the transaction partial, unless GC may have
	// deleted the record.
	for _, key := range t.NamedKeys() {
		if tj.txns.Evidence.state([]byte(key), t.StartTS) == keyMissing &&
			!tj.mayBeCollected(commit) && !tj.ends.isServing(tj.keys.RangeAt([]byte(key))) {
			tj.addMissingKey(t.StartTS, commit, []byte(key), tj.keys.RangeAt([]byte(key)))
		}
	}
	// A two-phase commit commits its primary first. If that is still locked, its replica lags. An
	// async commit sends all commits at once, so a client that dies can leave any key locked.
	primary := []byte(t.Primary)
	async := slices.ContainsFunc(t.Locks, func(l *report.LockReport) bool { return l.AsyncCommit })
	if !async && tj.txns.Evidence.state(primary, t.StartTS) == keyLocked &&
		!tj.ends.isServing(tj.keys.RangeAt(primary)) {
		tj.addMissingWrite(tj.keys.RangeAt(primary), primary, commit)
	}
}

// txnTimes has the start_ts and the commit_ts of a transaction.
type txnTimes struct{ start, commit mvcc.TS }

// noteLockOnlyCommits records the kept replicas that have a lock of t, and end before its commit.
// They may lack other keys of the transaction.
func (tj *txnJudge) noteLockOnlyCommits(t *lockedTxn, commit mvcc.TS) {
	oldest, newest := tj.txns.oldestLockOnlyCommit, tj.txns.newestLockOnly
	for _, l := range t.Locks {
		x := tj.keys.RangeAt(l.Key)
		if tj.txns.Evidence.IsKept(l) && !tj.mayBeCollected(commit) &&
			tj.logEndTime(x) < commit {
			oldest[x] = min(cmp.Or(oldest[x], commit), commit)
			if commit > newest[x].commit {
				newest[x] = txnTimes{t.StartTS, commit}
			}
			tj.txns.TableLacksWrite[RangeTable{x, TableOf(l.Key)}] = true
		}
	}
}

// addMissingKey notes that a committed transaction lacks a raw user key in a range.
func (tj *txnJudge) addMissingKey(start, commit mvcc.TS, key []byte, x *AssignedRange) {
	tj.txns.MissingKeys = append(tj.txns.MissingKeys,
		MissingKey{start, commit, key, x, tj.predatesCopies(x, commit)})
	tj.addMissingWrite(x, key, commit)
}

// addMissingWrite notes that a range lacks a part of a transaction, at a raw user key.
func (tj *txnJudge) addMissingWrite(x *AssignedRange, key []byte, commit mvcc.TS) {
	tj.txns.TableLacksWrite[RangeTable{x, TableOf(key)}] = true
	if !tj.predatesCopies(x, commit) {
		tj.txns.Lags.Add(x, commit)
	}
}

// predatesCopies tells whether a missing write is older than the differences between copies of
// different moments. Its range then has all log entries until well after it, so the original
// cluster had lost the write, too, as after PD's online recovery. That is no lag of a replica.
func (tj *txnJudge) predatesCopies(x *AssignedRange, commit mvcc.TS) bool {
	until := tj.ends.CompleteUntil(x)
	return tj.ends.Skewed && commit < recoverypoint.Before(until, recoverypoint.MaxLossOnSuspicion)
}

// RangeTable names the keys of one table in one range.
type RangeTable struct {
	Assigned *AssignedRange
	Table    int64
}

// Lags has, for some ranges, the time of the oldest write that their replica is known to lack.
type Lags map[*AssignedRange]mvcc.TS

func (l Lags) Add(x *AssignedRange, written mvcc.TS) {
	if x.HasReplica() {
		l[x] = min(cmp.Or(l[x], mvcc.MaxTS), written)
	}
}

// TableOf returns the table of a raw user key; 0 if it has none.
func TableOf(user []byte) int64 { return keyrange.TableOf(mvcc.EncodeBytes(nil, user)) }
