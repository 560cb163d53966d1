package txn

import (
	"fmt"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Judge finds the outcome of transactions, and caches the verdicts.
type Judge struct {
	// toTS is T, the timestamp to return to.
	toTS     mvcc.TS
	evidence Evidence
	// verdicts caches the results of Verdict. The Judges of Decider.With share it.
	verdicts *verdictCache
	given    map[mvcc.TxnKey]Status // verdicts of a plan, which are final
	// late holds the transactions with a prewritten lock on these stores that cannot commit at ≤ T.
	// A commit_ts is ≥ every min_commit_ts and > every for_update_ts of its transaction. So this
	// lock decides the others even if the primary is on another store.
	late map[mvcc.TxnKey]lateReason
}

// NewJudge returns a Judge for a rewind to t.
func NewJudge(t mvcc.TS, ev Evidence) *Judge {
	return &Judge{toTS: t, evidence: ev,
		verdicts: &verdictCache{byTxn: make(map[mvcc.TxnKey]Status)},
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
