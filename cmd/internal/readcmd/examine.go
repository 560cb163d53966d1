package readcmd

import (
	"context"
	"errors"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/internal/inspect/compare"
	"github.com/tikv-repair/tikv-repair/internal/ops/datadir"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file compares the replicas of each region for check, which reports differences as problems.

// newCompareOptions returns the options with which check compares replicas. stated is the value of
// --safe-point; 0: none.
func (a *App) newCompareOptions(members []*check.PDResult, stated mvcc.TS) compare.Options {
	const exampleRows = 3 // listed for each region that differs
	o := compare.Options{Now: a.Now(), Threads: a.Threads, Rows: exampleRows, SkipDamaged: true}
	o.SafePoint, o.Clock = check.SafePoint(members, stated)
	return o
}

// checkReplicas sets c.Replicas. The stores have computed the checksums of their replicas during
// their own check.
func (a *App) checkReplicas(ctx context.Context, c *checkRun) error {
	dirs := c.comparableDirs()
	if len(dirs) < 2 || !c.ComparesReplicas() {
		return nil
	}
	o := c.compareOptions
	o.Stale = c.mayGCBePastSafePoint()
	if c.options.Quick {
		// Read the rows of no region, and compare only the region records.
		o.Unread = func(region uint64) bool { return true }
	}
	// check has reported the damage of each store already.
	quietly := datadir.OpenMode{Checked: true}
	err := a.withStores(ctx, dirs, quietly, func(stores []rpc.Client) error {
		r, err := compare.ExamineStores(ctx, stores, o)
		if err != nil {
			return err
		}
		c.Replicas.Problems = r.Problems()
		c.coverage = r.Coverage()
		return nil
	})
	if err != nil && !errors.Is(err, errs.ErrInterrupted) {
		c.Replicas.NotChecked = []string{"whether the replicas are equal: " + errs.Reason(err)}
		return nil
	}
	return err
}

// comparableDirs returns the stores that know their id, and are in the cluster of the first store.
func (c *checkRun) comparableDirs() []string {
	var dirs []string
	for _, s := range c.Stores {
		if s.StoreID != 0 && s.ClusterID == c.Stores[0].ClusterID {
			dirs = append(dirs, s.Dir)
		}
	}
	return dirs
}

// mayGCBePastSafePoint tells whether the safe point comes from a directory of PD that is older than
// the stores. GC may have gone further since.
//
// Usually the comparison notices that itself, by commits that are newer than PD. But a rewind may
// have deleted these commits, so the last repair records the fact in OldPD.
func (c *checkRun) mayGCBePastSafePoint() bool {
	isSafePointFromPD := c.options.SafePoint == 0 // the operator has stated none
	return isSafePointFromPD && c.LastRepair.OldPD
}
