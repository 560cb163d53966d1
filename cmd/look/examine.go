package look

import (
	"cmp"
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

// This file compares the replicas of each region, for two commands. check reports the differences
// as problems. dump uses them to avoid replicas with wrong rows.

// newCompareOptions returns the options of an examination whose problems show the first rows.
// stated is the operator's GC safe point; 0: none.
func (a *App) newCompareOptions(members []*check.PDResult, stated mvcc.TS) compare.Options {
	o := compare.Options{Now: a.Now(), Threads: a.threads(), Rows: 3, SkipDamaged: true}
	o.SafePoint, o.Clock = check.SafePoint(members, stated)
	return o
}

// checkReplicas adds the problems of the examination to crossCheck. The stores have computed the
// checksums of their replicas during their own check.
func (a *App) checkReplicas(ctx context.Context, c *checkRun, crossCheck *check.Together) error {
	var dirs []string
	for _, s := range c.Stores {
		if s.StoreID != 0 && s.ClusterID == c.Stores[0].ClusterID {
			dirs = append(dirs, s.Dir)
		}
	}
	if len(dirs) < 2 {
		return nil
	}
	o := c.compareOptions
	// Stale tells the comparison that GC may have gone beyond PD's safe point. That is so if the
	// directory of PD is older than the stores, unless the operator has stated a safe point.
	// Usually newer commits reveal such a PD, but a rewind may have deleted them. So the last
	// repair records the fact in OldPD.
	o.Stale = c.lastRepair.OldPD && c.options.SafePoint == 0
	if c.options.Quick {
		// Read the rows of no region, and compare only the region records.
		o.Unread = func(uint64) bool { return true }
	}
	err := a.withStores(ctx, dirs, openMode{Checked: true}, func(stores []ask.Store) error {
		r, err := examine.Stores(ctx, stores, o)
		if err != nil {
			return err
		}
		crossCheck.Add(r.Problems()...)
		c.coverage = r.Coverage()
		return nil
	})
	if err != nil && !errors.Is(err, base.ErrInterrupted) {
		crossCheck.NotChecked = append(crossCheck.NotChecked,
			"whether the replicas are equal: "+base.Reason(err))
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
			if how.Suspects, err = a.findSuspects(ctx, stores, t, wanted); err != nil {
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

// findSuspects compares the replicas, and returns those that may have wrong or missing rows at t.
// The reader of the cluster prefers other replicas. findSuspects warns of each store whose rows the
// majority replaces. wanted is that of withCompared.
func (a *App) findSuspects(ctx context.Context, stores []ask.Store, t mvcc.TS,
	wanted func(*cluster.Cluster) []cluster.Span) (map[plan.RegionStore]cluster.Suspect, error) {
	// Only the versions that are visible at t must be equal, so t serves as the safe point. MaxTS
	// would mean "unknown" there. Stale says that GC may have gone even further.
	o := compare.Options{SafePoint: min(t, mvcc.MaxTS-1), Stale: true, NoStrayPairs: true,
		Now: a.Now(), Threads: a.threads()}
	if t != mvcc.MaxTS {
		o.At = t
	}
	// Compare only the regions of the wanted rows. Finding them takes a first, unchecked look at
	// the cluster.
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
	// Only some stores seem to be rewound. Then no replica is a suspect, and the run fails at its
	// end.
	if p := found.Rewind; p != nil {
		a.Warn("%s: %s", p.Name(), problem.What(p))
		a.FailWith(&base.Error{Class: base.ErrCorrupt, Op: "read the rows",
			Reason: "the stores have different rows after " + p.T.RFC3339(),
			Advice: advice.Say("give only the directories of %s, or read at %s",
				text.Stores(p.Others), p.T)})
		return nil, nil
	}
	out, odd := map[plan.RegionStore]cluster.Suspect{}, map[uint64]int{}
	for _, d := range found.Differences {
		if d.Rivals {
			// The replicas have different raft logs, so a majority means nothing. The reader ranks
			// them by their logs.
			continue
		}
		// If no replica is known to have all rows, all are suspects.
		doubt := doubtAbout(d)
		for _, id := range d.Stores {
			fault, differs := d.Faults[id]
			if differs || doubt != "" {
				// Wrong means that the replica has a record that the majority contradicts, and does
				// not just lack records. It is then Outvoted: any other replica is better.
				out[d.On(id)] = cluster.Suspect{Outvoted: fault.Wrong && !d.NoMajority,
					Why: cmp.Or(doubt, "it differs from the other replicas")}
			}
			if doubt == "" && slices.Contains(d.Odd, id) {
				odd[id]++
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(odd)) {
		a.Warn("store %d has wrong or missing rows in %s: they are read from other stores", id,
			text.Plural(odd[id], "region", "regions"))
	}
	return out, nil
}

// doubtAbout returns the reason why no replica of a region can be trusted to have all rows. Either
// there is no majority, or a replica has committed rows that the majority lacks (Alone). It returns
// "" if the majority can be trusted.
func doubtAbout(d plan.Difference) string {
	if d.NoMajority {
		return fmt.Sprintf("the replicas of region %d differ, and no majority shows which one is "+
			"right", d.Region)
	}
	for _, id := range d.Stores {
		if n := d.Faults[id].Alone; n > 0 {
			return fmt.Sprintf("store %d has %s of region %d that the majority lacks", id,
				text.Plural(n, "committed row", "committed rows"), d.Region)
		}
	}
	return ""
}
