package decide

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file finds partial transactions. A prewrite in a raft log names other keys of its
// transaction: the primary, or the secondaries of an async commit. If the transaction has
// committed, each of these keys needs a lock or a commit record. A key with neither is missing.
//
// For example, the log of region 1 shows a transaction with start_ts 100 and commit_ts 110. It
// names the key k of region 2. The search has two steps:
//   - findEarlyMissing uses only the reports. If the kept replica of region 2 has no timestamp
//     above 90, it cannot have k. This is an "early" missing key.
//   - findMissingKeys asks the store about k, if the reports leave the matter open.
//
// The first belongs to the planner's step that finds how far each replica reaches (logEnds). The
// second belongs to the next step, which decides transactions (txnJudge).

// MissingKey is a key that a committed transaction has written, and that the result lacks.
type MissingKey struct {
	StartTS, CommitTS mvcc.TS
	Key               []byte // raw user key
	// Assigned is the range around the key, with the replica that the plan keeps for it. If there
	// is no such replica, no rewind makes the transaction consistent.
	Assigned *AssignedRange
	// PredatesCopies: the cluster had lost the key before its stores were copied.
	PredatesCopies bool
}

// findEarlyMissing finds the missing keys that the reports alone show. It leaves packed regions
// out: unpackUnsettled has unpacked each one that could lack such a key.
func (le *logEnds) findEarlyMissing() {
	for _, logged := range le.loggedTxns() {
		for _, key := range logged.Keys {
			if x := le.keys.peekAt(key); !x.Packed && le.reportsShowMissing(x, key, logged) {
				le.earlyMissing = append(le.earlyMissing,
					MissingKey{StartTS: logged.StartTS, CommitTS: logged.CommitTS, Key: key,
						Assigned: x})
			}
		}
	}
	le.explainImpossibleMissing()
}

// explainImpossibleMissing handles the keys that findEarlyMissing has found in complete ranges. A
// range is complete if each possible majority of its region includes a survivor. By raft, it then
// lacks no committed entry. A missing key in it has two explanations:
//   - GC has deleted the record. Then the key is not really missing.
//   - The stores were copied at different times (skewed), so that raft's guarantee fails.
//
// If nothing shows skewed stores, it assumes GC, and drops these keys.
func (le *logEnds) explainImpossibleMissing() {
	if le.Skewed {
		return
	}
	isComplete := func(t MissingKey) bool { return le.CompleteUntil(t.Assigned) == mvcc.MaxTS }
	provesSkew := func(t MissingKey) bool { return isComplete(t) && !le.mayBeCollected(t.CommitTS) }
	if !le.Opt.Running && slices.ContainsFunc(le.earlyMissing, provesSkew) {
		le.Skewed = true
	} else {
		le.earlyMissing = slices.DeleteFunc(le.earlyMissing, isComplete)
	}
}

// reportsShowMissing tells whether the reports alone show that the range x lacks a key of a
// transaction.
func (le *logEnds) reportsShowMissing(x *AssignedRange, key []byte, logged *report.LoggedTxn) bool {
	if !x.HasReplica() {
		return !le.Alone() // if the plan sees only one store, another one may have the key
	}
	if !le.looksOlderThan(x, key, logged.StartTS) {
		return false
	}
	// The replica may only look old, because GC has deleted its newer records. But GC does not
	// shorten raft logs: if the log ends amid writes, the replica has really stopped there.
	logEndsAmidWrites := !x.Replica.Quiet()
	return logEndsAmidWrites || !le.mayBeCollected(logged.CommitTS)
}

// looksOlderThan tells whether all timestamps of the replica that serves key are below ts.
func (le *logEnds) looksOlderThan(x *AssignedRange, key []byte, ts mvcc.TS) bool {
	upperBound := le.replicas.Activity(x).Bound // of the replica's timestamps; 0: unknown
	if upperBound == 0 || upperBound >= ts {
		return false
	}
	// The bound counts only if the report describes the replica completely, and covers the key.
	region, encoded := x.Replica.Region, mvcc.EncodeBytes(nil, key)
	return le.replicas.isAsReported(x) &&
		keyrange.Overlaps(region.StartKey, region.EndKey, encoded, append(encoded, 0))
}

// maxKeyQuestions bounds the keys of logged transactions that one plan asks for.
const maxKeyQuestions = 20_000

// findMissingKeys collects all missing keys: the early ones, and those for which it must ask a
// store about the key.
func (tj *txnJudge) findMissingKeys() {
	for _, early := range tj.ends.earlyMissing {
		tj.addMissingKey(early.StartTS, early.CommitTS, early.Key, early.Assigned)
	}
	tj.txns.MissingKeysSampled = tj.Reports.LoggedIsSample && !tj.askLateKeys()
	asked := 0
	for _, logged := range tj.loggedTxns() {
		for _, key := range logged.Keys {
			x := tj.keys.peekAt(key)
			if !tj.isWorthAsking(x, key, logged) {
				continue
			}
			if asked == limits.Of(maxKeyQuestions) {
				tj.txns.MissingKeysSampled = true
				return
			}
			asked++
			tj.askAboutKey(x, key, logged)
		}
	}
}

// isWorthAsking tells whether only the store can show if the range x lacks a key of a transaction.
func (tj *txnJudge) isWorthAsking(x *AssignedRange, key []byte, logged *report.LoggedTxn) bool {
	switch {
	case !x.HasReplica() || tj.ends.reportsShowMissing(x, key, logged):
		return false // findEarlyMissing has handled the key
	case tj.mayBeCollected(logged.CommitTS):
		return false // GC may have deleted the record, so its absence proves nothing
	case tj.Rewinds() && logged.CommitTS > tj.Opt.ToTS:
		return false // the rewind deletes the transaction
	}
	// A commit record is written some time after its commit_ts, so Decided subtracts a margin.
	hasCommitsUntil := recoverypoint.Decided(tj.logEndTime(x))
	return hasCommitsUntil < logged.CommitTS
}

// logEndTime returns the time up to which the replica of x has all log entries. That is its
// mark, unless raft's majorities prove a later time.
func (tj *txnJudge) logEndTime(x *AssignedRange) mvcc.TS {
	return max(tj.ends.CompleteUntil(x), tj.replicas.Activity(x).Mark)
}

// askAboutKey asks the store of x for a key of a transaction, and notes the key if it is missing.
func (tj *txnJudge) askAboutKey(x *AssignedRange, key []byte, logged *report.LoggedTxn) {
	q := keyQuestion(key, logged.StartTS, []uint64{x.Replica.StoreID})
	needed := tj.Opt.Consistent // with --to-ts consistent, the answer can move T
	answered := tj.txns.Evidence.ask(q, needed)
	if answered && tj.txns.Evidence.state(key, logged.StartTS) == keyMissing {
		tj.addMissingKey(logged.StartTS, logged.CommitTS, key, x)
	}
}

// loggedTxns returns the committed transactions whose keys the raft logs name, oldest first.
func (in *Input) loggedTxns() []*report.LoggedTxn {
	return slices.SortedFunc(slices.Values(in.Reports.Logged), func(a, b *report.LoggedTxn) int {
		return cmp.Or(cmp.Compare(a.CommitTS, b.CommitTS), cmp.Compare(a.StartTS, b.StartTS),
			cmp.Compare(a.StoreID, b.StoreID))
	})
}
