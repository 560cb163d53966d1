// Package txn decides whether the transaction of a lock committed, and so what happens to the lock.
package txn

import (
	"errors"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan/problem"
)

// LockAt is one lock and where it is. An inner lock of a shared lock is one LockAt with Shared set.
type LockAt struct {
	UserKey []byte
	Lock    mvcc.Lock
	Shared  bool
}

// ErrHidden is the error of Evidence for a key whose records are damaged.
var ErrHidden = errors.New("the records of the key are damaged")

// Evidence looks up the records that tell the outcome of a transaction. It reads the given stores
// as they are before the repair. All keys are raw user keys. If several stores hold the region of a
// key, Evidence looks into all of them.
type Evidence interface {
	// WriteByStart finds the Put, Delete or Lock record with this start_ts; its commit_ts is ≥
	// start.
	WriteByStart(user []byte, start mvcc.TS) (commit mvcc.TS, w mvcc.Write, found bool, err error)
	// RollbackAt reports a Rollback record, or a record with the overlapped-rollback flag, at ts =
	// start.
	RollbackAt(user []byte, start mvcc.TS) (bool, error)
	// LockOf gives the locks of a key: none, one, or the inner ones of a shared lock. The error is
	// ErrHidden if there is none, and damage may hide what became of the key.
	LockOf(user []byte) ([]mvcc.Lock, error)
	// Here reports whether the key's region is on the stores that were given.
	Here(user []byte) bool
	// CommitOf searches all keys for a Put, Delete or Lock record with this start_ts, and returns
	// its commit_ts; 0 if there is none. It may ignore commits after the T of the Judge.
	CommitOf(start mvcc.TS) (mvcc.TS, error)
}

// Act is what happens to a lock.
type Act string

const (
	// Remove deletes the lock: the transaction did not commit at or before T.
	Remove Act = "remove"
	// Commit replaces the lock by the write record of its commit.
	Commit Act = "commit"
	// Undecided leaves the lock: the evidence is elsewhere.
	Undecided Act = "undecided"
)

// LockDecision is what happens to one lock, and why.
//
// Invariants: Commit ⇒ start_ts < CommitTS ≤ T and the lock is neither pessimistic nor shared;
// DefaultRow ⇒ Remove and the lock is a Put without a short value.
type LockDecision struct {
	UserKey    []byte
	Lock       mvcc.Lock
	Shared     bool
	Act        Act
	CommitTS   mvcc.TS // with Commit
	Reason     string  // for the operator
	DefaultRow bool    // the default-CF row (UserKey, Lock.StartTS) is deleted, too
}

// Record is the write record that replaces a committed lock, at CommitTS.
func (d LockDecision) Record() mvcc.Write { return d.Lock.CommitRecord(d.CommitTS) }

// Visible returns the version that a read at T sees at the key of the lock because of this
// decision. With ok, the record is the newest version ≤ T: a lock keeps every other transaction
// from writing a newer one. Without ok, the lock does not change what the read sees.
func (d LockDecision) Visible() (w mvcc.Write, commitTS mvcc.TS, ok bool) {
	if d.Act != Commit {
		return mvcc.Write{}, 0, false
	}
	return d.Record(), d.CommitTS, true
}

// Decider decides every lock of a set of stores for a rewind to T, one by one but the same for all
// locks of one transaction. Give every lock to Note first, then every lock to Decide: all of them
// may not fit into memory. An error is one of the Evidence.
//
// The rules, in their order (T the target; S start_ts, U for_update_ts, M min_commit_ts of the
// lock):
//  1. S > T, U > T or M > T: it cannot commit at ≤ T. Remove.
//  2. A pessimistic lock holds no data, a shared one only locks. Remove.
//  3. The transaction's outcome, see Judge.Verdict: committed at C ≤ T is committed here too,
//     everything else is removed. Removing an undecided transaction rolls it back, which is
//     consistent because all its locks are deleted, on all stores.
//
// The decisions also serve a read at T that changes nothing.
type Decider struct {
	judge *Judge
	// unresolved counts the locks that Decide has left undecided, and names their transactions.
	unresolved problem.UnresolvedLocks
	// listed has the transactions that unresolved names, so that it names each only once.
	listed map[mvcc.TxnKey]bool
}

// NewDecider returns a Decider that uses the evidence of the given stores.
func NewDecider(t mvcc.TS, ev Evidence) *Decider {
	return &Decider{judge: NewJudge(t, ev), listed: map[mvcc.TxnKey]bool{}}
}

// NewVerdictDecider returns a Decider for one store of a plan, which has the outcome of each
// transaction. local is the evidence of this store: it only tells whether the value of a removed
// lock belongs to another version. If the plan does not have the transaction of a lock, and rules 1
// and 2 do not decide, the lock is reported as UnresolvedLocks.
func NewVerdictDecider(t mvcc.TS, verdicts []TxnVerdict, local Evidence) *Decider {
	d := NewDecider(t, localEvidence{local})
	d.judge.given = make(map[mvcc.TxnKey]Verdict, len(verdicts))
	for _, v := range verdicts {
		d.judge.given[v.Txn] = v.Verdict
	}
	return d
}

// With returns a Decider that knows the noted locks of d and uses other evidence about the same
// stores. So several goroutines can decide. Do not call d.Note afterwards.
func (d *Decider) With(ev Evidence) *Decider {
	if _, ok := d.judge.evidence.(localEvidence); ok {
		ev = localEvidence{ev}
	}
	j := NewJudge(d.judge.toTS, ev)
	j.late, j.given, j.verdicts = d.judge.late, d.judge.given, d.judge.verdicts
	return &Decider{judge: j, listed: map[mvcc.TxnKey]bool{}}
}

// Note remembers a lock. Call it for all locks before the first Decide.
func (d *Decider) Note(l LockAt) {
	if l.Lock.StartTS <= d.judge.toTS { // a larger start_ts already decides each lock
		d.judge.Note(l)
	}
}

// maxUndecided is how many undecided transactions a problem names.
const maxUndecided = 1 << 16

// Decide decides one lock.
func (d *Decider) Decide(l LockAt) (LockDecision, error) {
	out := LockDecision{UserKey: l.UserKey, Lock: l.Lock, Shared: l.Shared}
	if err := d.judge.decide(&out); err != nil {
		return out, err
	}
	if out.Act != Undecided {
		return out, nil
	}
	d.unresolved.Keys++
	if k := KeyOf(l.Lock); !d.listed[k] {
		d.unresolved.More = len(d.listed) == maxUndecided
		if !d.unresolved.More {
			d.listed[k] = true
			d.unresolved.Txns = append(d.unresolved.Txns, k)
		}
	}
	return out, nil
}

// Problems reports the locks that could not be decided.
func (d *Decider) Problems() []problem.Problem {
	if d.unresolved.Keys == 0 {
		return nil
	}
	slices.SortFunc(d.unresolved.Txns, mvcc.TxnKey.Compare)
	return []problem.Problem{&d.unresolved}
}

// KeyOf names the transaction of a lock.
func KeyOf(l mvcc.Lock) mvcc.TxnKey {
	return mvcc.TxnKey{Primary: string(l.Primary), StartTS: l.StartTS}
}

// Judge finds the outcome of transactions, and caches the verdicts.
type Judge struct {
	// toTS is T, the timestamp to return to.
	toTS     mvcc.TS
	evidence Evidence
	// verdicts caches the results of Verdict. The Judges of Decider.With share it.
	verdicts *verdictCache
	given    map[mvcc.TxnKey]Verdict // verdicts of a plan, which are final
	// late holds the transactions with a prewritten lock on these stores that cannot commit at ≤ T.
	// A commit_ts is ≥ every min_commit_ts and > every for_update_ts of its transaction. So this
	// lock decides the others even if the primary is on another store.
	late map[mvcc.TxnKey]lateReason
}

// NewJudge returns a Judge for a rewind to t.
func NewJudge(t mvcc.TS, ev Evidence) *Judge {
	return &Judge{toTS: t, evidence: ev,
		verdicts: &verdictCache{byTxn: make(map[mvcc.TxnKey]Verdict)},
		late:     make(map[mvcc.TxnKey]lateReason)}
}

// Note remembers the transaction of a lock that cannot commit at or before T.
func (j *Judge) Note(l LockAt) {
	if l.Lock.Pessimistic() {
		return
	}
	if why := whyTooLate(j.toTS, l.Lock); why.field != notLate {
		j.late[KeyOf(l.Lock)] = why
	}
}

// Late says why a transaction that was noted cannot commit at or before T; "" if it can.
func (j *Judge) Late(k mvcc.TxnKey) string { return j.late[k].String() }

// lateReason says why a lock cannot commit at or before T, in few bytes: many transactions may be
// remembered.
type lateReason struct {
	field lateField
	ts    mvcc.TS
}

// lateField names the timestamp of a lock that is after T.
type lateField uint8

const (
	notLate lateField = iota
	lateStart
	lateForUpdate
	lateMinCommit
)

func (l lateReason) String() string {
	switch l.field {
	case lateStart:
		return fmt.Sprintf("the transaction started at %s, after T", l.ts)
	case lateForUpdate:
		return fmt.Sprintf(
			"for_update_ts %s is after T, so it cannot have committed at or before T", l.ts)
	case lateMinCommit:
		return fmt.Sprintf(
			"min_commit_ts %s is after T, so it cannot have committed at or before T", l.ts)
	}
	return ""
}

// whyTooLate says why a lock cannot commit at ≤ t, if so.
func whyTooLate(t mvcc.TS, l mvcc.Lock) lateReason {
	switch {
	case l.StartTS > t:
		return lateReason{lateStart, l.StartTS}
	case l.ForUpdateTS > t:
		return lateReason{lateForUpdate, l.ForUpdateTS}
	case l.MinCommitTS > t:
		return lateReason{lateMinCommit, l.MinCommitTS}
	}
	return lateReason{}
}

// decide applies the three rules of Decider to d.Lock, and fills in the rest of d.
func (j *Judge) decide(d *LockDecision) error {
	l := d.Lock
	d.Act = Remove
	d.DefaultRow = l.NeedsDefault() && !d.Shared
	if why := whyTooLate(j.toTS, l); why.field != notLate {
		d.Reason = why.String()
		return j.spareOwnValue(d)
	}
	if l.Pessimistic() {
		d.Reason = "a pessimistic lock that was not prewritten holds no data"
		return nil
	}
	if d.Shared {
		d.Reason = "a shared lock holds no data"
		return nil
	}
	v, err := j.Verdict(KeyOf(l))
	if err != nil {
		return err
	}
	d.Reason = v.Reason
	switch {
	case v.Outcome == OutcomeUnknown:
		d.Act = Undecided
		d.DefaultRow = false
		return nil
	case v.Outcome == OutcomeCommitted && v.CommitTS <= j.toTS:
		d.Act, d.CommitTS = Commit, v.CommitTS
		d.DefaultRow = false
		return nil
	}
	return j.spareOwnValue(d)
}

// spareOwnValue keeps the default row of a removed lock if a version ≤ T at the same key has the
// same start_ts: the row is the value of that version. Only a damaged store has both, because TiKV
// removes the lock when it writes the version.
func (j *Judge) spareOwnValue(d *LockDecision) error {
	if !d.DefaultRow || d.Lock.StartTS >= j.toTS {
		return nil
	}
	commit, _, found, err := j.evidence.WriteByStart(d.UserKey, d.Lock.StartTS)
	if err != nil {
		return err
	}
	if found && commit <= j.toTS {
		d.DefaultRow = false
		d.Reason += fmt.Sprintf("; its value stays, it belongs to the version committed at %s",
			commit)
	}
	return nil
}

// localEvidence is the Evidence of a store that carries out a plan. The plan has the outcome of
// each transaction, so the store itself decides none.
type localEvidence struct{ Evidence }

func (localEvidence) Here([]byte) bool                  { return false }
func (localEvidence) CommitOf(mvcc.TS) (mvcc.TS, error) { return 0, nil }
