package decide

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// To decide whether a transaction has committed, the planner asks the stores for its records at
// single keys: commit records, rollback records and locks. This file reads the answers.
//
// A store answers from its data and from its unapplied entries, but the plan may drop such entries.
// For example, entry 12 has a commit record, and the log of the kept replica ends at 10. That
// record does not count. The "result" below is the cluster as the plan leaves it.

// keyQuestion asks stores for the records with one start_ts at a raw user key.
func keyQuestion(key raftstate.Key, start mvcc.TS, stores []uint64) *report.Request {
	return report.AskKey.Pose(keyQuestionID(key, start), stores,
		"whether the transaction with this start_ts committed: "+start.String(),
		report.KeyQuery{Key: key, StartTS: start})
}

func keyQuestionID(key raftstate.Key, start mvcc.TS) string {
	return fmt.Sprintf("key-%s-%s", key, start)
}

// txnEvidence implements txn.Evidence with the answers of the stores. A commit record or a rollback
// record counts on every store. A lock, or the absence of records, counts only on the store whose
// replica the region keeps.
type txnEvidence struct {
	*Input
	replicas *replicaSet
	keys     *keyMap
	notes    *Diagnostics

	// newTxnEvidence fills these. locks has the reported locks, sorted by key. commits has each
	// commit_ts that a store has found at any key, by its start_ts.
	locks   []*report.LockReport
	commits map[mvcc.TS]mvcc.TS
	// currentStartTS is the start_ts of the transaction that txn.Judge is deciding. Its caller sets
	// it.
	currentStartTS mvcc.TS
	// Unanswered is set as soon as a question about a transaction has no answer.
	Unanswered bool
}

func newTxnEvidence(replicas *replicaSet, keys *keyMap, n *Diagnostics) *txnEvidence {
	e := &txnEvidence{Input: replicas.Input, replicas: replicas, keys: keys, notes: n,
		locks: slices.Clone(replicas.Input.Reports.Locks), commits: map[mvcc.TS]mvcc.TS{}}
	slices.SortStableFunc(e.locks,
		func(a, b *report.LockReport) int { return bytes.Compare(a.Key, b.Key) })
	for _, t := range e.Reports.Logged {
		e.commits[t.StartTS] = t.CommitTS
	}
	for a, found := range report.AskCommits.Values(e.Reports.Answers) {
		for _, c := range found.Commits {
			if e.IsInResult(a.StoreID, c.RegionID, c.Index) {
				e.commits[c.StartTS] = c.CommitTS
			}
		}
	}
	return e
}

// locksAt returns the locks that the stores have reported at a raw user key.
func (e *txnEvidence) locksAt(user []byte) []*report.LockReport {
	from, _ := slices.BinarySearchFunc(e.locks, user,
		func(l *report.LockReport, user []byte) int { return bytes.Compare(l.Key, user) })
	to := from
	for to < len(e.locks) && bytes.Equal(e.locks[to].Key, user) {
		to++
	}
	return e.locks[from:to]
}

// ask is Input.Ask for a question about transactions.
func (e *txnEvidence) ask(q *report.Request, needed bool) bool {
	answered := e.Ask(e.notes, q, needed)
	e.Unanswered = e.Unanswered || !answered
	return answered
}

// replicaOf returns the kept replica of a raw user key: the one that serves the key after the
// repair. It returns nil if there is none.
func (e *txnEvidence) replicaOf(user []byte) *report.PeerReport {
	if x := e.keys.RangeAt(user); x.HasReplica() {
		return x.Replica
	}
	return nil
}

// IsKept tells whether a lock is on the replica that serves its key after the repair.
func (e *txnEvidence) IsKept(l *report.LockReport) bool {
	kept := e.replicaOf(l.Key)
	return kept != nil && kept.StoreID == l.StoreID
}

// IsInResult tells whether a record that a store has found still counts after the repair. index is
// the unapplied entry of the region that writes the record. With index 0, the record is in the
// data, and always counts. Otherwise the kept replica must have the same entry, and apply it.
func (e *txnEvidence) IsInResult(store, region, index uint64) bool {
	if index == 0 {
		return true
	}
	g := e.replicas.survivorsOf(region)
	p := g.PeerOn(store)
	// g.best is the kept replica. Its log agrees with that of p up to CommonEnd, and it applies
	// entries up to g.outcome.index.
	return p != nil && g.best != nil && index <= report.CommonEnd(g.best, p) &&
		index <= g.Outcome.Index
}

// eachFact calls f for each record of a transaction at a raw user key that is part of the result,
// until f returns true.
func (e *txnEvidence) eachFact(user []byte, start mvcc.TS,
	f func(a *report.Answer, k report.KeyFact) bool) {
	for _, a := range e.Answers(keyQuestionID(user, start)) {
		at := report.AskKey.Value(a)
		for _, k := range at.Facts {
			if e.IsInResult(a.StoreID, at.RegionID, k.Index) && f(a, k) {
				return
			}
		}
	}
}

// keyState is what the result of a plan has of one transaction at one key.
type keyState uint8

const (
	keyUnknown keyState = iota // not answered, or damage may hide it
	keyMissing                 // neither a commit record nor a prewritten lock
	keyLocked
	keyLockedAsync
	keyCommitted
)

// state returns what the kept replica has of a transaction at a key.
func (e *txnEvidence) state(user []byte, start mvcc.TS) keyState {
	x := e.keys.RangeAt(user)
	if !x.HasReplica() {
		return keyMissing // no replica has the key
	}
	answer := report.AskKey.Value(e.Answer(keyQuestionID(user, start), x.Replica.StoreID))
	if answer == nil || !answer.Here {
		return keyUnknown
	}
	// The answer may miss a record. After a merge, the log of another region has the later writes
	// to the key. Gaps, a snapshot and entries from other stores also hide records.
	isOwnLog, lastKept := answer.RegionID == x.Replica.RegionID, e.replicas.follow(x.Replica).Index
	found, fact := replayFacts(answer.Facts,
		func(index uint64) bool { return index <= lastKept || !isOwnLog })
	switch {
	case fact.Commit != nil:
		return keyCommitted
	case !isOwnLog || !e.replicas.isAsReported(x):
		return keyUnknown
	case !found.IsPrewritten():
		return keyMissing
	case fact.Lock.AsyncCommit:
		return keyLockedAsync
	}
	return keyLocked
}

// replayFacts returns the state in which the facts of one store leave a key. For a commit or a
// lock, it also returns that fact. counts selects the facts by their index, which is that of an
// unapplied entry, or 0 for a record in the data.
func replayFacts(facts []report.KeyFact, counts func(index uint64) bool) (report.KeyState,
	report.KeyFact) {
	var lock, rollback report.KeyFact
	for _, f := range facts {
		switch {
		case !counts(f.Index):
		case f.Commit != nil && f.Index == 0:
			return report.KeyCommitted, f
		case f.Commit != nil:
			return report.KeyCommitWaits, f
		case f.Lock != nil || f.Unlock:
			lock = f
		case f.Rollback && !rollback.Rollback:
			rollback = f
		}
	}
	isPrewritten := lock.Lock != nil && !lock.Lock.Lock().Pessimistic()
	switch {
	case isPrewritten && lock.Index == 0:
		return report.KeyLocked, lock
	case isPrewritten:
		return report.KeyLockWaits, lock
	case rollback.Rollback && rollback.Index == 0:
		return report.KeyRolledBack, rollback
	case rollback.Rollback:
		return report.KeyRollbackWait, rollback
	case lock.Lock != nil:
		return report.KeyPessimistic, lock
	}
	return report.KeyMissing, lock
}

// lookUpKey returns the state of a transaction at a key on each store that has answered, and on all
// of them together.
func (e *txnEvidence) lookUpKey(user []byte, start mvcc.TS) report.TxnKeyAt {
	k, kept := report.TxnKeyAt{Key: user, State: report.KeyElsewhere}, e.replicaOf(user)
	if kept == nil {
		return k
	}
	k.RegionID = kept.RegionID
	for _, a := range e.Answers(keyQuestionID(user, start)) {
		at := report.AskKey.Value(a)
		if !at.Here {
			continue
		}
		state, fact := replayFacts(at.Facts,
			func(index uint64) bool { return e.IsInResult(a.StoreID, at.RegionID, index) })
		k.Replicas = append(k.Replicas, report.ReplicaKey{StoreID: a.StoreID, State: state})
		if fact.Commit != nil && k.State != report.KeyCommitted { // an applied commit wins
			k.State, k.CommitTS = state, fact.Commit.CommitTS
		} else if a.StoreID == kept.StoreID && k.CommitTS == 0 {
			k.State = state
		}
	}
	if len(k.Replicas) == 1 {
		k.Replicas = nil
	}
	// If the answer of the kept replica may miss records, any reported lock can be one of them.
	isOwn := func(l *report.LockReport) bool { return l.StartTS == start }
	if k.State == report.KeyMissing && e.state(user, start) == keyUnknown &&
		slices.ContainsFunc(e.locksAt(user), isOwn) {
		k.State = report.KeyLockWaits
	}
	return k
}

// CommitOf returns the commit_ts of a transaction, if a store has found it at any key; otherwise 0.
// It and the following methods implement txn.Evidence.
func (e *txnEvidence) CommitOf(start mvcc.TS) (mvcc.TS, error) { return e.commits[start], nil }

// WriteByStart returns the commit record of a transaction at a key, from any store. Only the type
// and the start_ts of w are set.
func (e *txnEvidence) WriteByStart(user []byte, start mvcc.TS) (commit mvcc.TS, w mvcc.Write,
	found bool, err error) {
	e.eachFact(user, start, func(_ *report.Answer, k report.KeyFact) bool {
		if k.Commit != nil && len(k.Commit.Type) == 1 {
			commit, found = k.Commit.CommitTS, true
			w = mvcc.Write{Type: k.Commit.Type[0], StartTS: start}
		}
		return found
	})
	return commit, w, found, nil
}

func (e *txnEvidence) RollbackAt(user []byte, start mvcc.TS) (rolled bool, err error) {
	e.eachFact(user, start, func(_ *report.Answer, k report.KeyFact) bool {
		rolled = k.Rollback
		return rolled
	})
	return rolled, nil
}

// LockOf returns the locks that the kept replica has at a key after its unapplied entries.
func (e *txnEvidence) LockOf(user []byte) (out []mvcc.Lock, err error) {
	kept := e.replicaOf(user)
	if kept == nil {
		return nil, nil
	}
	for _, l := range e.locksAt(user) {
		if l.StoreID != kept.StoreID {
			continue
		}
		// A lock with an Index comes from an unapplied entry. Skip it if the plan drops that entry.
		g := e.replicas.survivorsOf(l.RegionID)
		entryKept := g != nil && g.best != nil && l.Index <= g.Outcome.Index
		if l.Index > 0 && !entryKept {
			continue
		}
		// A later entry may delete the lock.
		gone := false
		e.eachFact(user, l.StartTS, func(a *report.Answer, k report.KeyFact) bool {
			gone = k.Unlock && a.StoreID == kept.StoreID && k.Index > l.Index
			return gone
		})
		if !gone {
			out = append(out, l.Lock())
		}
	}
	return out, nil
}

// Here tells whether the kept replica can say for certain what the current transaction has at a
// key. It cannot if the key has no replica, if the store has not answered, or if damage may hide
// records.
func (e *txnEvidence) Here(user []byte) bool {
	kept := e.replicaOf(user)
	if kept == nil {
		return false
	}
	a := report.AskKey.Value(e.Answer(keyQuestionID(user, e.currentStartTS), kept.StoreID))
	return a != nil && a.Here
}
