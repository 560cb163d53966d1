package regionedit

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file finds the outcome of the transactions that have locked the given keys. It runs on the
// control host, because the primary key of a transaction can be on any store.

// outcomes has a verdict or a problem for each of these transactions.
type outcomes struct {
	Verdicts   []txn.TxnVerdict
	Unresolved []*problem.UnresolvedLocks
}

var askTakeOutcomes = rpc.New("mend/outcomes",
	func(e *Edits, _ context.Context, o outcomes) (rpc.Empty, error) {
		e.Verdicts = o.Verdicts
		for _, p := range o.Unresolved {
			p.Store = e.Store.Ident.StoreID
			e.Problems = append(e.Problems, p)
		}
		return rpc.Empty{}, nil
	})

// Consult implements Consulter.
//
// It reads the stores twice: as they are, and after their raft logs. A lock is resolved only if
// both agree. TiKV would apply an entry on top of the edit, or discard one that the edit relies on.
func (a KeyArgs) Consult(ctx context.Context, stores []rpc.Client) error {
	keys := a.namedKeys()
	if len(keys) == 0 {
		return nil
	}
	applied, err := readLocks(ctx, stores, keys, cluster.Options{Applied: true})
	if err != nil {
		return errs.IgnoreUnreadable(err) // without verdicts, Plan resolves no lock
	}
	logged, err := readLocks(ctx, stores, keys, cluster.Options{})
	if err != nil {
		return errs.IgnoreUnreadable(err)
	}
	var dirs []string
	for _, s := range stores {
		dirs = append(dirs, s.Dir())
	}
	return askTakeOutcomes.Do(ctx, stores[0], decideLocks(keys, dirs, applied, logged))
}

// keyLock is the lock of a key. The zero value is no lock.
type keyLock struct {
	txn mvcc.TxnKey
	// isAhead: the store to mend lacks the lock, and a replica with more log entries has it.
	isAhead bool
	// holdsData is false for a pessimistic and a shared lock, which need no verdict.
	holdsData bool
	verdict   txn.Status
	needed    []uint64 // see cluster.JudgeTxn
}

// readLocks returns the locks of stores[0] by their keys, which are in hex.
func readLocks(ctx context.Context, stores []rpc.Client, keys []string,
	o cluster.Options) (_ map[string]keyLock, err error) {
	defer func() {
		// The caller ignores damage, but must not go on with entries that are applied in memory.
		if resetErr := cluster.Reset(ctx, stores); resetErr != nil {
			err = fmt.Errorf("revert the replayed log entries: %v", resetErr)
		}
	}()
	c, err := cluster.Open(ctx, stores, o)
	if err != nil {
		return nil, err
	}
	locks := map[string]keyLock{}
	for _, key := range keys {
		user, err := hex.DecodeString(key)
		if err != nil {
			return nil, err
		}
		if locks[key], err = readLock(ctx, c, stores[0].Dir(), user); err != nil {
			return nil, err
		}
	}
	return locks, nil
}

func readLock(ctx context.Context, c *cluster.Cluster, dir string, user []byte) (keyLock, error) {
	const versions = 1 // only the locks matter
	replicas, err := c.ReadReplicas(ctx, describe.KeyQuery{User: user, Limit: versions})
	own := slices.IndexFunc(replicas, func(r cluster.KeyReplica) bool { return r.On.Dir() == dir })
	if err != nil || own < 0 {
		return keyLock{}, err
	}
	locks, isAhead := replicas[own].Locks, false
	if best := replicas[0]; len(locks) == 0 && best.Index > replicas[own].Index {
		locks, isAhead = best.Locks, true
	}
	if len(locks) == 0 {
		return keyLock{}, nil
	}
	k, decodes := locks[0].Txn()
	l := keyLock{txn: k, isAhead: isAhead,
		holdsData: decodes && !locks[0].Shared && locks[0].Type !=
			mvcc.TypeName(mvcc.LockPessimistic)}
	if !l.holdsData {
		return l, nil
	}
	l.verdict, l.needed, err = c.JudgeTxn(ctx, k)
	return l, err
}

func decideLocks(keys, dirs []string, applied, logged map[string]keyLock) (o outcomes) {
	for _, key := range keys {
		now, later := applied[key], logged[key]
		k := cmp.Or(now.txn, later.txn)
		named := &problem.NamedLock{Key: key, Primary: humanize.Hex(k.Primary), Dir: dirs[0],
			Others: dirs[1:]}
		switch {
		case now.txn != later.txn || now.holdsData != later.holdsData || now.isAhead:
			named.Cause = problem.LockInRaftLog
		case !now.holdsData:
			continue
		case now.verdict.CommitTS != later.verdict.CommitTS:
			named.Cause = problem.LockInRaftLog
		case now.verdict.Outcome == txn.OutcomeUnknown ||
			later.verdict.Outcome == txn.OutcomeUnknown:
			named.Cause, named.Stores = problem.LockOutcomeElsewhere, later.needed
		case later.verdict.Outcome == txn.OutcomePending && applied[named.Primary].txn != k:
			named.Cause = problem.LockPrimaryOpen
		default:
			o.Verdicts = append(o.Verdicts, txn.TxnVerdict{Txn: k, Status: now.verdict})
			continue
		}
		o.Unresolved = append(o.Unresolved,
			&problem.UnresolvedLocks{Keys: 1, Txns: []mvcc.TxnKey{k}, Named: named})
	}
	return o
}
