package txn

import (
	"cmp"
	"errors"
	"fmt"
	"sync"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file finds out whether a transaction has committed, for a rewind to T. The Judge reads
// the records and locks of the given stores through j.evidence. j.evidence.Here tells whether these
// stores have the region of a key at all. If they do not, or if damage hides the key (ErrHidden), a
// missing record proves nothing.

// Outcome of a transaction.
type Outcome uint8

const (
	// OutcomeUnknown: the evidence is on a store that was not given.
	OutcomeUnknown Outcome = iota
	// OutcomeCommitted: at Verdict.CommitTS.
	OutcomeCommitted
	// OutcomeRolledBack: it can never commit.
	OutcomeRolledBack
	// OutcomePending: the primary key is still locked, so it is known not to have committed yet.
	// TiKV would commit it after T, or roll it back.
	OutcomePending
	// OutcomeLate: it may have committed, but only after T. For example, its primary key is on a
	// store that was not given, and one of its locks has a min_commit_ts after T.
	OutcomeLate
)

func (o Outcome) String() string {
	switch o {
	case OutcomeUnknown:
		return "unknown"
	case OutcomeCommitted:
		return "committed"
	case OutcomeRolledBack:
		return "rolled-back"
	case OutcomePending:
		return "pending"
	case OutcomeLate:
		return "late"
	}
	return fmt.Sprintf("outcome %d", uint8(o))
}

// MarshalText gives the name.
func (o Outcome) MarshalText() ([]byte, error) { return []byte(o.String()), nil }

// UnmarshalText reads the name.
func (o *Outcome) UnmarshalText(b []byte) error {
	for x := OutcomeUnknown; x <= OutcomeLate; x++ {
		if x.String() == string(b) {
			*o = x
			return nil
		}
	}
	return fmt.Errorf("unknown outcome %q", b)
}

// Status is what the evidence says about one transaction. Invariant: CommitTS ≠ 0 ⇔ Outcome =
// OutcomeCommitted.
type Status struct {
	Outcome  Outcome `json:"outcome"`
	CommitTS mvcc.TS `json:"commit_ts,omitempty"`
	Reason   string  `json:"reason"`
	// LacksKey: the transaction has committed, but a key that its locks name has neither a commit
	// record nor a prewritten lock. So it is partial, unless GC has deleted that record.
	LacksKey bool `json:"lacks_key,omitempty"`
}

// maxVerdicts bounds the memory of the cache, to some 4 MiB. The locks of a transaction are often
// neighbours, so few transactions are examined twice.
const maxVerdicts = 1 << 14

// verdictCache caches the last verdicts. Judges with the same evidence share it.
type verdictCache struct {
	mu sync.Mutex
	// byTxn has the cached verdicts. keep empties it when it is full.
	byTxn map[mvcc.TxnKey]Status
}

func (c *verdictCache) find(k mvcc.TxnKey) (Status, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	v, ok := c.byTxn[k]
	return v, ok
}

func (c *verdictCache) keep(k mvcc.TxnKey, v Status) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.byTxn) >= limits.Of(maxVerdicts) {
		clear(c.byTxn)
	}
	c.byTxn[k] = v
}

// Verdict returns the outcome of one transaction. examine has the rules.
func (j *Judge) Verdict(k mvcc.TxnKey) (Status, error) {
	// A store that carries out a plan gets the verdicts from that plan. They are final.
	if v, ok := j.given[k]; ok {
		return v, nil
	}
	if v, ok := j.verdicts.find(k); ok {
		return v, nil
	}
	v, err := j.examine(k)
	if err != nil {
		return Status{}, fmt.Errorf("%s: %w", k, err)
	}
	j.verdicts.keep(k, v)
	return v, nil
}

// examine looks for the outcome in three places, in this order:
//  1. A write record of the primary key is final: committed, or rolled back.
//  2. Without such a record, the locks give a provisional verdict.
//  3. A commit record at any other key overrides that verdict: committed. The region of the primary
//     key lags then. Clients ask only the primary key, and would leave the transaction partial.
func (j *Judge) examine(k mvcc.TxnKey) (Status, error) {
	v, decided, err := j.judgeByPrimaryRecord(k)
	if err != nil {
		return Status{}, err
	}
	if decided {
		return v, nil
	}
	v, err = j.judgeByLocks(k)
	if err != nil {
		return Status{}, err
	}
	if v.Outcome == OutcomeCommitted || v.Outcome == OutcomeLate {
		return v, nil // the search of step 3 is expensive, and would change nothing
	}
	commit, err := j.evidence.CommitOf(k.StartTS)
	if err != nil {
		return Status{}, err
	}
	if commit != 0 {
		lacksKey := v.Outcome == OutcomeRolledBack // only a missing lock gives that in step 2
		v = j.committedVerdict(commit, fmt.Sprintf("another key committed at %s", commit))
		v.LacksKey = lacksKey
	}
	return v, nil
}

// judgeByPrimaryRecord looks for the transaction's write record at its primary key. A Put, Delete
// or Lock means committed. A Rollback, also an overlapped one, means rolled back. It returns false
// if it finds neither.
func (j *Judge) judgeByPrimaryRecord(k mvcc.TxnKey) (Status, bool, error) {
	p := []byte(k.Primary)
	if !j.evidence.Here(p) {
		return Status{}, false, nil
	}
	commit, w, found, err := j.evidence.WriteByStart(p, k.StartTS)
	if err != nil {
		return Status{}, false, err
	}
	if found {
		why := fmt.Sprintf("the primary committed at %s (record %c)", commit, w.Type)
		return j.committedVerdict(commit, why), true, nil
	}
	rolled, err := j.evidence.RollbackAt(p, k.StartTS)
	if err != nil {
		return Status{}, false, err
	}
	if rolled {
		return Status{Outcome: OutcomeRolledBack, Reason: "the primary was rolled back"}, true, nil
	}
	return Status{}, false, nil
}

// judgeByLocks decides a transaction by the lock of its primary key:
//
//	the key cannot be read  OutcomeUnknown or OutcomeLate, see unknownVerdict
//	no lock                 OutcomeRolledBack: the primary is prewritten first, and removed last
//	an async-commit lock    see judgeAsync
//	any other lock          OutcomePending
func (j *Judge) judgeByLocks(k mvcc.TxnKey) (Status, error) {
	p := []byte(k.Primary)
	if !j.evidence.Here(p) {
		return j.unknownVerdict(k, "the primary key is on a store that was not specified"), nil
	}
	l, ok, err := j.lockOf(p, k.StartTS)
	switch {
	case errors.Is(err, ErrHidden):
		return j.unknownVerdict(k, "the records of the primary key are damaged"), nil
	case err != nil:
		return Status{}, err
	case !ok:
		return Status{Outcome: OutcomeRolledBack, Reason: "the primary has neither a lock nor a " +
			"record of this transaction: it was rolled back"}, nil
	case l.Pessimistic():
		return Status{Outcome: OutcomePending,
				Reason: "the primary is only locked pessimistically: the transaction did not commit"},
			nil
	case l.AsyncCommit:
		return j.judgeAsync(k, l)
	}
	return Status{Outcome: OutcomePending, Reason: "the primary is still locked: the " +
		"transaction did not commit"}, nil
}

func (j *Judge) lockOf(user []byte, start mvcc.TS) (mvcc.Lock, bool, error) {
	ls, err := j.evidence.LockOf(user)
	if err != nil {
		return mvcc.Lock{}, false, err
	}
	for _, l := range ls {
		if l.StartTS == start {
			return l, true, nil
		}
	}
	return mvcc.Lock{}, false, nil
}

// committedVerdict returns the verdict of a commit, and notes in the reason if it is after T.
func (j *Judge) committedVerdict(commit mvcc.TS, why string) Status {
	if commit > j.toTS {
		why += ", after T"
	}
	return Status{Outcome: OutcomeCommitted, CommitTS: commit, Reason: why}
}

// unknownVerdict returns the verdict if a deciding key is damaged, or on no given store. That is
// OutcomeUnknown, with one exception. j.late has the transactions with a lock whose timestamps are
// after T. Such a transaction cannot have committed by T, so it gets OutcomeLate.
func (j *Judge) unknownVerdict(k mvcc.TxnKey, why string) Status {
	if late, ok := j.late[k]; ok {
		return Status{Outcome: OutcomeLate, Reason: "another lock of the transaction decides: " +
			late.String()}
	}
	return Status{Outcome: OutcomeUnknown, Reason: why}
}

// judgeAsync decides a transaction whose primary key has an async-commit lock and no record. It is
// committed as soon as every key is prewritten, at the largest min_commit_ts, although no record
// says so.
func (j *Judge) judgeAsync(k mvcc.TxnKey, primary mvcc.Lock) (Status, error) {
	s, err := j.readSecondaries(k, primary)
	if s.committed.Outcome == OutcomeCommitted { // at one key, even if a later one cannot be read
		s.committed.LacksKey = s.missing.found
		return s.committed, nil
	}
	if err != nil {
		return Status{}, err
	}
	maxCommit := max(primary.MinCommitTS, s.maxMinCommit)
	switch {
	case s.twoPhase.found: // a two-phase commit writes the record of the primary key first
		return Status{Outcome: OutcomePending, Reason: fmt.Sprintf(
			"async commit fell back to two phases at key %s and the primary has no record: the "+
				"transaction did not commit", humanize.Hex(s.twoPhase.key))}, nil
	case maxCommit > j.toTS && (s.unreadable.found || s.missing.found):
		return Status{Outcome: OutcomeLate, Reason: fmt.Sprintf(
			"async commit: a min_commit_ts of %s is after T, so it cannot have committed at or before T", maxCommit)}, nil
	case s.unreadable.found:
		return j.unknownVerdict(k, fmt.Sprintf(
			"async commit: key %s cannot be read in the specified stores",
			humanize.Hex(s.unreadable.key))), nil
	case s.missing.found:
		return Status{Outcome: OutcomeRolledBack, Reason: fmt.Sprintf(
			"async commit: key %s was never prewritten, so the transaction did not commit",
			humanize.Hex(s.missing.key))}, nil
	case maxCommit <= k.StartTS: // no valid commit_ts
		return Status{Outcome: OutcomeUnknown, Reason: fmt.Sprintf(
			"async commit: no key is missing but the largest min_commit_ts %s is not above start_ts", maxCommit)}, nil
	}
	return j.committedVerdict(maxCommit,
		fmt.Sprintf("async commit: %s prewritten, none missing, so it "+
			"committed at %s",
			humanize.Plural(1+len(primary.Secondaries), "key", "keys"), maxCommit)), nil
}

// secondaries is the state of the other keys of an async commit.
type secondaries struct {
	// committed is the verdict of the first key with a commit record, if there is one.
	committed Status
	// maxMinCommit is the largest min_commit_ts of their async-commit locks.
	maxMinCommit mvcc.TS

	unreadable exampleKey // damaged, or on a store that was not given
	missing    exampleKey // has no prewritten lock
	twoPhase   exampleKey // has a lock of a two-phase commit
}

// exampleKey is one of the keys in a certain state, if there are any.
type exampleKey struct {
	key   []byte
	found bool
}

// readSecondaries reads the keys that the primary lock of an async commit lists. With an error, it
// returns the state of the keys so far.
func (j *Judge) readSecondaries(k mvcc.TxnKey, primary mvcc.Lock) (secondaries, error) {
	var s secondaries
	for _, key := range primary.Secondaries {
		example := exampleKey{key: key, found: true}
		if !j.evidence.Here(key) {
			s.unreadable = example
			continue
		}
		commit, w, found, err := j.evidence.WriteByStart(key, k.StartTS)
		if err != nil {
			return s, err
		}
		if found {
			s.committed = cmp.Or(s.committed, j.committedVerdict(commit, fmt.Sprintf(
				"async commit: key %s committed at %s (record %c)", humanize.Hex(key), commit,
				w.Type)))
			continue
		}
		l, ok, err := j.lockOf(key, k.StartTS)
		switch {
		case errors.Is(err, ErrHidden):
			s.unreadable = example
		case err != nil:
			return s, err
		case !ok || l.Pessimistic():
			s.missing = example
		case !l.AsyncCommit:
			s.twoPhase = example
		default:
			s.maxMinCommit = max(s.maxMinCommit, l.MinCommitTS)
		}
	}
	return s, nil
}

// TxnVerdict is the verdict on one transaction, as a plan carries it to all stores. A Decider does
// not consult it for locks that are pessimistic or shared, or have a timestamp after T. It always
// removes those.
type TxnVerdict struct {
	Txn mvcc.TxnKey `json:"transaction"`
	Status
	// Locks is how many locks of it were reported.
	Locks int `json:"locks"`
}
