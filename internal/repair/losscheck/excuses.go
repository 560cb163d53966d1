package losscheck

import (
	"cmp"
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// A repair deletes a replica (c.deleted), and the replicas that serve its keys afterwards (the
// keepers) lack some of its rows. This file decides which of these missing rows are a loss.
//
// For example, the deleted replica has stopped at index 90 with an old row, and a keeper at index
// 100 has no version of that row. That need not be a loss: entry 95 may have deleted the row, and
// GC then all its versions. A keeper at index 90 has no such excuse.
//
// c.from is the store that loses the rows. If they lie outside of its replicas, c.deleted is nil,
// and there are no log indexes to compare.

// loss has the rows that a store loses in one space of a comparison. A space is the rows of one
// table, one index, or all RawKV pairs.
type loss struct {
	missingRows
	table int64
	doubt doubt
}

// doubt says why the keepers may be right to lack some rows.
type doubt int

const (
	noDoubt doubt = iota
	// otherRecord: a keeper has another record at the same timestamp, and no majority decides.
	otherRecord
	// mayBeDeleted: the rows are old enough for GC, and their table seems dropped, or their store
	// may have lost their deletion, or may have missed it in a later region.
	mayBeDeleted
)

// findLosses returns the missing rows of a comparison that have no excuse.
//
// The excuses depend on the fate of a row:
//   - maybeCollected (all versions are missing, and old enough for GC): the deleted replica lags,
//     or the table or index is dropped.
//   - partlyLost (only an older version or a lock is missing): a keeper continues the deleted
//     replica, or the table or index is dropped. If unread is true, replicas that the loss check
//     cannot read may have these rows, which excuses them, too.
//   - lost: the table or index is dropped, and the rows are old enough for GC. It may have deleted
//     only their values so far.
//   - disputed (a keeper has another record at the same timestamp, without a majority): no excuse.
func (g *checker) findLosses(ctx context.Context, c *comparison, unread bool) (out []loss,
	err error) {
	for space, t := range c.spaces {
		var old, partly missingRows // lost, unless the table is dropped
		if !c.lagExplainsMissing(space.raw) {
			old = t.rows[maybeCollected]
		}
		if !c.hasSuccessor() && !unread {
			partly = t.rows[partlyLost]
		}
		// The primary key of a lock may be on an unread store, too, so its commit is unknown.
		if unread && g.isForOneStore() && !c.hasSuccessor() && old.Rows+t.rows[lost].Rows == 0 {
			for _, locked := range t.locks {
				partly.add(locked)
			}
		}
		dropped := false
		written := cmp.Or(max(old.Newest, partly.Newest), t.rows[lost].Newest)
		if old.Rows+partly.Rows+t.rows[lost].Rows > 0 {
			if dropped, err = g.isDropped(ctx, space, written); err != nil {
				return nil, err
			}
		}
		byDoubt := [...]missingRows{otherRecord: t.rows[disputed], mayBeDeleted: {}}
		add := func(rows missingRows, mayBeGarbage bool) {
			d := noDoubt
			if rows.Newest <= g.SafePoint && mayBeGarbage {
				d = mayBeDeleted
			}
			byDoubt[d].add(rows)
		}
		seemsDropped := dropped || g.seemsDropped(space.table)
		if !dropped || t.rows[lost].Newest > min(g.SafePoint, written) {
			add(t.rows[lost], seemsDropped || g.mayLackDeletions(c))
		}
		if !dropped {
			add(old, seemsDropped || g.mayLackDeletions(c) || c.hasLaterRegion())
			add(partly, seemsDropped)
		}
		for d, rows := range byDoubt {
			if rows.Rows > 0 {
				out = append(out, loss{missingRows: rows, table: space.table, doubt: doubt(d)})
			}
		}
	}
	return out, nil
}

// mayLackDeletions tells whether the store that loses the rows may have lost records itself: its
// replica contradicts the majority, or the plan mends its files.
func (g *checker) mayLackDeletions(c *comparison) bool {
	isOutvoted := c.deleted != nil && g.outvoted[subject{c.from.StoreID, c.deleted.ID}]
	return isOutvoted || g.isDamaged(c.from)
}

// isDamaged tells whether the plan mends files of a store.
func (g *checker) isDamaged(s *member) bool {
	if g.Plan == nil {
		return false
	}
	part := g.Plan.Store(s.StoreID)
	return part != nil && (part.Heal || part.Salvage)
}

// lagExplainsMissing tells whether the lag of the deleted replica can explain rows that the keepers
// lack. A keeper that is ahead may have applied their deletion, and GC may have removed all traces
// of it. raw tells whether the rows are RawKV pairs.
func (c *comparison) lagExplainsMissing(raw bool) bool {
	return slices.ContainsFunc(c.keepers, func(k *keeper) bool {
		switch {
		case !c.followsApplied(k):
			return false
		// There are no indexes to compare, so a keeper that follows counts as ahead.
		case c.deleted == nil || k.beforeRepair.ID != c.deleted.ID:
			return true
		// Any later entry can delete or replace a raw pair, and leave no trace. The keeper's rows
		// include its unapplied entries, so these count, too.
		case raw:
			return k.lastIndex() > c.deleted.appliedIndex()
		}
		// GC can hide only a deletion that the keeper has applied. If its log still has the entries
		// by which it is ahead, we know which rows they delete. Its lead then excuses no other row.
		return k.beforeRepair.appliedIndex() > c.deleted.commitIndex() && !k.deletionsKnown
	})
}

// hasSuccessor tells whether some keeper follows the deleted replica up to its commit index.
// The compared rows include the committed entries, so such a keeper has received them all.
func (c *comparison) hasSuccessor() bool {
	return slices.ContainsFunc(c.keepers, func(k *keeper) bool {
		return c.follows(k, (*replica).commitIndex)
	})
}

// followsApplied tells whether k follows the deleted replica up to its applied index. It has then
// received all rows in that replica's data.
func (c *comparison) followsApplied(k *keeper) bool { return c.follows(k, (*replica).appliedIndex) }

// follows tells whether the keeper k continues the history of the deleted replica. If so, k has had
// the same rows, and may have resolved their locks or collected their versions since.
//
// Within one region, the log of k must reach index(c.deleted). index is a function because
// c.deleted may be nil.
func (c *comparison) follows(k *keeper, index func(*replica) uint64) bool {
	switch {
	// There is no common history if the cluster has gone on without the store that loses the rows
	// (returned). Nor is there one if the keeper is new on its store, begins empty (DeleteData), or
	// takes over rows that belonged to no replica (Adopt).
	case c.from.returned, k.beforeRepair == nil,
		k.action != nil && (k.action.DeleteData || k.action.Adopt):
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

// isOfLaterRegion tells whether k has got the keys of the deleted replica by a split or a merge.
func (c *comparison) isOfLaterRegion(k *keeper) bool {
	return k.beforeRepair.Epoch.Version > c.deleted.Epoch.Version
}

// hasLaterRegion tells whether a keeper has a higher version. Without a row in common, that is a
// region which tikv-ctl has recreated, or one whose old rows were all deleted after a split.
func (c *comparison) hasLaterRegion() bool {
	return c.deleted != nil && slices.ContainsFunc(c.keepers,
		func(k *keeper) bool { return k.beforeRepair != nil && c.isOfLaterRegion(k) })
}

// isUpToDate tells whether k is a replica of the same region, and has applied at least as far as
// the deleted one. If k then lacks a row, no pending snapshot or ingest will bring it.
func (c *comparison) isUpToDate(k *keeper) bool {
	return c.deleted != nil && k.beforeRepair != nil && k.beforeRepair.ID == c.deleted.ID &&
		!k.afterRepair.Applying &&
		c.followsApplied(k) && k.afterRepair.Applied >= c.deleted.appliedIndex()
}

// entriesAhead returns the log entries by which a keeper is ahead of the deleted replica. For
// example, the deleted replica has committed up to 90, and the keeper has applied up to 100. The
// result is then 91 to 100. It is empty if a split or a merge is between the two replicas.
func (c *comparison) entriesAhead(k *keeper) report.Indexes {
	indexesKnown := c.deleted != nil && c.deleted.described != nil // its store has reported them
	if !c.followsApplied(k) || !indexesKnown {
		return report.Indexes{}
	}
	sameRange := k.beforeRepair.ID == c.deleted.ID &&
		k.beforeRepair.Epoch.Version == c.deleted.Epoch.Version
	ahead := k.beforeRepair.appliedIndex() > c.deleted.commitIndex()
	if !sameRange || !ahead {
		return report.Indexes{}
	}
	return report.Indexes{First: c.deleted.commitIndex() + 1, Last: k.beforeRepair.appliedIndex()}
}

// demoteLaggingKeepers makes bystanders of the unchanged keepers that lag behind the deleted
// replica, if another keeper does not lag. The leader may replace their rows by a snapshot, so a
// row is not safe just because they have it.
func (c *comparison) demoteLaggingKeepers() {
	if !slices.ContainsFunc(c.keepers, c.isUpToDate) {
		return
	}
	var current []*keeper
	for _, k := range c.keepers {
		if k.action == nil && !c.followsApplied(k) && !c.isOfLaterRegion(k) {
			c.bystanders = append(c.bystanders, k.replica)
		} else {
			current = append(current, k)
		}
	}
	c.keepers = current
}
