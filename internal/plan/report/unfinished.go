package report

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// UnfinishedQuery asks the planner for the transactions that are not finished on all keys.
type UnfinishedQuery struct {
	PD *PDReport // nil: not given
	// Prewrites are those of applied log entries. They name keys of transactions without locks.
	Prewrites []txn.LockAt
	// LocksBelow leaves out the locks of transactions that began then or later.
	LocksBelow mvcc.TS
	// Settled is for running stores, which are read at different moments: all of them have the
	// writes up to this time. It is 0 if all are stopped.
	Settled mvcc.TS
}

// TxnState is the state of a transaction that is not finished on all keys.
type TxnState string

// The states of a transaction, the worst first.
const (
	// TxnPartial: the transaction committed at one key, but another key that it had prewritten has
	// neither a record nor a lock.
	TxnPartial TxnState = "torn"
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

var txnStates = []TxnState{TxnPartial, TxnUnknown, TxnIncomplete, TxnCommitted, TxnPending,
	TxnRolledBack, TxnPessimistic, TxnBehind}

// TxnStates lists all states, the worst first.
func TxnStates() []TxnState { return slices.Clone(txnStates) }

// UnfinishedTxn is one transaction that is not finished everywhere.
//
// Invariant: CommitTS ≠ 0 ⇔ State is TxnPartial, TxnCommitted, or TxnBehind of a committed one.
type UnfinishedTxn struct {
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
func (t *UnfinishedTxn) Named(s KeyState) int {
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
	KeyElsewhere    KeyState = "elsewhere"   // no store has its region, or damage hides the key
)

// TxnKeyAt is the state of a transaction at one key. The replica that a repair would keep
// decides, but a commit counts on any replica.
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

// IsLost tells whether the key has neither a commit record nor a lock.
func (s KeyState) IsLost() bool {
	return s == KeyMissing || s == KeyRolledBack || s == KeyRollbackWait
}

// IsPrewritten tells whether the key has a lock that is not pessimistic.
func (s KeyState) IsPrewritten() bool { return s == KeyLocked || s == KeyLockWaits }
