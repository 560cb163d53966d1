package decide

import (
	"cmp"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file lists the transactions that are not finished on all keys, for inspect --limits. A plan
// asks the stores only about the keys that can change it. The list asks about each key that a lock
// or a logged prewrite names.

// ListUnfinished returns the transactions that are not finished on all keys: the worst state first,
// then by start_ts. The reports must have a line for each lock. The list is void if the Diagnostics
// have questions, and nil if the reports do not belong together.
func ListUnfinished(reports report.Input, q report.UnfinishedQuery) ([]report.UnfinishedTxn,
	*Diagnostics) {
	if q.PD != nil {
		reports.PD = []*report.PDReport{q.PD}
	}
	named := namedTxns{}
	reports.Locks = filter(reports.Locks, func(l *report.LockReport) bool {
		// Skip the leftovers of regions that a store no longer has. Skip pessimistic locks in a
		// log, too: a statement that was rolled back leaves its key without a trace.
		isPessimistic := l.Lock().Pessimistic()
		if l.RegionID != 0 && !(isPessimistic && l.Index > 0) {
			named.add(l.Key, l.Lock()).isHeld = true
		}
		return l.RegionID != 0 && !isPessimistic
	})
	for _, p := range q.Prewrites {
		named.add(p.UserKey, p.Lock)
	}
	opt := plan.Options{OnlyLists: true, Running: q.Settled != 0}
	r, n := ChooseOnly(withLateKeys(reports), opt)
	if r == nil {
		return nil, n
	}
	named.addMissingKeys(r.MissingKeys)

	tj := &txnJudge{r.Input, r.replicaSet, r.keyMap, r.logEnds, n, r.transactions}
	locked := tj.LockedTxns(mvcc.MaxTS)
	rules, verdicts := tj.newCommitRules(locked), map[mvcc.TxnKey]txn.Status{}
	tj.searchCommits(rules, locked)
	for _, t := range locked {
		verdicts[t.TxnKey], _ = tj.findOutcome(rules, t, AnswerNeeded)
	}
	list := []report.UnfinishedTxn{}
	for k, t := range named {
		if u := tj.examineTxn(k, t, verdicts[k], q.Settled); u != nil {
			list = append(list, *u)
		}
	}
	states := report.TxnStates()
	slices.SortFunc(list, func(a, b report.UnfinishedTxn) int {
		return cmp.Or(slices.Index(states, a.State)-slices.Index(states, b.State),
			a.Txn.Compare(b.Txn))
	})
	return list, n
}

// namedTxn has what the locks of one transaction say, in the data and in the raft logs.
type namedTxn struct {
	// keys has the raw user keys that the locks name. The value is true if a commit needs a
	// prewrite of the key, and false if the key only had a pessimistic lock.
	keys map[string]bool
	// isHeld is true if some store has a lock in its data, or in an unapplied log entry.
	isHeld bool
	// isPrewritten is true if some lock is not pessimistic.
	isPrewritten, isAsync bool
}

type namedTxns map[mvcc.TxnKey]*namedTxn

func (all namedTxns) of(k mvcc.TxnKey) *namedTxn {
	if all[k] == nil {
		all[k] = &namedTxn{keys: map[string]bool{}}
	}
	return all[k]
}

// add adds the keys that the lock at a raw user key names, and returns its transaction.
func (all namedTxns) add(user []byte, l mvcc.Lock) *namedTxn {
	t := all.of(txn.KeyOf(l))
	t.keys[string(user)] = t.keys[string(user)] || !l.Pessimistic()
	if l.Pessimistic() { // does not show that the primary was prewritten
		return t
	}
	t.keys[string(l.Primary)] = true
	t.isPrewritten, t.isAsync = true, t.isAsync || l.AsyncCommit
	for _, key := range l.Secondaries {
		t.keys[string(key)] = true
	}
	return t
}

// addMissingKeys adds the keys that a plan finds missing. If no lock names the transaction of a
// missing key, its primary key stays unknown.
func (all namedTxns) addMissingKeys(missingKeys []MissingKey) {
	byStart := map[mvcc.TS]mvcc.TxnKey{}
	for _, k := range slices.SortedFunc(maps.Keys(all), mvcc.TxnKey.Compare) {
		if all[k].isPrewritten {
			byStart[k.StartTS] = k
		}
	}
	for _, missed := range missingKeys {
		k := cmp.Or(byStart[missed.StartTS], mvcc.TxnKey{StartTS: missed.StartTS})
		all.of(k).keys[string(missed.Key)] = true
	}
}

// askReplicas asks the stores with a replica of a key for the records of a transaction there.
func (tj *txnJudge) askReplicas(user []byte, start mvcc.TS) {
	if x := tj.keys.RangeAt(user); x.HasReplica() {
		var stores []uint64
		for _, p := range x.Survivors.Peers {
			stores = append(stores, p.StoreID)
		}
		tj.txns.Evidence.ask(keyQuestion(user, start, stores), AnswerNeeded)
	}
}

// examineTxn looks up the keys of one transaction, and returns its state. v is its verdict, if it
// has prewritten locks. The result is nil if the transaction is finished: it is not partial, and no
// store has one of its locks any more.
//
// For example, an applied log entry shows a prewrite of key A with the primary key B. A has a
// commit record. If B has one, too, the transaction is finished. If B has neither a commit record
// nor a lock, the transaction is partial.
func (tj *txnJudge) examineTxn(k mvcc.TxnKey, named *namedTxn, v txn.Status,
	settled mvcc.TS) *report.UnfinishedTxn {
	t := &report.UnfinishedTxn{Txn: k, Async: named.isAsync, Reason: v.Reason}
	commit, lost := cmp.Or(v.CommitTS, tj.txns.Evidence.commits[k.StartTS]), 0
	for _, key := range slices.Sorted(maps.Keys(named.keys)) {
		tj.askReplicas([]byte(key), k.StartTS)
		at := tj.txns.Evidence.lookUpKey([]byte(key), k.StartTS)
		t.Keys, commit = append(t.Keys, at), cmp.Or(at.CommitTS, commit)
		if at.State.IsPrewritten() || at.State == report.KeyPessimistic {
			t.Locks++
		} else if at.State.IsLost() && named.keys[key] {
			lost++
		}
	}
	// A commit with lost keys is partial, unless GC may have deleted their records, or a running
	// store may have been read before it got them.
	isSettled := settled == 0 || commit <= settled
	switch {
	case commit != 0 && lost > 0 && isSettled && !tj.Reports.PDHasCollected(commit):
		t.State, t.CommitTS, t.CommitTime = report.TxnPartial, commit, commit.RFC3339()
		t.Reason = "committed, and " + humanize.Plural(lost, "key", "keys") +
			" that it had prewritten have neither a record nor a lock"
		return t
	case !named.isHeld:
		return nil
	case !named.isPrewritten:
		t.State = report.TxnPessimistic
		t.Reason = "it has only taken pessimistic locks, which hold no data"
	case v.Outcome == txn.OutcomeCommitted:
		t.State, t.CommitTS, t.CommitTime = report.TxnCommitted, commit, commit.RFC3339()
	case v.Outcome == txn.OutcomePending:
		t.State = report.TxnPending
	case v.Outcome != txn.OutcomeRolledBack:
		t.State = report.TxnUnknown
	case t.Named(report.KeyRolledBack)+t.Named(report.KeyRollbackWait) > 0:
		t.State = report.TxnRolledBack
	default:
		// The Judge also says "rolled back" if a key has neither a lock nor a record. But the
		// replica of that key may only lag.
		t.State = report.TxnIncomplete
	}
	if t.Locks == 0 && t.State != report.TxnUnknown {
		t.State = report.TxnBehind
		t.Reason = "finished on the replicas that have applied most, or in unapplied log " +
			"entries; only replicas that are behind have its locks"
	}
	return t
}
