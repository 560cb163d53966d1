package guard

import (
	"bytes"
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// A repair is about to delete a replica, and the replicas that serve its keys afterwards (the
// keepers) lack some of its rows. This file decides which of these missing rows are a loss.
//
// For example, the deleted replica has stopped at index 90 with an old row, and a keeper at index
// 100 has no version of that row. That need not be a loss: entry 95 may have deleted the row, and
// GC then all its versions. A keeper at index 90 has no such excuse.
//
// addRow counts each missing row under one of four fates, and findLosses applies the excuses:
//   - maybeCollected: all its versions are missing, and are old enough for GC.
//   - partlyLost: only a lock, or a version that is no longer the newest, is missing.
//   - disputed: a keeper has another record at the same timestamp. This has no excuse.
//   - lost: any other missing row. This has no excuse either.

// comparison compares the rows that one store loses in a span with those of the keepers: the
// replicas that serve the span after the repair. guard.comparisons sets the first group of fields.
// The second group is set only if the store has rows in the span.
type comparison struct {
	span plan.Span
	// from is the store that loses the rows. old is "the deleted replica": the replica of that
	// store before the repair. old is nil if the rows belong to no replica.
	from    *member
	deleted *replica
	// replicas are all replicas of the span, before and after the repair. serving are those that
	// serve it afterwards.
	replicas []*replica
	serving  []*replica
	// erased: the store keeps a replica of the span, but the repair has already taken the rows out
	// of its data.
	erased bool

	// keepers are the serving replicas that the guard can read. beginComparison sets them.
	keepers []*keeper
	// bystanders are the readable replicas on other stores that do not serve the span afterwards,
	// or that lag. Their rows are only evidence. beginComparison sets them.
	bystanders []*replica
	// spaces counts the missing rows by space: one table, one index, or all RawKV pairs.
	spaces map[space]*tally
	// hasCommonVersion is set as soon as a keeper is found to have one of the store's versions.
	hasCommonVersion bool
}

// keeper is a replica that serves a span after the repair. Its rows are its data, and the unapplied
// entries that it keeps.
type keeper struct {
	*replica
	// beforeRepair is the replica that the keeper's store has in the span before the repair; nil:
	// none.
	beforeRepair *replica
	afterRepair  Replica // after the repair
	// waits: TiKV has yet to apply a snapshot or an ingest, which may bring any row.
	waits bool
	// deletionsKnown means that the keeper's log still has all entries of comparison.entriesAhead,
	// so that every row which they delete is known. compareDigests sets it.
	deletionsKnown bool
}

// newKeeper returns the keeper for r. here are all replicas of the span. r.action is the planned
// change of r. Without one, the replica stays as its store has described it in r.record.
func newKeeper(r *replica, here []*replica) *keeper {
	k := &keeper{replica: r, beforeRepair: replicaOn(here, r.store, beforeRepair)}
	if r.action != nil {
		k.afterRepair = replicaAfter(r.action)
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
	plan.RowCount
	keys  plan.Span // from the first row to the last one
	first []rowKey  // the lowest keys, in order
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
func (c *comparison) addRow(t *tally, row *plan.Row, others otherRows, rule rowRule, plain bool) {
	thisRow := func(newest mvcc.TS) missingRows {
		return missingRows{RowCount: plan.RowCount{Rows: 1, Newest: newest},
			keys:  plan.Span{Start: row.Key, End: append(slices.Clip(row.Key), 0)},
			first: []rowKey{{row.Key, plain}}}
	}
	rowFate, newest, shared := rule.judge(row, others)
	c.hasCommonVersion = c.hasCommonVersion || shared
	if rowFate != kept {
		t.rows[rowFate].add(thisRow(newest))
		return
	}
	// No version is missing. Note each lock, unless a keeper has it too, or has a later commit.
	for _, l := range row.Locks {
		hasLockOrLaterCommit := func(k *plan.Row) bool {
			laterCommit := len(k.Versions) > 0 && k.Versions[0].Commit > l.Start
			return laterCommit || hasLock(k, l.Start)
		}
		if slices.ContainsFunc(others.ofKeepers, hasLockOrLaterCommit) {
			continue
		}
		if t.locks == nil {
			t.locks = map[txn]missingRows{}
		}
		at := txn{string(mvcc.EncodeBytes(nil, l.Primary)), l.Start}
		rows := t.locks[at]
		const commitUnknown = 0 // decideLocks finds the timestamp
		rows.add(thisRow(commitUnknown))
		t.locks[at] = rows
	}
}

// follows tells whether the keeper k continues the history of the deleted replica. If so, k has had
// the same rows, and may have resolved their locks or collected their versions since.
//
// Within one region, the log of k must reach index(c.old). The caller passes the applied or the
// commit index of the deleted replica.
func (c *comparison) follows(k *keeper, index func(*replica) uint64) bool {
	switch {
	// There is no common history if the cluster has gone on without the store that loses the rows
	// (returned). Nor is there one if the keeper is new on its store, begins empty (DeleteData), or
	// takes over rows that belonged to no replica (Adopt).
	case c.from.returned, k.beforeRepair == nil, k.action != nil &&
		(k.action.DeleteData || k.action.Adopt):
		return false
	// The rows belong to no replica, so there is no index. A version in common is the evidence,
	// unless the store may have lost raft logs with entries that nobody else has.
	case c.deleted == nil:
		return c.hasCommonVersion && !c.from.ForgetsLogs
	// The indexes of two regions cannot be compared. The keeper must have got the keys by a later
	// split or merge. A version in common, or the tombstone of the merge, confirms that.
	case k.beforeRepair.ID != c.deleted.ID:
		return c.isOfLaterRegion(k) && (c.hasCommonVersion || c.deleted.merged)
	}
	return k.lastIndex() >= index(c.deleted)
}

// lastIndex returns the last log entry that a keeper has, or has had.
func (k *keeper) lastIndex() uint64 {
	return max(k.afterRepair.Last, k.afterRepair.Applied, k.beforeRepair.appliedIndex())
}

// hasSuccessor tells whether some keeper follows the deleted replica up to its commit index.
func (c *comparison) hasSuccessor() bool {
	return slices.ContainsFunc(c.keepers, func(k *keeper) bool {
		return c.follows(k, (*replica).commitIndex)
	})
}

// hasApplied tells whether k is a replica of the same region, and has applied at least as far as
// the deleted one. If k then lacks a row, no pending snapshot or ingest will bring it.
func (c *comparison) hasApplied(k *keeper) bool {
	return c.deleted != nil && k.beforeRepair != nil && k.beforeRepair.ID == c.deleted.ID &&
		!k.afterRepair.Applying &&
		c.follows(k, (*replica).appliedIndex) && k.afterRepair.Applied >= c.deleted.appliedIndex()
}

// demoteLaggingKeepers makes bystanders of the unchanged keepers that lag behind the deleted
// replica, if another keeper does not lag. The leader may replace their rows by a snapshot, so a
// row is not safe just because they have it.
func (c *comparison) demoteLaggingKeepers() {
	if !slices.ContainsFunc(c.keepers, c.hasApplied) {
		return
	}
	var current []*keeper
	for _, k := range c.keepers {
		if k.action == nil && !c.follows(k, (*replica).appliedIndex) && !c.isOfLaterRegion(k) {
			c.bystanders = append(c.bystanders, k.replica)
		} else {
			current = append(current, k)
		}
	}
	c.keepers = current
}

// isOfLaterRegion tells whether k has got the keys of the deleted replica by a split or a merge.
func (c *comparison) isOfLaterRegion(k *keeper) bool {
	return k.beforeRepair.Epoch.Version > c.deleted.Epoch.Version
}

// entriesAhead returns the log entries by which a keeper is ahead of the deleted replica. For
// example, the deleted replica has committed up to 90, and the keeper has applied up to 100. The
// result is then 91 to 100. It is empty if a split or a merge is between the two replicas.
func (c *comparison) entriesAhead(k *keeper) plan.Indexes {
	if !c.follows(k, (*replica).appliedIndex) || c.deleted == nil || c.deleted.described == nil {
		return plan.Indexes{}
	}
	sameRange := k.beforeRepair.ID == c.deleted.ID &&
		k.beforeRepair.Epoch.Version == c.deleted.Epoch.Version
	ahead := k.beforeRepair.appliedIndex() > c.deleted.commitIndex()
	if !sameRange || !ahead {
		return plan.Indexes{}
	}
	return plan.Indexes{First: c.deleted.commitIndex() + 1, Last: k.beforeRepair.appliedIndex()}
}

// lagExplainsMissing tells whether the lag of the deleted replica can explain rows that the keepers
// lack. A keeper that is ahead may have applied their deletion, and GC may have removed all traces
// of it. raw tells whether the rows are RawKV pairs.
func (c *comparison) lagExplainsMissing(raw bool) bool {
	return slices.ContainsFunc(c.keepers, func(k *keeper) bool {
		switch {
		case !c.follows(k, (*replica).appliedIndex):
			return false
		// There are no indexes to compare, so a keeper that follows counts as ahead.
		case c.deleted == nil || k.beforeRepair.ID != c.deleted.ID:
			return true
		// Any later entry can delete or replace a raw pair, and leave no trace.
		case raw:
			return k.lastIndex() > c.deleted.appliedIndex()
		}
		// If the keeper's log still has the entries by which it is ahead (traced), we know which
		// rows they delete. Its lead then excuses no other row.
		return k.beforeRepair.appliedIndex() > c.deleted.commitIndex() && !k.deletionsKnown
	})
}

// loss has the rows that a store loses in one space of a comparison. A space is the rows of one
// table, one index, or all RawKV pairs.
type loss struct {
	missingRows
	table    int64
	disputed bool
}

// findLosses returns the missing rows of a comparison that have no excuse.
//
// maybeCollected rows are excused if the deleted replica is behind. partlyLost rows are excused if
// a keeper continues that replica, or if unread is true: replicas that the guard cannot read may
// have them. Both kinds are also excused if their table or index is dropped.
func (g *guard) findLosses(ctx context.Context, c *comparison, unread bool) (out []loss,
	err error) {
	for at, t := range c.spaces {
		var lostUnlessDropped missingRows
		if !c.lagExplainsMissing(at.raw) {
			lostUnlessDropped.add(t.rows[maybeCollected])
		}
		if !c.hasSuccessor() && !unread {
			lostUnlessDropped.add(t.rows[partlyLost])
		}
		unexcused := t.rows[lost]
		if lostUnlessDropped.Rows > 0 {
			dropped, err := g.isDropped(ctx, c.from, at, lostUnlessDropped.Newest)
			if err != nil {
				return nil, err
			}
			if !dropped {
				unexcused.add(lostUnlessDropped)
			}
		}
		if unexcused.Rows > 0 {
			out = append(out, loss{missingRows: unexcused, table: at.table})
		}
		if t.rows[disputed].Rows > 0 {
			out = append(out, loss{missingRows: t.rows[disputed], table: at.table, disputed: true})
		}
	}
	return out, nil
}
