package guard

import (
	"bytes"
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// comparison compares the rows that one store loses in a span with those of the keepers: the
// replicas that serve the span after the repair. guard.comparisons sets the first group of fields.
// The second group is set only if the store has rows in the span.
type comparison struct {
	span plan.Span
	// from is the store that loses the rows, and old is its replica before the repair. old is nil
	// if the rows belong to no replica.
	from *member
	old  *replica
	// here are all replicas of the span, before and after the repair. serving are those that serve
	// it afterwards.
	here    []*replica
	serving []*replica
	// erased: the store keeps the span, and has deleted the rows already. See Erased.
	erased bool

	// keepers are the serving replicas that the guard can read. beginComparison sets them.
	keepers []*keeper
	// bystanders are the readable replicas on other stores that do not serve the span afterwards.
	// Their rows are only evidence. beginComparison sets them.
	bystanders []*replica
	// spaces counts the missing rows of each table and index, as the rounds find them.
	spaces map[space]*tally
	// shared is set as soon as a keeper is found to have one of the store's versions.
	shared bool
}

// keeper is a replica that serves a span after the repair. Its rows are its data, and the unapplied
// entries that it keeps.
type keeper struct {
	*replica
	old *replica // that its store has there before the repair; nil: none
	now Replica  // after the repair
	// waits: TiKV has yet to apply a snapshot or an ingest, which may bring any row.
	waits bool
	// traced: its rows show all deletions of comparison.entriesAfter. The second round sets it.
	traced bool
}

func newKeeper(r *replica, here []*replica) *keeper {
	k := &keeper{replica: r, old: replicaOn(here, r.store, false)}
	if r.action != nil {
		k.now = replicaAfter(r.action)
	} else {
		k.now = *r.record
	}
	k.waits = k.now.Applying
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

// missingRows sums up rows that the result lacks.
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

// addRow compares one row. Its locks count later, if their transactions have committed.
func (c *comparison) addRow(t *tally, x *plan.Row, others otherRows, rule rowRule, plain bool) {
	one := func(newest mvcc.TS) missingRows {
		return missingRows{RowCount: plan.RowCount{Rows: 1, Newest: newest},
			keys:  plan.Span{Start: x.Key, End: append(slices.Clip(x.Key), 0)},
			first: []rowKey{{x.Key, plain}}}
	}
	worst, newest, shared := rule.judge(x, others)
	c.shared = c.shared || shared
	if worst != kept {
		t.rows[worst].add(one(newest))
		return
	}
	// No version is missing. Note each lock, unless a keeper has it too, or has a later commit.
	for _, l := range x.Locks {
		if slices.ContainsFunc(others.kept, func(k *plan.Row) bool {
			return hasLock(k, l.Start) || len(k.Versions) > 0 && k.Versions[0].Commit > l.Start
		}) {
			continue
		}
		if t.locks == nil {
			t.locks = map[txn]missingRows{}
		}
		at := txn{string(mvcc.EncodeBytes(nil, l.Primary)), l.Start}
		rows := t.locks[at]
		rows.add(one(0))
		t.locks[at] = rows
	}
}

// follows tells whether a keeper has had the rows of the deleted replica, with the log entries up
// to an index. It has then resolved their locks, and GC may have collected their versions.
func (c *comparison) follows(k *keeper, index func(*replica) uint64) bool {
	switch {
	case c.from.returned, k.old == nil, k.action != nil && (k.action.DeleteData || k.action.Adopt):
		return false
	case c.old == nil:
		return c.shared && !c.from.ForgetsLogs
	case k.old.ID != c.old.ID:
		return k.old.Epoch.Version > c.old.Epoch.Version && (c.shared || c.old.merged)
	}
	return k.lastIndex() >= index(c.old)
}

// lastIndex returns the last log entry that a keeper has, or has had.
func (k *keeper) lastIndex() uint64 { return max(k.now.Last, k.now.Applied, k.old.appliedIndex()) }

// hasSuccessor tells whether a keeper has had all that the deleted replica knew to be committed.
func (c *comparison) hasSuccessor() bool {
	return slices.ContainsFunc(c.keepers, func(k *keeper) bool {
		return c.follows(k, (*replica).commitIndex)
	})
}

// hasApplied tells whether the data of a keeper have all entries that the deleted replica has
// applied. Then no later entry can bring a row of that replica.
func (c *comparison) hasApplied(k *keeper) bool {
	return c.old != nil && k.old != nil && k.old.ID == c.old.ID && !k.now.Applying &&
		c.follows(k, (*replica).appliedIndex) && k.now.Applied >= c.old.appliedIndex()
}

// entriesAfter returns the log entries that a keeper has applied, and that the deleted replica does
// not know to be committed. It returns none if a split or a merge is between the two.
func (c *comparison) entriesAfter(k *keeper) plan.Indexes {
	if !c.follows(k, (*replica).appliedIndex) || c.old == nil || c.old.record == nil ||
		k.old.ID != c.old.ID || k.old.Epoch.Version != c.old.Epoch.Version ||
		k.old.appliedIndex() <= c.old.commitIndex() {
		return plan.Indexes{}
	}
	return plan.Indexes{First: c.old.commitIndex() + 1, Last: k.old.appliedIndex()}
}

// isBehind tells whether a keeper may have applied a deletion that the deleted replica lacks, and
// that GC has removed since. It has not if its log still shows all that it has deleted. The entries
// of RawKV delete and replace pairs without a trace.
func (c *comparison) isBehind(raw bool) bool {
	return slices.ContainsFunc(c.keepers, func(k *keeper) bool {
		switch {
		case !c.follows(k, (*replica).appliedIndex):
			return false
		case c.old == nil || k.old.ID != c.old.ID:
			return true
		case raw:
			return k.lastIndex() > c.old.appliedIndex()
		}
		return k.old.appliedIndex() > c.old.commitIndex() && !k.traced
	})
}

// loss is what a store loses in one space of a comparison.
type loss struct {
	missingRows
	table    int64
	disputed bool
}

// findLosses returns the rows that the keepers lack, and that neither GC nor a dropped table
// explains. unread means that keepers which the guard cannot read may have them.
func (g *guard) findLosses(ctx context.Context, c *comparison, unread bool) (out []loss,
	err error) {
	for at, t := range c.spaces {
		var old missingRows // these may be of a dropped table
		if !c.isBehind(at.raw) {
			old.add(t.rows[maybeCollected])
		}
		if !c.hasSuccessor() && !unread {
			old.add(t.rows[partlyLost])
		}
		all := t.rows[lost]
		if old.Rows > 0 {
			dropped, err := g.isDropped(ctx, c.from, at, old.Newest)
			if err != nil {
				return nil, err
			}
			if !dropped {
				all.add(old)
			}
		}
		if all.Rows > 0 {
			out = append(out, loss{missingRows: all, table: at.table})
		}
		if t.rows[disputed].Rows > 0 {
			out = append(out, loss{missingRows: t.rows[disputed], table: at.table, disputed: true})
		}
	}
	return out, nil
}
