package look

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/cluster"
	"github.com/tikv-repair/tikv-repair/compare"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/examine"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/scan/check"
)

// comparing returns the options of an examination whose problems show the first rows.
func (a *App) comparing(safePoint mvcc.TS) compare.Options {
	return compare.Options{SafePoint: safePoint, Now: a.Now(), Threads: a.threads(), Rows: 3,
		SkipDamaged: true}
}

// checkReplicas adds the problems of the examination to those of check. Its stores know the sums of
// their replicas from their own check.
func (a *App) checkReplicas(ctx context.Context, c *checked, t *check.Together) error {
	var dirs []string
	for _, s := range c.Stores {
		if s.StoreID != 0 && s.ClusterID == c.Stores[0].ClusterID {
			dirs = append(dirs, s.Dir)
		}
	}
	if len(dirs) < 2 {
		return nil
	}
	o := c.comparing
	if c.options.Quick {
		o.Unread = func(uint64) bool { return true }
	}
	err := a.withStores(ctx, dirs, reading{Checked: true}, func(stores []ask.Store) error {
		r, err := examine.Stores(ctx, stores, o)
		if err == nil {
			t.Add(r.Problems()...)
			c.coverage = r.Coverage()
		}
		return err
	})
	if err != nil && !errors.Is(err, base.ErrInterrupted) {
		t.NotChecked = append(t.NotChecked, "whether the replicas are equal: "+base.Reason(err))
		return nil
	}
	return err
}

// withCompared is withCluster for a command that prints the rows at t. It first compares their
// replicas, and then reads none that the majority contradicts. If only some rows are printed,
// wanted returns their spans; else it is nil.
func (a *App) withCompared(ctx context.Context, dirs []string, t mvcc.TS,
	wanted func(*cluster.Cluster) []cluster.Span, do func(*cluster.Cluster) error) error {
	how := allRows
	how.Compared = len(dirs) > 1
	return a.withStores(ctx, dirs, how, func(stores []ask.Store) (err error) {
		if how.Compared {
			if how.Suspects, err = a.suspects(ctx, stores, t, wanted); err != nil {
				return err
			}
		}
		c, err := cluster.Open(ctx, stores, how.Options)
		if err != nil {
			return err
		}
		return do(c)
	})
}

// suspects returns the replicas that may have wrong rows at t, and warns of them.
func (a *App) suspects(ctx context.Context, stores []ask.Store, t mvcc.TS,
	wanted func(*cluster.Cluster) []cluster.Span) (map[plan.RegionStore]string, error) {
	o := a.comparing(t)
	o.Reader, o.Rows = true, 0
	if t == mvcc.MaxTS {
		o.SafePoint-- // the reader needs no old version
	}
	if wanted != nil {
		c, err := cluster.Open(ctx, stores, allRows.Options)
		if err != nil {
			return nil, err
		}
		o.Spans = cluster.Union(wanted(c))
		if err := cluster.Reset(ctx, stores); err != nil {
			return nil, err
		}
	}
	r, err := examine.Stores(ctx, stores, o)
	if err != nil {
		return nil, err
	}
	found := r.Before(t)
	if p := found.Rewind; p != nil {
		a.Warn("%s: %s", p.Name(), problem.What(p))
		a.FailWith(&base.Error{Class: base.ErrCorrupt, Op: "read the rows",
			Reason: "the stores have different rows after " + p.T.RFC3339(),
			Advice: advice.Say("give only the directories of %s, or read at %s",
				text.Stores(p.Others), p.T)})
		return nil, nil
	}
	out, odd := map[plan.RegionStore]string{}, map[uint64]int{}
	for _, d := range found.Differences {
		mark := func(stores []uint64, why string) {
			for _, id := range stores {
				out[d.On(id)] = why
			}
		}
		switch {
		case d.Rivals: // the ranking follows the logs
		case d.NoMajority:
			mark(d.Stores, fmt.Sprintf("the replicas of region %d differ, and no majority shows "+
				"which one is right", d.Region))
		default:
			mark(d.Odd, "it differs from the other replicas")
			for _, id := range d.Odd {
				odd[id]++
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(odd)) {
		a.Warn("store %d differs from the majority in %s: the rows are read from other stores", id,
			text.Plural(odd[id], "region", "regions"))
	}
	return out, nil
}
