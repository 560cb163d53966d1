package decide

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file decides the transactions that still have locks. Normally clients resolve such locks
// after the restart. That is not enough in two cases. A rewind must know which transactions had
// committed by T. And if a kept replica lacks writes, clients may roll back a committed
// transaction. For example, key B has a commit record, but the replica of the primary key A lags,
// and still has the lock. The plan then commits A itself.
//
// The rules of two-phase and async commit are in txn.Judge. Given the records at the keys of a
// transaction, these rules tell its outcome. This file gets the records, and acts on the outcome.
//
// A lock is "kept" if it is on the replica that serves its key.

// transactions is what becomes of the transactions that were open when the stores stopped.
// decideTransactions sets all fields.
type transactions struct {
	// Evidence has the records that the stores have found of them.
	Evidence *txnEvidence
	// verdicts say, in a rewind, which transactions with locks have committed by T.
	verdicts []txn.TxnVerdict
	// CommitTSByStart has the commit_ts of each committed transaction that has locks, by its
	// start_ts.
	CommitTSByStart map[mvcc.TS]mvcc.TS
	// undecided are the transactions with locks whose outcome no record shows.
	undecided []recoverypoint.Undecided

	// locksToCommit are the locks that a plan without a rewind commits, because clients could not.
	// They are listed by the start key of their range, and regionsWithLocksToCommit has their
	// regions. CompletedCount counts these transactions, and StuckCount those whose locks the
	// repair cannot reach.
	locksToCommit              map[string][]report.LockCommit
	regionsWithLocksToCommit   []*RegionReplicas
	CompletedCount, StuckCount int

	// The other fields are signs that kept replicas lag.

	// MissingKeys are the keys that committed transactions lack.
	MissingKeys []MissingKey
	// MissingKeysSampled: the search for missing keys has left logged transactions out.
	MissingKeysSampled bool
	// Lags has the oldest write that each range is known to lack.
	Lags Lags
	// oldestLockOnlyCommit has, for a range, the oldest commit_ts of a transaction of which it has
	// only the lock. For example, its log ends at time 10 with a lock, and another region shows
	// the commit at 12. The range may then lack other keys of that transaction.
	oldestLockOnlyCommit map[*AssignedRange]mvcc.TS
	// newestLockOnly has the transaction with the newest such commit_ts.
	newestLockOnly map[*AssignedRange]txnTimes
	// TableLacksWrite says in which tables of a range any of these signs was found.
	TableLacksWrite map[RangeTable]bool
}

// txnJudge is one call of decideTransactions: its arguments, and its result txns.
type txnJudge struct {
	*Input
	replicas *replicaSet
	keys     *keyMap
	ends     *logEnds     // knows whether kept replicas may lack committed log entries
	notes    *Diagnostics // collects the questions and problems of the plan
	txns     *transactions
}

// decideTransactions decides the transactions that have locks, and looks for partial ones. It uses
// the reports and the answers of the stores. If an answer is missing, it adds a question to the
// notes.
func decideTransactions(replicas *replicaSet, keys *keyMap, ends *logEnds,
	n *Diagnostics) *transactions {
	txns := &transactions{Evidence: newTxnEvidence(replicas, keys, n), verdicts: []txn.TxnVerdict{},
		CommitTSByStart: map[mvcc.TS]mvcc.TS{}, locksToCommit: map[string][]report.LockCommit{},
		Lags: Lags{}, oldestLockOnlyCommit: map[*AssignedRange]mvcc.TS{},
		newestLockOnly: map[*AssignedRange]txnTimes{}, TableLacksWrite: map[RangeTable]bool{}}
	tj := &txnJudge{replicas.Input, replicas, keys, ends, n, txns}
	tj.findMissingKeys()
	if tj.Rewinds() {
		tj.decideLocksAtT()
	} else {
		tj.finishCommittedTxns()
	}
	return txns
}

// decideLocksAtT finds, for a rewind, which transactions with locks had committed by T.
func (tj *txnJudge) decideLocksAtT() {
	locked := tj.LockedTxns(tj.LastTS())
	rules := tj.newCommitRules(locked)
	searchPending := tj.searchCommits(rules, locked)
	unresolved := problem.UnresolvedLocks{}
	for _, t := range locked {
		v, answered := tj.findOutcome(rules, t, AnswerNeeded)
		v.LacksKey = v.CommitTS != 0 && slices.ContainsFunc(t.NamedKeys(), func(key string) bool {
			return tj.txns.Evidence.lookUpKey([]byte(key), t.StartTS).State.IsLost()
		})
		tj.txns.verdicts = append(tj.txns.verdicts,
			txn.TxnVerdict{Txn: t.TxnKey, Status: v, Locks: t.countLocks()})
		if !answered {
			continue
		}
		tj.noteOutcome(t, v)
		// An unknown outcome is a problem only after the stores have searched for commit records.
		if v.Outcome == txn.OutcomeUnknown && !searchPending {
			unresolved.Keys += t.countLocks()
			unresolved.Txns = append(unresolved.Txns, t.TxnKey)
		}
	}
	if unresolved.Keys > 0 {
		tj.notes.AddProblem(&unresolved)
	}
}

// finishCommittedTxns plans, without a rewind, to commit the locks that clients would get wrong.
func (tj *txnJudge) finishCommittedTxns() {
	locked := tj.LockedTxns(tj.LastTS())
	rules := tj.newCommitRules(locked)
	if !tj.ends.MayLag() {
		// No replica lacks entries, so clients resolve the locks. They get stuck only on an async
		// commit that has lost a key, through damage or an earlier repair.
		clientsResolve := func(t *lockedTxn) bool { return !tj.mayBeStuck(t) }
		tj.finishIfCommitted(rules, slices.DeleteFunc(locked, clientsResolve), AnswerOptional)
		return
	}
	// Without a rewind, an unknown outcome is no problem, so it does not matter here whether the
	// search is still pending.
	tj.searchCommits(rules, locked)
	// The plan waits for the answers only if they can change the T of --to-ts consistent.
	needed := tj.Opt.Consistent
	tj.finishIfCommitted(rules, locked, needed)
}

// finishIfCommitted finds the outcome of each transaction, and plans to finish the committed ones.
// While answers about a transaction are missing, its locks stay as they are.
func (tj *txnJudge) finishIfCommitted(rules *txn.Judge, locked []*lockedTxn, needed bool) {
	for _, t := range locked {
		v, answered := tj.findOutcome(rules, t, needed)
		if !answered {
			continue
		}
		tj.noteOutcome(t, v)
		if v.Outcome == txn.OutcomeCommitted {
			tj.commitLocks(t, v.CommitTS)
		}
	}
}

// lockedTxn is a transaction that has locks on some store.
type lockedTxn struct {
	mvcc.TxnKey
	// Locks are those of all stores, as LockedTxns has collected them.
	Locks []*report.LockReport
}

// NamedKeys returns the sorted keys that the locks name: the primary, and the secondaries of an
// async commit.
func (t *lockedTxn) NamedKeys() []string {
	keys := []string{t.Primary}
	for _, l := range t.Locks {
		for _, key := range l.Secondaries {
			keys = append(keys, string(key))
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

func (t *lockedTxn) countLocks() (n int) {
	for _, l := range t.Locks {
		n += 1 + l.More
	}
	return n
}

// Earliest returns the lowest commit_ts that the locks allow.
func (t *lockedTxn) Earliest() (ts mvcc.TS) {
	for _, l := range t.Locks {
		ts = max(ts, l.StartTS+1, l.ForUpdateTS+1, l.MinCommitTS)
	}
	return ts
}

// LockedTxns returns the transactions of the reported locks, by start_ts, up to until.
func (in *Input) LockedTxns(until mvcc.TS) (out []*lockedTxn) {
	compare := func(a, b *report.LockReport) int {
		return cmp.Or(cmp.Compare(a.StartTS, b.StartTS), bytes.Compare(a.Primary, b.Primary))
	}
	locks := slices.Clone(in.Reports.Locks)
	slices.SortStableFunc(locks, compare)
	// A report that was made without T has later locks, too.
	for len(locks) > 0 && locks[0].StartTS <= until {
		n := 1
		for n < len(locks) && compare(locks[0], locks[n]) == 0 {
			n++
		}
		out = append(out, &lockedTxn{txn.KeyOf(locks[0].Lock()), locks[:n:n]})
		locks = locks[n:]
	}
	return out
}

// newCommitRules returns the rules that decide whether one transaction has committed by T, or at
// any time without a rewind. They learn from the locks which transactions are too late for T.
func (tj *txnJudge) newCommitRules(locked []*lockedTxn) *txn.Judge {
	rules := txn.NewJudge(tj.LastTS(), tj.txns.Evidence)
	for _, t := range locked {
		for _, l := range t.Locks {
			rules.Note(txn.LockAt{UserKey: l.Key, Lock: l.Lock()})
		}
	}
	return rules
}

// searchCommits asks all stores for commit records of the transactions, at any key. It skips the
// transactions whose locks rule out a commit by T (Late). pending is true while it waits for
// answers.
func (tj *txnJudge) searchCommits(rules *txn.Judge, locked []*lockedTxn) (pending bool) {
	q := tj.commitsQuestion(tj.LastTS(), slices.DeleteFunc(slices.Clone(locked),
		func(t *lockedTxn) bool { return rules.Late(t.TxnKey) != "" }))
	if q == nil {
		return false
	}
	// With --to-ts consistent, a first plan has chosen T (Found). It has asked about all locks and
	// all times, so its answer covers q, too.
	if tj.Opt.Found != nil &&
		tj.IsAnswered(tj.commitsQuestion(mvcc.MaxTS, tj.LockedTxns(mvcc.MaxTS))) {
		return false
	}
	answered := tj.txns.Evidence.ask(q, tj.Rewinds() || tj.Opt.Consistent)
	return !answered
}

// commitsQuestion asks all stores for any commit record of some transactions, up to a time. It
// returns nil if there is no transaction.
func (tj *txnJudge) commitsQuestion(until mvcc.TS, txns []*lockedTxn) *report.Request {
	q := report.CommitsQuery{Until: until}
	for _, t := range txns {
		q.Starts = append(q.Starts, t.StartTS)
	}
	if q.Starts = slices.Compact(q.Starts); len(q.Starts) == 0 {
		return nil
	}
	id := fmt.Sprintf("commits-%s-%s", until, replicastate.FingerprintOf(fmt.Append(nil, q.Starts)))
	return report.AskCommits.Pose(id, tj.StoreIDs(),
		"whether transactions with locks have committed at other keys", q)
}

// findOutcome returns the outcome of a transaction. For that, it asks the stores for their records
// at each of t.keys. answered is false while an answer is missing. It is also false if the locks
// alone rule out a commit by T, so that nothing is asked.
func (tj *txnJudge) findOutcome(rules *txn.Judge, t *lockedTxn, needed bool) (v txn.Status,
	answered bool) {
	if why := rules.Late(t.TxnKey); why != "" {
		return txn.Status{Outcome: txn.OutcomeLate, Reason: why}, false
	}
	answered = true
	for _, key := range t.NamedKeys() {
		q := keyQuestion(raftstate.Key(key), t.StartTS, tj.StoreIDs())
		if ok := tj.txns.Evidence.ask(q, needed); !ok {
			answered = false
		}
	}
	if !answered {
		return txn.Status{Outcome: txn.OutcomeUnknown,
			Reason: "the stores have not answered yet: run collect --answer, then plan again"}, false
	}
	tj.txns.Evidence.currentStartTS = t.StartTS // selects the answers that rules.Verdict reads
	v, err := rules.Verdict(t.TxnKey)
	if err != nil {
		v = txn.Status{Outcome: txn.OutcomeUnknown, Reason: err.Error()}
	}
	return v, true
}
