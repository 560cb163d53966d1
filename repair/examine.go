package repair

import (
	"context"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/compare"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/examine"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/repair/agent"
	"github.com/tikv-repair/tikv-repair/repair/verify"
)

// rowsShown is how many rows a problem lists of a region whose replicas differ.
const rowsShown = 3

// comparing returns how the replicas are compared.
func (d *driver) comparing() compare.Options {
	o := compare.Options{SafePoint: mvcc.MaxTS, Now: d.o.Now, Threads: d.o.Threads, Rows: rowsShown,
		// A PD that has lost its majority may not know the last safe point.
		Stale: len(d.o.Plan.FailedStores) > 0}
	if t, known := knownSafePoint(d.o.Plan, d.o.PD); known {
		o.SafePoint = t
	}
	return o
}

// examine examines the stores as they are now.
func (d *driver) examine(ctx context.Context, o compare.Options) (*examine.Result, error) {
	var stores []ask.Store
	for _, s := range d.stores {
		stores = append(stores, s)
	}
	if err := ask.Each(ctx, stores, d.o.Threads,
		func(ctx context.Context, _ int, s ask.Store) error {
			return agent.Examine.Do(ctx, s, ask.None{})
		}); err != nil {
		return nil, err
	}
	r, err := examine.Stores(ctx, stores, o)
	if err == nil {
		d.res.Coverage = r.Coverage()
	}
	return r, err
}

// examineFirst gives the planner the result of the examination.
func (d *driver) examineFirst(ctx context.Context) error {
	if len(d.stores) < 2 || d.mode.fromFiles {
		return nil
	}
	if slices.ContainsFunc(d.stores, func(s *clusterStore) bool {
		return s.ClusterID != d.stores[0].ClusterID || s.StoreID == 0
	}) {
		return nil // the planner refuses stores of different clusters, and those without an id
	}
	o := d.comparing()
	if o.SkipDamaged = true; !d.mode.compares {
		o.Unread = func(uint64) bool { return true }
	}
	r, err := d.examine(ctx, o)
	if err == nil {
		d.o.Plan.Examination = r.Examination
	} else if d.mode.reading == agent.ReadStrict && base.Unreadable(err) {
		return nil // the rewind meets this damage, too, and knows what to do
	}
	return err
}

// examineResult fails if the repaired stores contradict each other. A command that does not read
// all rows compares those of the regions that its rewind keeps on several stores.
func (d *driver) examineResult(ctx context.Context) error {
	if len(d.stores) < 2 {
		return nil
	}
	d.o.Say("comparing the replicas")
	o := d.comparing()
	if !d.mode.compares {
		kept := verify.Kept(d.plan)
		// Release compares the hashes in the results of apply.
		o.Unread = func(region uint64) bool { return !kept[region] || d.o.Given != nil }
	}
	r, err := d.examine(ctx, o)
	if err != nil {
		return err
	}
	var found []string
	for _, x := range r.Differences {
		found = append(found,
			fmt.Sprintf("the replicas of region %d differ: %s", x.Region, x.How()))
	}
	others := r.Regions()
	for _, p := range r.Ingests {
		others = append(others, p)
	}
	if r.Rewind != nil && !slices.Contains(d.plan.Forced, r.Rewind.Name()) {
		others = append(others, r.Rewind)
	}
	for _, p := range others {
		if p.Severity() >= problem.Error {
			found = append(found, fmt.Sprintf("%s, %s: %s", p.Name(), p.Where(), problem.What(p)))
		}
	}
	if len(found) == 0 {
		return nil
	}
	return &base.Error{Class: base.ErrPartial, Op: "verify", Advice: d.undoAll(),
		Reason: fmt.Sprintf("%s (%s); the stores are still fenced", found[0],
			text.Plural(len(found), "problem", "problems"))}
}
