package losscheck

import (
	"bytes"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// A repair deletes a replica. The keepers, which serve its keys afterwards, should have its rows.
// This file counts the rows that they lack, by table and by fate. The fate says how much of a row
// is missing; see row.go. excuses.go then decides which of these rows are a loss.

// comparison compares the rows that one store loses in a span with those of the keepers: the
// replicas that serve the span after the repair. checker.comparisons sets the first group of
// fields. The second group is set only if the store has rows in the span.
type comparison struct {
	span keyrange.Span
	// from is the store that loses the rows.
	from *member
	// deleted is the replica that has these rows before the repair; nil if they belong to none.
	deleted *replica
	// replicas are those of the span on all stores, before and after the repair. serving are those
	// that serve it afterwards.
	replicas []*replica
	serving  []*replica
	// keepsReplica marks the case in which the store keeps its replica, and loses rows inside it:
	// the repair empties the replica, or joins it with others.
	keepsReplica bool

	// keepers are the serving replicas that the loss check can read. beginComparison sets them.
	keepers []*keeper
	// bystanders are the readable replicas on other stores that do not serve the span afterwards,
	// or that lag. Their rows are only evidence. beginComparison sets them.
	bystanders []*replica
	// spaces counts the missing rows by space: one table, one index, or all RawKV pairs.
	spaces map[space]*tally
	// hasCommonVersion is set once a keeper is found to have one of the store's versions. That is
	// evidence of a common history if log indexes cannot be compared.
	hasCommonVersion bool
}

// keeper is a replica that serves a span after the repair. Its rows are its data, and the unapplied
// entries that it keeps.
type keeper struct {
	*replica
	// beforeRepair is the replica that the keeper's store has in the span before the repair; nil:
	// none.
	beforeRepair *replica
	afterRepair  Replica
	// waits: TiKV has yet to apply a snapshot or an ingest, which may bring any row.
	waits bool
	// deletionsKnown means that the keeper is ahead of the deleted replica, and that its log shows
	// every row which was deleted in between. compareDigests sets it.
	deletionsKnown bool
}

// newKeeper returns the keeper for r, given all replicas of the span. If the repair has no action
// for r, the replica stays as its store has described it.
func newKeeper(r *replica, replicas []*replica) *keeper {
	k := &keeper{replica: r, beforeRepair: replicaOn(replicas, r.store, beforeRepair)}
	if r.action != nil {
		k.afterRepair = Replica{Applied: r.action.New.Applied, Last: r.action.New.Last,
			Applying: r.action.New.State == raftstate.Applying}
	} else {
		k.afterRepair = *r.described
	}
	k.waits = k.afterRepair.Applying
	return k
}

// tally counts the rows of one table or index that the keepers lack.
type tally struct {
	// rows has the missing rows by their fate.
	rows [fates]missingRows
	// locks are the prewrites that the keepers lack. decideLocks adds those of committed
	// transactions to rows.
	locks map[txn]missingRows
}

// missingRows sums up rows that the keepers lack.
type missingRows struct {
	report.RowCount
	keys  keyrange.Span // from the first row to the last one
	first []rowKey      // the lowest keys, in order
}

// rowKey is the key of a row, as in a region's range.
type rowKey struct {
	key raftstate.Key
	// plain: it is a raw key of API V1, which is not encoded.
	plain bool
}

// rowsNamed is how many rows a problem lists.
const rowsNamed = 3

func (m *missingRows) add(o missingRows) {
	if o.Rows == 0 {
		return
	}
	if m.Rows == 0 {
		m.keys = o.keys
	}
	m.Add(o.RowCount)
	m.keys = m.keys.Hull(o.keys)
	m.first = slices.Concat(m.first, o.first)
	slices.SortFunc(m.first, func(a, b rowKey) int { return bytes.Compare(a.key, b.key) })
	m.first = m.first[:min(len(m.first), rowsNamed)]
}

// txn is a transaction.
type txn struct {
	primary string // encoded
	start   mvcc.TS
}

func (c *comparison) tally(at space) *tally {
	if c.spaces[at] == nil {
		c.spaces[at] = &tally{}
	}
	return c.spaces[at]
}

// addRow compares a row of the deleted replica with the same row on the other stores, and counts it
// in t if a version is missing. Otherwise it notes the missing locks. These count later, if their
// transactions have committed. plain is true for a raw key of API V1.
func (c *comparison) addRow(t *tally, row *rowWalk, others otherRows, rule rowRule, plain bool) {
	j := rule.judge(row, others)
	c.hasCommonVersion = c.hasCommonVersion || j.shared
	key := rowKey{row.Key, plain}
	if j.worst != kept {
		t.rows[j.worst].add(oneRow(key, j.newest))
		return
	}
	for _, lock := range row.Locks {
		if !hasLockOrLaterCommit(others.ofKeepers, lock.Start) && !j.isCollected(lock) {
			t.addLock(key, lock)
		}
	}
}

func hasLockOrLaterCommit(rows []*rowWalk, start mvcc.TS) bool {
	return slices.ContainsFunc(rows, func(row *rowWalk) bool {
		return row.newest.Commit > start || row.hasLock(start)
	})
}

// addLock counts a lock that the keepers lack, under its transaction.
func (t *tally) addLock(key rowKey, lock report.RowLock) {
	if t.locks == nil {
		t.locks = map[txn]missingRows{}
	}
	owner := txn{string(mvcc.EncodeBytes(nil, lock.Primary)), lock.Start}
	rows := t.locks[owner]
	const commitUnknown = 0 // decideLocks finds the timestamp
	rows.add(oneRow(key, commitUnknown))
	t.locks[owner] = rows
}

func oneRow(k rowKey, newest mvcc.TS) missingRows {
	return missingRows{Rows: 1, Newest: newest,
		keys:  keyrange.Span{Start: k.key, End: append(slices.Clip(k.key), 0)},
		first: []rowKey{k}}
}
