package guard

import (
	"cmp"
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
)

// count counts rows.
type count struct {
	rows   int64
	newest mvcc.TS
}

func (c *count) add(o count) { c.rows, c.newest = c.rows+o.rows, max(c.newest, o.newest) }

// tally is the result of a comparison in one space.
type tally struct {
	lost count // the result lacks them, and no deletion explains that
	// gone are rows of which the result has no version, and which are old enough: TiKV may have
	// deleted them, and then GC or the drop of a table has removed every trace.
	gone   count
	shared bool // the result has one of the versions
}

// comparison compares the rows that one store loses in a span with those of the keepers.
type comparison struct {
	*guard
	from    *opened
	old     *replica // nil: the rows belong to no replica
	keepers []*keeper
	spaces  map[space]*tally
	shared  bool // in any space
}

// run returns the rows that the keepers lack.
func (c *comparison) run(ctx context.Context, in plan.Span) (lost []plan.Held, err error) {
	src, names := newSource(c.from.Store, c.from.mode, in), spaces{}
	c.spaces = map[space]*tally{}
	for _, raw := range []bool{true, false} {
		err = src.eachRow(ctx, raw, c.until, func(x version) {
			at := names.of(x)
			if c.spaces[at] == nil {
				c.spaces[at] = &tally{}
			}
			c.row(src, x, c.spaces[at])
		})
		for _, k := range c.keepers {
			err = cmp.Or(err, k.close())
		}
		if err != nil {
			return nil, err
		}
	}
	for at, t := range c.spaces {
		if t.gone.rows > 0 {
			if deleted, err := c.deleted(ctx, at, t); err != nil {
				return nil, err
			} else if !deleted {
				t.lost.add(t.gone)
			}
		}
		if t.lost.rows > 0 {
			lost = append(lost, plan.Held{Table: at.table, Rows: t.lost.rows, Last: t.lost.newest})
		}
	}
	return lost, nil
}

// row looks for the newest version of one row.
func (c *comparison) row(src *source, x version, t *tally) {
	stale := false
	for _, k := range c.keepers {
		switch k.look(x) {
		case same:
			t.shared, c.shared = true, true
			return
		case newer:
			return
		case older:
			stale = true
		}
	}
	switch {
	case x.deleted && !stale, !src.hasValue(x):
	case !stale && (x.commit <= c.SafePoint || x.raw): // RawKV has a GC of its own
		t.gone.add(count{1, x.commit})
	default:
		t.lost.add(count{1, x.commit})
	}
}

// deleted tells whether TiKV has deleted the rows of which the result has no trace. Age alone does
// not show that: an empty region has no trace of any row.
func (c *comparison) deleted(ctx context.Context, at space, t *tally) (bool, error) {
	if slices.ContainsFunc(c.keepers, func(k *keeper) bool { return c.continues(k, t) }) {
		return true, nil
	}
	if at.table == 0 {
		return false, nil
	}
	return c.dropped(ctx, c.from, at.table)
}

// continues tells whether a keeper has had the rows, and has been written since.
func (c *comparison) continues(k *keeper, t *tally) bool {
	switch {
	case k.old == nil || k.action != nil && (k.action.DeleteData || k.action.Adopt):
		return false
	case c.old == nil:
		return c.shared
	case k.old.ID != c.old.ID:
		return k.old.Epoch.Version > c.old.Epoch.Version && (c.shared || c.merged[c.old.ID])
	}
	end := max(k.last, k.applied, k.old.applied())
	if end == c.old.applied() && t.shared {
		// Both have the same log entries. Only damage, which uncovers deleted rows, and the drop of
		// a whole space, which each store carries out by itself, can have made them differ.
		return len(c.from.Damage()) > 0
	}
	return end >= c.old.applied()
}
