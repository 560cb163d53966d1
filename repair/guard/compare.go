package guard

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
)

// comparison compares the rows that one store loses in a span with those of the keepers.
type comparison struct {
	span plan.Span
	from *member
	old  *replica   // nil: the rows belong to no replica
	here []*replica // all replicas of the span
	all  []*replica // those that keep it
	// erased: an empty region has deleted the rows already.
	erased bool

	keepers []*keeper // those of all that can be read
	spaces  map[space]*tally
	shared  bool // in any space
}

// keeper is a replica that serves a span after the repair. Its rows are its data, and the unapplied
// entries that it keeps.
type keeper struct {
	*replica
	old *replica // that its store has there before the repair; nil: none
	now Replica  // after the repair
	// waits: TiKV has yet to apply a snapshot or an ingest, which may bring any row.
	waits bool
}

func newKeeper(r *replica, here []*replica) *keeper {
	k := &keeper{replica: r, old: on(here, r.store, false)}
	if r.action != nil {
		k.now = written(r.action)
	} else {
		k.now = *r.record
	}
	k.waits = k.now.Applying
	return k
}

// tally is the result of a comparison in one space.
type tally struct {
	plan.RowCounts
	shared bool          // the result has one of the versions
	locks  map[txn]int64 // prewrites that the result lacks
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

// outcome is what replicas have of a row, compared with one version. The better is the higher.
type outcome int

const (
	absent     outcome = iota // no version
	older                     // an older version, or the version without its value
	superseded                // a newer version; a read at an earlier time misses this one
	covered                   // its lock, or a newer version below the safe point
	same                      // the version
)

// look compares a keeper's row with a version.
func look(k *plan.Row, v plan.RowVersion, raw bool, safePoint mvcc.TS) outcome {
	i := 0 // the versions before i are newer
	for i < len(k.Versions) && k.Versions[i].Commit > v.Commit {
		i++
	}
	switch {
	case i < len(k.Versions) && k.Versions[i].Commit == v.Commit && !k.Versions[i].NoValue:
		return same
	case locks(k, v.Start), i > 0 && (raw || k.Versions[i-1].Commit <= safePoint):
		return covered
	case i > 0:
		return superseded
	case len(k.Versions) > 0:
		return older
	}
	return absent
}

// compareRow counts a row if the keepers lack a version that a reader can get. shared tells whether
// they have one.
func compareRow(n *plan.RowCounts, x *plan.Row, kept []*plan.Row, raw bool,
	safePoint mvcc.TS) (missed, shared bool) {
	var into *plan.RowCount
	var newest mvcc.TS
	head := slices.IndexFunc(x.Versions, func(v plan.RowVersion) bool { return !v.Logged })
	for i, v := range x.Versions {
		best := absent
		for _, k := range kept {
			best = max(best, look(k, v, raw, safePoint))
		}
		switch shared = shared || best == same; {
		case best >= covered, v.NoValue, v.Deleted && best != older:
			continue
		case i != head || best == superseded:
			if into == nil {
				into = &n.Partly
			}
		case best == absent && (v.Commit <= safePoint || raw): // RawKV has a GC of its own
			into = &n.Gone
		default:
			into = &n.Lost
		}
		newest = max(newest, v.Commit)
	}
	if into != nil {
		into.Add(plan.RowCount{Rows: 1, Newest: newest})
	}
	return into != nil, shared
}

// row compares one row. Its locks count later, if their transactions have committed.
func (c *comparison) row(t *tally, x *plan.Row, kept []*plan.Row, raw bool, safePoint mvcc.TS) {
	missed, shared := compareRow(&t.RowCounts, x, kept, raw, safePoint)
	t.shared, c.shared = t.shared || shared, c.shared || shared
	for _, l := range x.Locks {
		if missed || slices.ContainsFunc(kept, func(k *plan.Row) bool {
			return locks(k, l.Start) || len(k.Versions) > 0 && k.Versions[0].Commit > l.Start
		}) {
			continue
		}
		if t.locks == nil {
			t.locks = map[txn]int64{}
		}
		t.locks[txn{string(mvcc.EncodeBytes(nil, l.Primary)), l.Start}]++
	}
}

// follows tells whether a keeper has had the rows of the deleted replica, with the log entries up
// to an index. It has then resolved their locks, and GC may have collected their versions.
func (c *comparison) follows(k *keeper, index func(*replica) uint64) bool {
	switch {
	case c.from.returned, k.old == nil, k.action != nil && (k.action.DeleteData || k.action.Adopt):
		return false
	case c.old == nil:
		return c.shared
	case k.old.ID != c.old.ID:
		return k.old.Epoch.Version > c.old.Epoch.Version && (c.shared || c.old.merged)
	}
	return k.end() >= index(c.old)
}

// end returns the last log entry that a keeper has, or has had.
func (k *keeper) end() uint64 { return max(k.now.Last, k.now.Applied, k.old.applied()) }

// inherited tells whether a keeper has had all that the deleted replica knew to be committed.
func (c *comparison) inherited() bool {
	return slices.ContainsFunc(c.keepers, func(k *keeper) bool {
		return c.follows(k, (*replica).committed)
	})
}

// collected tells whether GC has removed the rows of which the result has no trace. Age alone does
// not show that: an empty region has no trace of any row.
func (c *comparison) collected(t *tally) bool {
	return slices.ContainsFunc(c.keepers, func(k *keeper) bool {
		if !c.follows(k, (*replica).applied) {
			return false
		}
		// If both have the same log entries, only two things can have made them differ: damage,
		// which uncovers deleted rows, and the drop of a whole space, which each store carries out
		// by itself.
		equal := c.old != nil && k.old.ID == c.old.ID && k.end() == c.old.applied()
		return !equal || !t.shared || c.from.damaged
	})
}

// lost returns the rows that the keepers lack. If unread is true, other keepers may have them.
func (g *guard) lost(ctx context.Context, c *comparison, unread bool) (out []plan.Held, err error) {
	for at, t := range c.spaces {
		var unexplained plan.RowCount
		if !c.collected(t) {
			unexplained.Add(t.Gone)
		}
		if !c.inherited() && !unread {
			unexplained.Add(t.Partly)
		}
		if unexplained.Rows > 0 && at.table != 0 {
			if dropped, err := g.dropped(ctx, c.from, at.table); err != nil {
				return nil, err
			} else if dropped {
				unexplained = plan.RowCount{}
			}
		}
		if t.Lost.Add(unexplained); t.Lost.Rows > 0 {
			out = append(out, plan.Held{Span: c.span, Table: at.table, Rows: t.Lost.Rows,
				Last: t.Lost.Newest})
		}
	}
	return out, nil
}
