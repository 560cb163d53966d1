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
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/repair/verify"
	"github.com/tikv-repair/tikv-repair/scan"
)

// rowsShown is how many rows a problem lists of a region whose replicas differ.
const rowsShown = 3

// comparing returns how the replicas are compared.
func (c *conductor) comparing() compare.Options {
	o := compare.Options{SafePoint: mvcc.MaxTS, Now: c.o.Now, Threads: c.o.Threads, Rows: rowsShown,
		// A PD that has lost its majority may not know the last safe point.
		Stale: len(c.o.Plan.FailedStores) > 0}
	if t, known := knownSafePoint(c.o.Plan, c.o.PD); known {
		o.SafePoint = t
	}
	return o
}

// comparesAll tells whether the command compares the rows of all regions.
func (c *conductor) comparesAll() bool {
	return c.o.Command != "reset" && !c.o.Quick && c.o.Given == nil
}

// examine examines the stores as they are now.
func (c *conductor) examine(ctx context.Context, o compare.Options) (*examine.Result, error) {
	stores := make([]ask.Store, len(c.stores))
	if err := each(ctx, c.stores, c.o.Threads,
		func(ctx context.Context, i int, s *clusterStore) (err error) {
			stores[i], err = s.Replicas(ctx, ask.NewLocal(s.Dir()))
			return err
		}); err != nil {
		return nil, err
	}
	r, err := examine.Stores(ctx, stores, o)
	if err == nil {
		c.res.Coverage = r.Coverage()
	}
	return r, err
}

// examineFirst gives the planner the result of the examination.
func (c *conductor) examineFirst(ctx context.Context) error {
	if len(c.stores) < 2 || slices.ContainsFunc(c.stores, func(s *clusterStore) bool {
		return s.ClusterID != c.stores[0].ClusterID || s.StoreID == 0
	}) {
		return nil // the planner refuses stores of different clusters, and those without an id
	}
	o := c.comparing()
	if o.SkipDamaged = true; !c.comparesAll() {
		o.Unread = func(uint64) bool { return true }
	}
	r, err := c.examine(ctx, o)
	if err == nil {
		c.o.Plan.Examination = r.Examination
	} else if c.strict() && base.Unreadable(err) {
		return nil // the rewind meets this damage, too, and knows what to do
	}
	return err
}

// examineResult fails if the repaired stores contradict each other. A command that does not read
// all rows compares those of the regions that its rewind keeps on several stores.
func (c *conductor) examineResult(ctx context.Context) error {
	if len(c.stores) < 2 {
		return nil
	}
	c.o.Say("comparing the replicas")
	o := c.comparing()
	if !c.comparesAll() {
		kept := verify.Kept(c.plan)
		// Release compares the hashes in the results of apply.
		o.Unread = func(region uint64) bool { return !kept[region] || c.o.Given != nil }
	}
	r, err := c.examine(ctx, o)
	if err != nil {
		return err
	}
	var found []string
	for _, d := range r.Differences {
		found = append(found,
			fmt.Sprintf("the replicas of region %d differ: %s", d.Region, d.How()))
	}
	others := r.Regions()
	for _, p := range r.Ingests {
		others = append(others, p)
	}
	if r.Rewind != nil && !slices.Contains(c.plan.Forced, r.Rewind.Name()) {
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
	return &base.Error{Class: base.ErrPartial, Op: "verify", Advice: c.undoAll(),
		Reason: fmt.Sprintf("%s (%s); the stores are still fenced", found[0],
			text.Plural(len(found), "problem", "problems"))}
}

// Replicas implements Store. Until the change is written, the healing says which replicas have
// gaps. It says nothing about the result.
func (l *local) Replicas(_ context.Context, to *ask.Local) (ask.Store, error) {
	s := l.opened
	c := compare.Attach(to, s.Store, l.request.Threads)
	switch a := l.planned; {
	case a == nil && s.heal != nil:
		c.Gaps = func(r scan.Region) (why string, keys []plan.Span) {
			why, gaps := s.heal.Gaps(r)
			for _, g := range gaps {
				keys = append(keys, g.Span)
			}
			return why, keys
		}
	case a != nil && a.part.Rewind:
		s.Sums().Rewound(a.p.ToTS)
	}
	return to, nil
}
