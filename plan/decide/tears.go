package decide

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/consistent"
)

// This file finds torn transactions. A prewrite in a raft log names other keys of its transaction:
// the primary, or the secondaries of an async commit. If the transaction has committed, each of
// these keys needs a lock or a commit record. A key with neither is a tear.
//
// For example, the log of region 1 shows a transaction with start_ts 100 and commit_ts 110. It
// names the key k of region 2. The search has two steps:
//   - findEarlyTears uses only the reports. If the kept replica of region 2 has no timestamp above
//     90, it cannot have k. This is an "early" tear.
//   - findTears asks the store about k, if the reports leave the matter open.

// tear is a key that a committed transaction has written, and that the result lacks.
type tear struct {
	startTS, commitTS mvcc.TS
	key               []byte // raw user key
	// piece should have the key; if it has no replica, no rewind makes the transaction whole.
	piece *piece
}

// addTear notes that a committed transaction lacks a raw user key in a piece.
func (txns *transactions) addTear(start, commit mvcc.TS, key []byte, x *piece) {
	txns.tears = append(txns.tears, tear{start, commit, key, x})
	txns.addMissingWrite(x, key, commit)
}

// addMissingWrite notes that a piece lacks a part of a transaction, at a raw user key.
func (txns *transactions) addMissingWrite(x *piece, key []byte, commit mvcc.TS) {
	txns.tableLacksWrite[pieceTable{x, tableOf(key)}] = true
	txns.lags.add(x, commit)
}

// pieceTable names the keys of one table in one piece.
type pieceTable struct {
	piece *piece
	table int64
}

// lags has, for some pieces, the time of the oldest write that their replica is known to lack.
type lags map[*piece]mvcc.TS

func (l lags) add(x *piece, written mvcc.TS) {
	if x.hasReplica() {
		l[x] = min(cmp.Or(l[x], mvcc.MaxTS), written)
	}
}

// maxTearQuestions bounds the keys of logged transactions that one plan asks for.
const maxTearQuestions = 20_000

// loggedTxns returns the committed transactions whose keys the raft logs name, oldest first.
func (in *input) loggedTxns() []*plan.LoggedTxn {
	return slices.SortedFunc(slices.Values(in.reports.Logged), func(a, b *plan.LoggedTxn) int {
		return cmp.Or(cmp.Compare(a.CommitTS, b.CommitTS), cmp.Compare(a.StartTS, b.StartTS),
			cmp.Compare(a.StoreID, b.StoreID))
	})
}

// findEarlyTears finds the tears that the reports alone show. It leaves packed regions out:
// unpackUnsettled has unpacked each one that could have such a tear.
func (le *logEnds) findEarlyTears() {
	for _, t := range le.loggedTxns() {
		for _, key := range t.Keys {
			if x := le.keys.peekAt(key); !x.packed && le.endsBefore(x, key, t) {
				le.earlyTears = append(le.earlyTears, tear{t.StartTS, t.CommitTS, key, x})
			}
		}
	}
	// A piece is complete if each possible majority of its region includes a survivor. By raft,
	// such a piece lacks no committed entry. A tear in it has two explanations:
	//   - GC has deleted the record. Then it is no real tear.
	//   - The stores are copies of different moments (skewed), so that raft's guarantee fails.
	// One such tear that is too recent for GC proves skewed stores, and all tears count. If nothing
	// shows skewed stores, assume GC.
	isComplete := func(t tear) bool { return le.completeUntil(t.piece) == mvcc.MaxTS }
	le.skewed = le.skewed || slices.ContainsFunc(le.earlyTears,
		func(t tear) bool { return isComplete(t) && !le.mayBeCollected(t.commitTS) })
	if !le.skewed {
		le.earlyTears = slices.DeleteFunc(le.earlyTears, isComplete)
	}
}

// findTears collects all tears: the early ones, and those for which it must ask a store about the
// key.
func (tj *txnJudge) findTears() {
	for _, t := range tj.ends.earlyTears {
		tj.txns.addTear(t.startTS, t.commitTS, t.key, t.piece)
	}
	asked := 0
	for _, t := range tj.loggedTxns() {
		for _, key := range t.Keys {
			x := tj.keys.peekAt(key)
			if !x.hasReplica() || tj.ends.endsBefore(x, key, t) {
				continue // findEarlyTears has handled the key
			}
			rewindDeletes := tj.rewinds() && t.CommitTS > tj.opt.ToTS
			// A missing record proves nothing if GC may have deleted it. It does no harm if the
			// rewind deletes the transaction.
			if tj.mayBeCollected(t.CommitTS) || rewindDeletes {
				continue
			}
			// The replica has all log entries up to this time. A commit record is written some time
			// after its commit_ts, so Decided subtracts a margin.
			hasEntriesUntil := max(tj.ends.completeUntil(x), tj.replicas.activity(x).Mark)
			if consistent.Decided(hasEntriesUntil) >= t.CommitTS {
				continue // the replica is proven to have all commits of that time
			}
			asked++
			if asked > maxTearQuestions {
				return
			}
			q := keyQuestion(key, t.StartTS, []uint64{x.replica.StoreID})
			needed := tj.opt.Consistent // with --to-ts consistent, the answer can move T
			answered := tj.txns.evidence.ask(q, needed)
			if answered && tj.txns.evidence.state(key, t.StartTS) == keyMissing {
				tj.txns.addTear(t.StartTS, t.CommitTS, key, x)
			}
		}
	}
}

// endsBefore tells whether the reports alone show that the piece x lacks a key of the transaction
// t. They do if all timestamps of its replica are older than the start of t. A piece without a
// replica lacks the key, too, unless the plan sees only one store of the cluster (Alone).
func (le *logEnds) endsBefore(x *piece, key []byte, t *plan.LoggedTxn) bool {
	if !x.hasReplica() {
		return !le.Alone()
	}
	activity, region, encoded := le.replicas.activity(x), x.replica.Region,
		mvcc.EncodeBytes(nil, key)
	// Bound is at or above each timestamp of the replica; 0: unknown. It counts only if the report
	// describes the replica completely, and the key is in its reported range.
	looksOlder := activity.Bound != 0 && activity.Bound < t.StartTS
	if !looksOlder || !le.replicas.isAsReported(x) ||
		!plan.Overlaps(region.StartKey, region.EndKey, encoded, append(encoded, 0)) {
		return false
	}
	// GC may have deleted the newer records, so that the replica only looks old. A log that ends
	// amid writes (not Quiet) rules that out, because GC does not shorten logs.
	return !x.replica.Quiet() || !le.mayBeCollected(t.CommitTS)
}
