package repair

import (
	"context"
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// An operator may run the same command twice. The driver then continues the earlier repair if it
// was interrupted, and changes nothing if it is finished.

// findPlanToContinue returns the plan that is given, or that of an interrupted run in the undo
// files of fenced stores; nil if there is none.
func (d *driver) findPlanToContinue(ctx context.Context) (p *plan.Plan, err error) {
	if p := d.options.Given; p != nil {
		d.options.Plan.ToTS = p.ToTS
		return p, nil
	}
	o := d.options.Plan
	args := agent.Arguments{ToTS: o.ToTS, Consistent: o.Consistent, ByHand: o.ByHand(),
		FailedStores: slices.Compact(slices.Sorted(slices.Values(o.FailedStores)))}
	if err := rpc.Each(ctx, d.stores, rpc.InTurn,
		func(ctx context.Context, _ int, s *clusterStore) (err error) {
			if !d.isReadOnly(s) {
				s.earlier, err = agent.FindEarlier.Of(ctx, s,
					agent.Rerun{Job: d.job(s), Arguments: args})
			}
			return err
		}); err != nil {
		return nil, err
	}
	for _, s := range d.stores {
		e := s.earlier
		if e.Finished != nil { // FindEarlier has just finished an interrupted mend
			return nil, &endOfMend{result: e.Finished}
		}
		if e.Unfinished {
			stored, err := agent.StoredPlan(ctx, s, e.PlanID)
			if err != nil {
				return nil, err
			}
			d.options.Say("continuing plan %s, found in %s", e.PlanID, s.Dir())
			d.options.Plan.ToTS = stored.ToTS
			return stored, nil
		}
	}
	return nil, nil
}

// detectFinishedRepair looks for a plan with the same arguments that is done and released on every
// store, and puts it into the result. It does not count if a store has changed since, or if this
// run has found a fault: the earlier one may have run with --quick.
func (d *driver) detectFinishedRepair(ctx context.Context) error {
	i := slices.IndexFunc(d.stores, func(s *clusterStore) bool { return s.earlier.PlanID != "" })
	if i < 0 || d.options.Plan.Examination.HasFindings() ||
		slices.ContainsFunc(d.stores, func(s *clusterStore) bool { return s.Damaged }) {
		return nil
	}
	// The earlier plan must have exactly the given stores.
	p, err := agent.StoredPlan(ctx, d.stores[i], d.stores[i].earlier.PlanID)
	if errors.Is(err, errs.ErrCorrupt) { // like a repair whose undo files were discarded
		return nil
	}
	if err != nil {
		return err
	}
	notGiven := func(part plan.StorePlan) bool { return d.store(part.StoreID) == nil }
	if len(p.Stores) != len(d.stores) || slices.ContainsFunc(p.Stores, notGiven) {
		return nil
	}
	// Each store must still be as that plan has left it.
	changed := make([]bool, len(d.stores))
	err = rpc.Each(ctx, d.stores, d.options.Threads,
		func(ctx context.Context, i int, s *clusterStore) error {
			part, e := p.Store(s.StoreID), s.earlier
			if part.Idle() && e.PlanID == "" {
				// An idle store may have no undo files. It must then be as it was before the plan.
				e = agent.Earlier{PlanID: p.PlanID, After: part.Fingerprint}
			}
			current, err := agent.Fingerprint.Of(ctx, s, rpc.Empty{})
			changed[i] = s.ClusterID != p.ClusterID || e.PlanID != p.PlanID || current != e.After
			return err
		})
	if err != nil {
		return err
	}
	if !slices.Contains(changed, true) {
		d.plan = p
		d.result.Plan, d.result.PlanID = p, p.PlanID
		d.result.DoneBefore = true
	}
	return nil
}
