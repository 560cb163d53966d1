// Package txn decides whether the transaction of a lock committed, and so what happens to the lock.
package txn

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// LockAt is one lock and where it is. An inner lock of a shared lock is one LockAt with Shared set.
type LockAt struct {
	UserKey []byte
	Lock    mvcc.Lock
	Shared  bool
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
	LacksKey   bool    // with Commit; see Status.LacksKey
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

// Decider decides what a rewind to T does with each lock of a set of stores. The decisions also
// serve a read at T that changes nothing. The first rule that fits decides:
//  1. The lock's start_ts, for_update_ts or min_commit_ts is after T, and so is any commit: Remove.
//  2. The lock is pessimistic or shared, and so holds no data: Remove.
//  3. The given stores cannot tell the outcome of the transaction (Judge.Verdict): Undecided.
//  4. The transaction has committed at or before T: Commit.
//  5. It has committed later, was rolled back, or is still open: Remove. That rolls an open
//     transaction back, which is consistent because all its locks are deleted, on all stores.
//
// The locks may not fit into memory, so the caller reads them twice. It gives every lock to Note,
// and then every lock to Decide.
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
	d := NewDecider(t, undecidingEvidence{local})
	d.judge.given = make(map[mvcc.TxnKey]Status, len(verdicts))
	for _, v := range verdicts {
		d.judge.given[v.Txn] = v.Status
	}
	return d
}

// With returns a Decider that knows the noted locks of d and uses other evidence about the same
// stores. So several goroutines can decide. Do not call d.Note afterwards.
func (d *Decider) With(ev Evidence) *Decider {
	if _, ok := d.judge.evidence.(undecidingEvidence); ok {
		ev = undecidingEvidence{ev}
	}
	j := NewJudge(d.judge.toTS, ev)
	j.late, j.given, j.verdicts = d.judge.late, d.judge.given, d.judge.verdicts
	return &Decider{judge: j, listed: map[mvcc.TxnKey]bool{}}
}

// Note is the first pass. It remembers only the transactions that have a lock with a timestamp
// after T. One such lock decides the other locks of its transaction, even without the primary key.
func (d *Decider) Note(l LockAt) {
	if l.Lock.StartTS <= d.judge.toTS { // a larger start_ts already decides each lock
		d.judge.Note(l)
	}
}

// Decide decides one lock. It fails only if a lookup in the Evidence fails.
func (d *Decider) Decide(l LockAt) (LockDecision, error) {
	decision, err := d.judge.decide(l)
	if err != nil {
		return decision, err
	}
	if decision.Act == Undecided {
		d.countUndecided(KeyOf(l.Lock))
	}
	return decision, nil
}

// decide applies the rules of Decider.
func (j *Judge) decide(l LockAt) (LockDecision, error) {
	if why := whyTooLate(j.toTS, l.Lock); why.field != notLate {
		return j.spareOwnValue(l.decision(Remove, why.String()))
	}
	if l.Lock.Pessimistic() {
		return l.decision(Remove, "a pessimistic lock that was not prewritten holds no data"), nil
	}
	if l.Shared {
		return l.decision(Remove, "a shared lock holds no data"), nil
	}
	v, err := j.Verdict(KeyOf(l.Lock))
	switch {
	case err != nil:
		return l.decision(Remove, ""), err
	case v.Outcome == OutcomeUnknown:
		return l.decision(Undecided, v.Reason), nil
	case v.Outcome == OutcomeCommitted && v.CommitTS <= j.toTS:
		commit := l.decision(Commit, v.Reason)
		commit.CommitTS, commit.LacksKey = v.CommitTS, v.LacksKey
		return commit, nil
	}
	return j.spareOwnValue(l.decision(Remove, v.Reason))
}

// decision returns a decision about the lock. Remove also deletes its value in the default CF.
func (l *LockAt) decision(act Act, reason string) LockDecision {
	return LockDecision{UserKey: l.UserKey, Lock: l.Lock, Shared: l.Shared, Act: act,
		Reason:     reason,
		DefaultRow: act == Remove && l.Lock.NeedsDefault() && !l.Shared}
}

// spareOwnValue keeps the default row of a removed lock if a version ≤ T at the same key has the
// same start_ts: the row is the value of that version. Only a damaged store has both, because TiKV
// removes the lock when it writes the version.
func (j *Judge) spareOwnValue(d LockDecision) (LockDecision, error) {
	if !d.DefaultRow || d.Lock.StartTS >= j.toTS {
		return d, nil
	}
	commit, _, found, err := j.evidence.WriteByStart(d.UserKey, d.Lock.StartTS)
	if err != nil {
		return d, err
	}
	if found && commit <= j.toTS {
		d.DefaultRow = false
		d.Reason += fmt.Sprintf("; its value stays, it belongs to the version committed at %s",
			commit)
	}
	return d, nil
}

// maxUndecided is how many undecided transactions a problem names.
const maxUndecided = 1 << 16

// countUndecided adds one lock of a transaction to the result of Problems.
func (d *Decider) countUndecided(k mvcc.TxnKey) {
	d.unresolved.Keys++
	if d.listed[k] {
		return
	}
	if len(d.listed) == limits.Of(maxUndecided) {
		d.unresolved.More = true
		return
	}
	d.listed[k] = true
	d.unresolved.Txns = append(d.unresolved.Txns, k)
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
