package repair

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/inspect/compare"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/verify"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// The planner must know which replicas differ. So the driver examines the stores before it plans.
// If the plan is a rewind, and the rows were not yet compared at its T, the driver examines again.
// survivors.go and contradictions.go have the later examinations.

// examineBeforePlan compares the region records of the stores, and all rows if the mode says so.
func (d *driver) examineBeforePlan(ctx context.Context) error {
	doubted, err := d.probeStores(ctx)
	if err != nil || !d.canExamine() {
		return err
	}
	o := d.compareOptions(d.options.Plan.ToTS)
	if !d.mode.comparesAllRows {
		o = withRowsOnlyIn(o, doubted)
		o.At = 0
	}
	err = d.updatePlannerInput(ctx, o)
	if d.neverSearches() && errs.Unreadable(err) {
		// A rewind with --quick has not searched for damage, so data may be unreadable. The rewind
		// meets the same damage in a later step, which then starts a second attempt.
		return nil
	}
	return err
}

// examineAtT compares the rows at the T of a planned rewind. If the result can change the plan, it
// plans again.
func (d *driver) examineAtT(ctx context.Context) error {
	if !d.needsExaminationAtT() {
		return nil
	}
	o := d.compareOptions(d.plan.ToTS)
	// Each store runs GC by itself. If GC may have passed T, even healthy replicas can differ at
	// T, and all regions must be read.
	gcMayHavePassedT := d.plan.MayBeCollected()
	if !gcMayHavePassedT {
		// Only the regions that the rewind keeps on several stores need a comparison.
		if verify.Compared(d.plan) == 0 {
			return nil
		}
		o = d.withRewoundRows(o)
	}
	d.options.Step("comparing the replicas at T")
	before := d.options.Plan.Examination
	if err := d.updatePlannerInput(ctx, o); err != nil {
		return err
	}
	if planStaysValid(before, d.options.Plan.Examination) {
		return nil
	}
	return d.decide(ctx, d.options.Plan)
}

func (d *driver) needsExaminationAtT() bool {
	switch {
	case d.plan.ToTS == 0 || !d.canExamine():
		return false
	case d.options.Plan.Examination.At == d.plan.ToTS:
		return false // examineBeforePlan has compared at T already
	case d.options.Silent != nil:
		return false // `check` has just compared the current rows, or was told to be quick
	case isBlockedForGood(d.plan):
		return d.options.DryRun // only a dry run reads rows for a plan that will be refused
	}
	return true
}

// planStaysValid tells whether a plan that rests on one examination also holds after the next.
func planStaysValid(before, after plan.Examination) bool {
	noDifferences := len(before.Differences) == 0 && len(after.Differences) == 0
	// InPart lists replicas that could not be compared at the log index of the others.
	allAtSameLogIndex := len(after.InPart) == 0
	return noDifferences && allAtSameLogIndex
}

// canExamine tells whether there are replicas to compare before the plan. The planner refuses
// stores of different clusters, and those without an id.
func (d *driver) canExamine() bool {
	return len(d.stores) > 1 && !d.mode.fromFiles &&
		!slices.ContainsFunc(d.stores, func(s *clusterStore) bool {
			return s.ClusterID != d.stores[0].ClusterID || s.StoreID == 0
		})
}

// updatePlannerInput examines the stores, and puts the result into the options of the planner.
func (d *driver) updatePlannerInput(ctx context.Context, o compare.Options) error {
	o.SkipDamaged = true
	r, err := d.compareStores(ctx, o)
	if err != nil {
		return err
	}
	if len(r.Differences) > 0 && d.givesUpAtDoubt() {
		return agent.ErrDamageMet
	}
	d.options.Plan.Examination, d.equalReplicas = r.Examination, r.EqualReplicas()
	if r.Replicas != nil {
		d.schema = r.Replicas.Schema
	}
	return nil
}

// compareStores compares the stores as they are now. If it compares all regions, the result of the
// command records how much was covered.
func (d *driver) compareStores(ctx context.Context, o compare.Options) (*compare.Examination,
	error) {
	var stores []rpc.Client
	for _, s := range d.stores {
		stores = append(stores, s)
	}
	// This sets the stores up to answer the questions of compare.ExamineStores.
	if _, err := askEach(ctx, stores, d.options.Threads, agent.Examine, rpc.Empty{}); err != nil {
		return nil, err
	}
	r, err := compare.ExamineStores(ctx, stores, o)
	if err == nil && o.Regions == nil {
		d.result.Coverage = r.Coverage()
	}
	return r, err
}

// rowsShown is how many rows a problem lists of a region whose replicas differ.
const rowsShown = 3

// compareOptions returns the options for a comparison of the rows at readTS. If readTS is 0, all
// versions count.
func (d *driver) compareOptions(readTS mvcc.TS) compare.Options {
	return compare.Options{
		At:        readTS,
		SafePoint: d.examinationSafePoint(),
		Stale:     d.safePointMayBeStale(),
		Clock:     d.safePointClock(),
		Now:       d.options.Now,
		Threads:   d.options.Threads,
		Rows:      rowsShown,
	}
}

// withRowsOnlyIn narrows a comparison of rows to the given regions. Without any, it compares only
// the region records. Options.Unread selects the regions whose rows are skipped.
func withRowsOnlyIn(o compare.Options, regions map[uint64]bool) compare.Options {
	o.Unread = func(region uint64) bool { return !regions[region] }
	return o
}
