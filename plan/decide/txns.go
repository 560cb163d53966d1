package decide

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/consistent"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/txn"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file decides the transactions that still have locks. Normally clients resolve such locks
// after the restart. That is not enough in two cases. A rewind must know which transactions had
// committed by T. And if a kept replica lacks writes, clients may roll back a committed
// transaction. For example, key B has a commit record, but the replica of the primary key A lags,
// and still has the lock. The plan then commits A itself.
//
// The planner reads no store. It adds questions to the plan, and runs again with the answers. A
// plan is not final while a "needed" question is open.
//
// A lock is "kept" if it is on the replica that serves its key.

// transactions is what becomes of the transactions that were open when the stores stopped.
// decideTransactions sets all fields.
type transactions struct {
	// evidence has the records that the stores have found of them.
	evidence *txnEvidence
	// verdicts say, in a rewind, which transactions with locks have committed by T.
	verdicts []txn.TxnVerdict
	// commitTSByStart has the commit_ts of each committed transaction that has locks, by its
	// start_ts.
	commitTSByStart map[mvcc.TS]mvcc.TS
	// undecided are the transactions with locks whose outcome no record shows.
	undecided []consistent.Undecided

	// locksToCommit are the locks that a plan without a rewind commits, because clients could not.
	// They are listed by the start key of their piece, and regionsWithLocksToCommit has their
	// regions. completedCount counts these transactions, and stuckCount those whose locks the
	// repair cannot reach.
	locksToCommit              map[string][]plan.LockCommit
	regionsWithLocksToCommit   []*group
	completedCount, stuckCount int

	// The remaining fields show that replicas lag. tears are the keys that committed transactions
	// lack, and lags has the oldest missing write of each piece. oldestLockOnlyCommit has the
	// oldest commit of which a piece has only the lock. tableLacksWrite has the tables of all these
	// writes.
	tears                []tear
	lags                 lags
	oldestLockOnlyCommit map[*piece]mvcc.TS
	tableLacksWrite      map[pieceTable]bool
}

// txnJudge is one call of decideTransactions: its arguments, and its result txns.
type txnJudge struct {
	*input
	replicas *replicaSet
	keys     *keyMap
	ends     *logEnds
	notes    *notes
	txns     *transactions
}

// decideTransactions decides the transactions that have locks, and looks for torn ones. It uses the
// reports and the answers of the stores. If an answer is missing, it adds a question to the notes.
func decideTransactions(replicas *replicaSet, keys *keyMap, ends *logEnds, n *notes) *transactions {
	txns := &transactions{evidence: newTxnEvidence(replicas, keys, n), verdicts: []txn.TxnVerdict{},
		commitTSByStart: map[mvcc.TS]mvcc.TS{}, locksToCommit: map[string][]plan.LockCommit{},
		lags: lags{}, oldestLockOnlyCommit: map[*piece]mvcc.TS{},
		tableLacksWrite: map[pieceTable]bool{}}
	tj := &txnJudge{replicas.input, replicas, keys, ends, n, txns}
	tj.findTears()
	tj.decideLocks()
	return txns
}

// lockedTxn is a transaction that has locks on some store.
type lockedTxn struct {
	mvcc.TxnKey
	// locks are those of all stores, as lockedTxns has collected them.
	locks []*plan.LockReport
	keys  []string // that its locks name: the primary, and the secondaries of an async commit
}

// earliest returns the lowest commit_ts that the locks allow.
func (t *lockedTxn) earliest() (ts mvcc.TS) {
	for _, l := range t.locks {
		ts = max(ts, l.StartTS+1, l.ForUpdateTS+1, l.MinCommitTS)
	}
	return ts
}

// lockedTxns returns the transactions of the reported locks, by start_ts, up to until.
func (in *input) lockedTxns(until mvcc.TS) (out []*lockedTxn) {
	all := map[mvcc.TxnKey]*lockedTxn{}
	for _, l := range in.reports.Locks {
		if l.StartTS > until {
			continue // in a report that was made without T
		}
		k := txn.KeyOf(l.Lock())
		if all[k] == nil {
			all[k] = &lockedTxn{TxnKey: k, keys: []string{k.Primary}}
		}
		t := all[k]
		t.locks = append(t.locks, l)
		for _, s := range l.Secondaries {
			t.keys = append(t.keys, string(s))
		}
	}
	for _, k := range slices.SortedFunc(maps.Keys(all), mvcc.TxnKey.Compare) {
		all[k].keys = slices.Compact(slices.Sorted(slices.Values(all[k].keys)))
		out = append(out, all[k])
	}
	return out
}

// decideLocks finds the outcome of each transaction with locks that clients cannot be left to
// resolve.
func (tj *txnJudge) decideLocks() {
	// lastTS is T, or MaxTS without a rewind. From the noted locks, the Judge learns which
	// transactions cannot have committed by then.
	j := txn.NewJudge(tj.lastTS(), tj.txns.evidence)
	all := tj.lockedTxns(tj.lastTS())
	for _, t := range all {
		for _, l := range t.locks {
			j.Note(txn.LockAt{UserKey: l.Key, Lock: l.Lock()})
		}
	}
	// If no region can lag, clients resolve every lock. Only damage or an earlier repair can have
	// left one that they fail on.
	lags := tj.ends.mayLag()
	leftToClients := !tj.rewinds() && !lags
	if leftToClients {
		all = slices.DeleteFunc(all, func(t *lockedTxn) bool { return !tj.mayBeStuck(t) })
	}
	// The plan must wait for the answers if it rewinds, or if they can change the T that the
	// planner chooses (Consistent). Otherwise, a plan without the answers leaves the locks as they
	// are.
	answersMoveT := lags && tj.opt.Consistent
	needed := tj.rewinds() || answersMoveT
	// An unknown outcome is a problem only after the stores have searched for commit records.
	searched := true
	if !leftToClients {
		searched = tj.searchCommits(j, all)
	}
	unresolved := problem.UnresolvedLocks{}
	for _, t := range all {
		v, answered := tj.findOutcome(j, t, needed)
		if tj.rewinds() {
			tj.txns.verdicts = append(tj.txns.verdicts,
				txn.TxnVerdict{Txn: t.TxnKey, Verdict: v, Locks: len(t.locks)})
		}
		if !answered {
			continue
		}
		tj.noteLocked(t, v)
		switch {
		case !tj.rewinds() && v.Outcome == txn.OutcomeCommitted:
			tj.commitLocks(t, v.CommitTS)
		case tj.rewinds() && v.Outcome == txn.OutcomeUnknown && searched:
			unresolved.Keys += len(t.locks)
			unresolved.Txns = append(unresolved.Txns, t.TxnKey)
		}
	}
	if unresolved.Keys > 0 {
		tj.notes.addProblem(&unresolved)
	}
}

// searchCommits asks all stores for commit records of the transactions, at any key. It skips the
// transactions whose locks rule out a commit by T (Late). It returns false while it waits for
// answers.
func (tj *txnJudge) searchCommits(j *txn.Judge, all []*lockedTxn) bool {
	q := tj.commitsQuestion(tj.lastTS(), slices.DeleteFunc(slices.Clone(all),
		func(t *lockedTxn) bool { return j.Late(t.TxnKey) != "" }))
	// HasActivity is false if an older release of this tool has made a report.
	if q == nil || !tj.HasActivity() {
		return true
	}
	// With --to-ts consistent, a first plan has chosen T (Found). It has asked about all locks and
	// all times, so its answer covers q, too.
	if tj.opt.Found != nil &&
		tj.isAnswered(tj.commitsQuestion(mvcc.MaxTS, tj.lockedTxns(mvcc.MaxTS))) {
		return true
	}
	return tj.txns.evidence.ask(q, tj.rewinds() || tj.opt.Consistent)
}

// commitsQuestion asks all stores for any commit record of some transactions, up to a time. It
// returns nil if there is no transaction.
func (tj *txnJudge) commitsQuestion(until mvcc.TS, txns []*lockedTxn) *plan.Question {
	q := plan.CommitsQuery{Until: until}
	for _, t := range txns {
		q.Starts = append(q.Starts, t.StartTS)
	}
	if q.Starts = slices.Compact(q.Starts); len(q.Starts) == 0 {
		return nil
	}
	id := fmt.Sprintf("commits-%s-%s", until, plan.FingerprintOf(fmt.Append(nil, q.Starts)))
	return plan.AskCommits.Pose(id, tj.StoreIDs(),
		"whether transactions with locks have committed at other keys", q)
}

// findOutcome returns the outcome of a transaction. For that, it asks the stores for their records
// at each of t.keys. answered is false while an answer is missing. It is also false if the locks
// alone rule out a commit by T, so that nothing is asked.
func (tj *txnJudge) findOutcome(j *txn.Judge, t *lockedTxn, needed bool) (v txn.Verdict,
	answered bool) {
	if why := j.Late(t.TxnKey); why != "" {
		return txn.Verdict{Outcome: txn.OutcomeLate, Reason: why}, false
	}
	answered = true
	for _, key := range t.keys {
		q := keyQuestion(raftstate.Key(key), t.StartTS, tj.StoreIDs())
		if ok := tj.txns.evidence.ask(q, needed); !ok {
			answered = false
		}
	}
	if !answered {
		return txn.Verdict{Outcome: txn.OutcomeUnknown,
			Reason: "the stores have not answered yet: run collect --answer, then plan again"}, false
	}
	tj.txns.evidence.currentStartTS = t.StartTS // selects the answers that j.Verdict reads
	v, err := j.Verdict(t.TxnKey)
	if err != nil {
		v = txn.Verdict{Outcome: txn.OutcomeUnknown, Reason: err.Error()}
	}
	return v, true
}

// mayBeStuck tells whether clients may fail on the locks of an async commit. They do if one
// secondary has committed and another one is missing: "commit TS mismatch in async commit
// recovery".
func (tj *txnJudge) mayBeStuck(t *lockedTxn) bool {
	kept := map[string]bool{}
	for _, l := range t.locks {
		kept[string(l.Key)] = kept[string(l.Key)] || tj.txns.evidence.isKept(l)
	}
	unlocked := 0
	for _, key := range t.keys {
		unlocked += plan.Btoi(!kept[key])
	}
	// That needs a primary that is still locked, and two secondaries without a lock.
	return kept[t.Primary] && unlocked >= 2
}

// noteLocked records in tj.txns whether a transaction with locks has committed or is undecided. For
// a committed one, it also records which kept replicas lack its writes, or may lack them.
func (tj *txnJudge) noteLocked(t *lockedTxn, v txn.Verdict) {
	primary := []byte(t.Primary)
	commit := cmp.Or(v.CommitTS, tj.txns.evidence.commits[t.StartTS])
	// Without a commit or a rollback, the outcome may be in entries that the primary's replica
	// lacks.
	if commit == 0 {
		rolledBack, _ := tj.txns.evidence.RollbackAt(primary, t.StartTS)
		if rolledBack || !slices.ContainsFunc(t.locks, tj.txns.evidence.isKept) {
			return
		}
		tj.txns.undecided = append(tj.txns.undecided,
			consistent.Undecided{Earliest: t.earliest(), Primary: mvcc.EncodeBytes(nil, primary)})
		return
	}
	tj.txns.commitTSByStart[t.StartTS] = commit
	// The transaction has committed. A key with neither a lock nor a record tears it, unless GC may
	// have deleted the record.
	for _, key := range t.keys {
		if tj.txns.evidence.state([]byte(key), t.StartTS) == keyMissing &&
			!tj.mayBeCollected(commit) {
			tj.txns.addTear(t.StartTS, commit, []byte(key), tj.keys.pieceOf([]byte(key)))
		}
	}
	// A two-phase commit commits its primary first. If that is still locked, its replica lags.
	if tj.txns.evidence.state(primary, t.StartTS) == keyLocked {
		tj.txns.addMissingWrite(tj.keys.pieceOf(primary), primary, commit)
	}
	// A replica that has a lock, and ends before the commit, may lack other keys of the
	// transaction. Its end is the later of two times: that up to which it is proven complete, and
	// its newest timestamp (Mark).
	for _, l := range t.locks {
		if x := tj.keys.pieceOf(l.Key); tj.txns.evidence.isKept(l) && !tj.mayBeCollected(commit) &&
			max(tj.ends.completeUntil(x), tj.replicas.activity(x).Mark) < commit {
			tj.txns.oldestLockOnlyCommit[x] = min(cmp.Or(tj.txns.oldestLockOnlyCommit[x], commit),
				commit)
			tj.txns.tableLacksWrite[pieceTable{x, tableOf(l.Key)}] = true
		}
	}
}

// commitLocks plans what clients need to finish a committed transaction. They follow these rules
// (tikv/client-go txnkv/txnlock/lock_resolver.go):
//   - If the primary has a commit record, they commit the other locks. TiKV refuses that for a lock
//     whose min_commit_ts is above the commit_ts.
//   - If the primary has an async-commit lock, they commit if every secondary has such a lock or a
//     commit record. If one has a commit record and another one has nothing, they fail for ever.
//   - In all other cases they roll the locks back, also if another key has committed.
//
// So it is nearly always enough to commit the primary.
func (tj *txnJudge) commitLocks(t *lockedTxn, commit mvcc.TS) {
	if !slices.ContainsFunc(t.locks, tj.txns.evidence.isKept) {
		return
	}
	// Collect the keys that the repair must commit: the primary if clients would not find the
	// commit, and each lock that TiKV would refuse to commit.
	toCommit := map[string]bool{}
	state := func(key string) keyState { return tj.txns.evidence.state([]byte(key), t.StartTS) }
	stopsAsyncCommit := func(key string) bool {
		return state(key) != keyLockedAsync && state(key) != keyCommitted
	}
	if state(t.Primary) != keyCommitted && slices.ContainsFunc(t.keys, stopsAsyncCommit) {
		toCommit[t.Primary] = true
	}
	for _, l := range t.locks {
		if l.MinCommitTS > commit && tj.txns.evidence.isKept(l) &&
			state(string(l.Key)) != keyCommitted {
			toCommit[string(l.Key)] = true
		}
	}
	// Commit all of them or none. The repair can write only to a replica whose log it can apply.
	for key := range toCommit {
		if x := tj.keys.pieceOf([]byte(key)); x.hasReplica() &&
			!appliesOffline(x.replica, tj.replicas.follow(x.replica)) {
			tj.txns.stuckCount++
			return
		}
	}
	tj.txns.completedCount += plan.Btoi(len(toCommit) > 0)
	for _, key := range slices.Sorted(maps.Keys(toCommit)) {
		x := tj.keys.pieceOf([]byte(key))
		tj.txns.locksToCommit[string(x.start)] = append(tj.txns.locksToCommit[string(x.start)],
			plan.LockCommit{Key: raftstate.Key(key), StartTS: t.StartTS, CommitTS: commit})
		if x.hasReplica() {
			tj.txns.regionsWithLocksToCommit = append(tj.txns.regionsWithLocksToCommit, x.group)
		}
	}
}

// appliesOffline tells whether the repair can apply the entire log of a replica, and so can change
// its data afterwards.
func appliesOffline(p *plan.PeerReport, o outcome) bool {
	return !p.HasSnapshot() && !slices.ContainsFunc(p.EntriesAbove(p.Applied),
		func(g plan.LogGroup) bool {
			return g.Last <= o.index && (g.Blocked != "" || g.Kind == plan.GroupOpaque)
		})
}
