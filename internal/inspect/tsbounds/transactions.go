package tsbounds

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file finds the transactions that are not finished on all keys. Locks and logged prewrites
// name the keys of a transaction. Each key is looked up on all stores, and the states of the keys
// give the state of the transaction. A torn transaction limits T to the time before its commit.

// TxnState is the state of a transaction that is not finished on all keys.
type TxnState string

// The states of a transaction, the worst first.
const (
	// TxnTorn: the transaction committed at one key, but another key that it had prewritten has
	// neither a record nor a lock.
	TxnTorn TxnState = "torn"
	// TxnUnknown: the evidence is on other stores.
	TxnUnknown TxnState = "unknown"
	// TxnIncomplete: some keys are locked, and other keys of the transaction have neither a record
	// nor a lock. Either it never committed, or those regions lack the end of their logs.
	TxnIncomplete TxnState = "incomplete"
	// TxnCommitted: the transaction committed, and some keys are still locked. Nothing is lost.
	TxnCommitted TxnState = "committed"
	// TxnPending: the transaction has neither committed nor rolled back.
	TxnPending TxnState = "pending"
	// TxnRolledBack: the transaction was rolled back, and some keys are still locked.
	TxnRolledBack TxnState = "rolled-back"
	// TxnPessimistic: the transaction has only taken pessimistic locks, which hold no data.
	TxnPessimistic TxnState = "pessimistic"
	// TxnBehind: the transaction is finished on the replicas that have applied most, or in their
	// unapplied log entries. Only replicas that are behind still have its locks.
	TxnBehind TxnState = "behind"
)

var txnStates = []TxnState{TxnTorn, TxnUnknown, TxnIncomplete, TxnCommitted, TxnPending,
	TxnRolledBack, TxnPessimistic, TxnBehind}

// TxnStates lists all states, the worst first.
func TxnStates() []TxnState { return slices.Clone(txnStates) }

// TxnLimit is one transaction that is not finished everywhere.
//
// Invariant: CommitTS ≠ 0 ⇔ State is TxnTorn, TxnCommitted, or TxnBehind of a committed one.
type TxnLimit struct {
	Txn        mvcc.TxnKey `json:"transaction"`
	State      TxnState    `json:"state"`
	Reason     string      `json:"reason"`
	CommitTS   mvcc.TS     `json:"commit_ts,omitempty"`
	CommitTime string      `json:"commit_time,omitempty"`
	Async      bool        `json:"async_commit,omitempty"`
	Locks      int         `json:"locks"` // keys that it has locked
	// Keys are those that locks, logs or the primary's list name, in key order.
	Keys []TxnKeyAt `json:"keys"`
}

// Named counts the keys in a state.
func (t *TxnLimit) Named(s KeyState) int {
	n := 0
	for _, k := range t.Keys {
		if k.State == s {
			n++
		}
	}
	return n
}

// KeyState is the state of a transaction at one key.
type KeyState string

// The states of a key.
const (
	KeyCommitted    KeyState = "committed"
	KeyCommitWaits  KeyState = "committed-in-log" // in an entry that is not applied
	KeyRolledBack   KeyState = "rolled-back"
	KeyRollbackWait KeyState = "rolled-back-in-log"
	KeyLocked       KeyState = "locked"
	KeyLockWaits    KeyState = "locked-in-log"
	KeyPessimistic  KeyState = "pessimistic" // locked, not prewritten
	KeyMissing      KeyState = "missing"     // neither lock nor record
	KeyElsewhere    KeyState = "elsewhere"   // its region is not on these stores
)

// TxnKeyAt is the state of a transaction at one key. If several replicas hold the key, the one that
// has applied most counts. A commit on any replica counts, too.
type TxnKeyAt struct {
	Key      raftstate.Key `json:"key"` // raw user key
	RegionID uint64        `json:"region_id,omitempty"`
	State    KeyState      `json:"state"`
	CommitTS mvcc.TS       `json:"commit_ts,omitempty"`
	// Replicas are the states by store, when they are several.
	Replicas []ReplicaKey `json:"replicas,omitempty"`
}

// ReplicaKey is the state of a key on one store.
type ReplicaKey struct {
	StoreID uint64   `json:"store_id"`
	State   KeyState `json:"state"`
}

// limitsEvidence is the txn.Evidence of all stores together.
type limitsEvidence struct {
	stores []Store
	// logged are the locks in unapplied log entries, by store and user key.
	logged []map[string][]mvcc.Lock
	// commits maps start_ts to commit_ts. It has the commit records in unapplied entries, and those
	// in the data at keys that a raft log mentions.
	commits map[mvcc.TS]mvcc.TS
	// commitOf is Input.CommitOf, which searches the data of all stores; it may be nil.
	commitOf func(start mvcc.TS) (mvcc.TS, error)
}

func (e *limitsEvidence) CommitOf(start mvcc.TS) (mvcc.TS, error) {
	if commit := e.commits[start]; commit != 0 || e.commitOf == nil {
		return commit, nil
	}
	return e.commitOf(start)
}

// bestStore returns the store with the best replica of a key, by the entries that it has applied,
// and the id of its region; -1: no store holds the key.
func (e *limitsEvidence) bestStore(user []byte) (int, uint64) {
	var replicas []report.Rank
	var stores []int
	for i := range e.stores {
		if r, applied, ok := e.stores[i].View.Holder(user); ok {
			replicas = append(replicas, report.Rank{StoreID: e.stores[i].StoreID, Region: &r,
				Index: applied})
			stores = append(stores, i)
		}
	}
	if len(replicas) == 0 {
		return -1, 0
	}
	best := report.BestFirst(replicas)[0]
	return stores[best], replicas[best].Region.ID
}

func (e *limitsEvidence) Here(user []byte) bool {
	at, _ := e.bestStore(user)
	return at >= 0
}

func (e *limitsEvidence) WriteByStart(user []byte, start mvcc.TS) (mvcc.TS, mvcc.Write, bool,
	error) {
	for i := range e.stores {
		if _, _, ok := e.stores[i].View.Holder(user); !ok {
			continue // a record outside of the regions does not count
		}
		commit, w, found, err := e.stores[i].View.WriteByStart(user, start)
		if found || err != nil {
			return commit, w, found, err
		}
	}
	for i := range e.stores {
		if p, ok := e.stores[i].Pending[KeyStart{string(user), start}]; ok && p.CommitTS != 0 {
			return p.CommitTS, mvcc.Write{Type: p.Type, StartTS: start}, true, nil
		}
	}
	return 0, mvcc.Write{}, false, nil
}

func (e *limitsEvidence) RollbackAt(user []byte, start mvcc.TS) (bool, error) {
	for i := range e.stores {
		if _, _, ok := e.stores[i].View.Holder(user); !ok {
			continue
		}
		if rolled, err := e.stores[i].View.RollbackAt(user, start); rolled || err != nil {
			return rolled, err
		}
		if p, ok := e.stores[i].Pending[KeyStart{string(user), start}]; ok && p.CommitTS == 0 {
			return true, nil
		}
	}
	return false, nil
}

func (e *limitsEvidence) LockOf(user []byte) ([]mvcc.Lock, error) {
	at, _ := e.bestStore(user)
	if at < 0 {
		return nil, nil
	}
	locks, err := e.stores[at].View.LockOf(user)
	if err != nil {
		return nil, err
	}
	return append(slices.Clone(locks), e.logged[at][string(user)]...), nil
}

// stateOn is the state of a key on one store that holds it.
func (e *limitsEvidence) stateOn(i int, user []byte, start mvcc.TS) (KeyState, mvcc.TS, error) {
	v := e.stores[i].View
	if commit, _, found, err := v.WriteByStart(user, start); found || err != nil {
		return KeyCommitted, commit, err
	}
	if rolled, err := v.RollbackAt(user, start); rolled || err != nil {
		return KeyRolledBack, 0, err
	}
	// The data have no outcome. Pending has the commits and rollbacks in unapplied entries.
	if p, ok := e.stores[i].Pending[KeyStart{string(user), start}]; ok {
		if p.CommitTS == 0 {
			return KeyRollbackWait, 0, nil
		}
		return KeyCommitWaits, p.CommitTS, nil
	}
	// Without an outcome, look for a lock. A prewrite in the log replaces a pessimistic lock.
	locks, err := v.LockOf(user)
	if err != nil && !errors.Is(err, txn.ErrHidden) {
		return "", 0, err
	}
	ours := func(l mvcc.Lock) bool { return l.StartTS == start }
	inData, inLog := slices.IndexFunc(locks, ours),
		slices.IndexFunc(e.logged[i][string(user)], ours)
	switch {
	case inData >= 0 && !locks[inData].Pessimistic():
		return KeyLocked, 0, nil
	case inLog >= 0:
		return KeyLockWaits, 0, nil
	case inData >= 0:
		return KeyPessimistic, 0, nil
	}
	return KeyMissing, 0, nil
}

// lookUpKey returns the state of a transaction at one key, from all stores.
func (e *limitsEvidence) lookUpKey(user []byte, start mvcc.TS) (TxnKeyAt, error) {
	k := TxnKeyAt{Key: user, State: KeyElsewhere}
	best, region := e.bestStore(user)
	if best < 0 {
		return k, nil
	}
	k.RegionID = region
	for i := range e.stores {
		if _, _, ok := e.stores[i].View.Holder(user); !ok {
			continue
		}
		state, commit, err := e.stateOn(i, user, start)
		if err != nil {
			return k, err
		}
		k.Replicas = append(k.Replicas, ReplicaKey{e.stores[i].StoreID, state})
		// A commit counts on any store, and an applied one wins. Without one, the best store
		// decides.
		switch {
		case state == KeyCommitted, state == KeyCommitWaits && k.State != KeyCommitted:
			k.State, k.CommitTS = state, commit
		case i == best && k.CommitTS == 0:
			k.State = state
		}
	}
	if len(k.Replicas) == 1 {
		k.Replicas = nil
	}
	return k, nil
}

// txnSeen collects the facts about one transaction from its locks, in the data and in the raft
// logs. examineTxn then looks up its keys.
type txnSeen struct {
	// keys has the raw user keys that the locks name. The value is true if a commit needs a
	// prewrite of the key, and false if the key only had a pessimistic lock.
	keys map[string]bool
	// async is true if some lock is one of an async commit.
	async bool
	// held is true if some store has a lock in its data, or in an unapplied log entry.
	held bool
	// prewritten is true if some lock is not pessimistic.
	prewritten bool
}

// findUnfinishedTxns groups the locks in the data and the logs of all stores by transaction, and
// examines each transaction. It sets Txns, ByState, TornAt and OldestLock.
func (l *Limits) findUnfinishedTxns(in Input) error {
	e := &limitsEvidence{stores: in.Stores, commitOf: in.CommitOf, commits: map[mvcc.TS]mvcc.TS{}}
	seen := map[mvcc.TxnKey]*txnSeen{}
	// note adds the keys that a lock names. held is false if only an applied log entry shows the
	// lock.
	note := func(user []byte, lock mvcc.Lock, held bool) {
		k := txn.KeyOf(lock)
		t := seen[k]
		if t == nil {
			t = &txnSeen{keys: map[string]bool{}}
			seen[k] = t
		}
		t.held = t.held || held
		t.keys[string(user)] = t.keys[string(user)] || !lock.Pessimistic()
		if lock.Pessimistic() {
			// A pessimistic lock does not show that the primary was prewritten.
			return
		}
		t.keys[k.Primary] = true
		t.prewritten, t.async = true, t.async || lock.AsyncCommit
		for _, s := range lock.Secondaries {
			t.keys[string(s)] = true
		}
	}
	for i := range in.Stores {
		e.logged = append(e.logged, map[string][]mvcc.Lock{})
		for k, w := range in.Stores[i].Pending {
			e.commits[k.Start] = max(e.commits[k.Start], w.CommitTS)
		}
		for _, a := range in.Stores[i].Locks {
			if !a.Shared {
				const held = true
				note(a.UserKey, a.Lock, held)
			}
		}
		for _, a := range in.Stores[i].Logged {
			if a.Lock.Pessimistic() {
				continue // a statement that was rolled back leaves the key without a trace
			}
			note(a.UserKey, a.Lock, !a.Applied)
			if !a.Applied {
				e.logged[i][string(a.UserKey)] = append(e.logged[i][string(a.UserKey)], a.Lock)
			}
		}
	}
	// The Judge finds whether a transaction has committed. With MaxTS, no commit is too late.
	j := txn.NewJudge(mvcc.MaxTS, e)
	// Sorted by key, because neighbouring keys are in the same blocks.
	for _, k := range slices.SortedFunc(maps.Keys(seen), func(a, b mvcc.TxnKey) int {
		return cmp.Or(cmp.Compare(a.Primary, b.Primary), a.Compare(b))
	}) {
		t, err := examineTxn(in, e, j, k, seen[k])
		if err != nil {
			return err
		}
		if t == nil {
			continue
		}
		l.Txns = append(l.Txns, *t)
		l.ByState[t.State]++
		if t.State == TxnTorn && (l.TornAt == 0 || t.CommitTS < l.TornAt) {
			l.TornAt, l.TornTime = t.CommitTS, t.CommitTime
		}
	}
	slices.SortFunc(l.Txns, func(a, b TxnLimit) int {
		return cmp.Or(cmp.Compare(slices.Index(txnStates, a.State),
			slices.Index(txnStates, b.State)), a.Txn.Compare(b.Txn))
	})
	// TxnBehind does not count: only replicas that lag have its locks.
	for i := range l.Txns {
		if t := &l.Txns[i]; t.Locks > 0 && t.State != TxnBehind &&
			(l.OldestLock == nil || t.Txn.StartTS < l.OldestLock.Txn.StartTS) {
			l.OldestLock = t
		}
	}
	return nil
}

// examineTxn looks up the keys of one transaction, and returns its state. The result is nil if the
// transaction is finished: it is not torn, and no store has one of its locks any more.
//
// For example, an applied log entry shows a prewrite of key A with the primary key B. A has a
// commit record. If B has one, too, the transaction is finished. If B has neither a commit record
// nor a lock, the transaction is torn.
func examineTxn(in Input, e *limitsEvidence, j *txn.Judge, k mvcc.TxnKey,
	seen *txnSeen) (*TxnLimit, error) {
	t := &TxnLimit{Txn: k, Async: seen.async}
	// lost counts the keys that a commit needs, and that have neither a commit nor a lock.
	lost := 0
	for _, key := range slices.Sorted(maps.Keys(seen.keys)) {
		at, err := e.lookUpKey([]byte(key), k.StartTS)
		if err != nil {
			return nil, err
		}
		t.Keys = append(t.Keys, at)
		switch at.State {
		case KeyCommitted, KeyCommitWaits:
			t.CommitTS = max(t.CommitTS, at.CommitTS)
		case KeyLocked, KeyLockWaits, KeyPessimistic:
			t.Locks++
		case KeyMissing, KeyRolledBack, KeyRollbackWait:
			if seen.keys[key] {
				lost++
			}
		}
	}
	// If prewritten locks remain, ask the Judge. An async commit has committed once all its keys
	// are locked, although no record shows that. The Judge learns of a commit that was found above
	// through e.commits.
	var v txn.Status
	if seen.held && seen.prewritten {
		e.commits[k.StartTS] = max(e.commits[k.StartTS], t.CommitTS)
		var err error
		if v, err = j.Verdict(k); err != nil {
			return nil, err
		}
		t.CommitTS = cmp.Or(t.CommitTS, v.CommitTS)
	}
	// A commit with lost keys is torn, unless GC may have deleted their records, or a running store
	// may have been read before it got them.
	isSettled := in.Settled == 0 || t.CommitTS <= in.Settled
	if t.CommitTS != 0 && lost > 0 && isSettled && !mayBeCollected(in.PD, t.CommitTS) {
		t.State, t.CommitTime = TxnTorn, t.CommitTS.RFC3339()
		t.Reason = "committed, and " + humanize.Plural(lost, "key", "keys") +
			" that it had prewritten have neither a record nor a lock"
		return t, nil
	}
	if !seen.held {
		return nil, nil
	}
	if !seen.prewritten {
		t.State, t.Reason = TxnPessimistic,
			"it has only taken pessimistic locks, which hold no data"
		if t.Locks == 0 {
			t.State, t.Reason = TxnBehind, behindReason
		}
		return t, nil
	}
	t.Reason = v.Reason
	switch {
	case v.Outcome == txn.OutcomeCommitted:
		t.State, t.CommitTS = TxnCommitted, v.CommitTS
	case v.Outcome == txn.OutcomeRolledBack:
		// The Judge also says "rolled back" if a key has neither a lock nor a record. But the
		// replica of that key may only lag. So only a rollback record gives TxnRolledBack.
		t.State, t.CommitTS = TxnIncomplete, 0
		if t.Named(KeyRolledBack)+t.Named(KeyRollbackWait) > 0 {
			t.State = TxnRolledBack
		}
	case v.Outcome == txn.OutcomePending:
		t.State = TxnPending
	default:
		t.State = TxnUnknown
	}
	t.CommitTime = t.CommitTS.RFC3339()
	// No best replica has a lock any more, so only replicas that lag have one.
	if t.Locks == 0 && t.State != TxnUnknown {
		t.State, t.Reason = TxnBehind, behindReason
	}
	return t, nil
}

const behindReason = "finished on the replicas that have applied most, or in unapplied log " +
	"entries; only replicas that are behind have its locks"

// mayBeCollected tells whether garbage collection may have removed the records of a transaction
// that committed at commit. Without PD it returns false; Limits.Words then warn about it.
func mayBeCollected(pd *report.PDReport, commit mvcc.TS) bool {
	return pd != nil && commit <= pd.SafePoint
}
