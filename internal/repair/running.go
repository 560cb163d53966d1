package repair

import (
	"context"
	"errors"
	"math"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// This file lets the driver plan and preview a repair on stores that still run, so that the code
// which would refuse after the stop refuses before it.
//
// Running stores are read at different moments, so their replicas can seem to differ, and their
// logs can seem damaged. That must not keep the operator from a repair. So a refusal counts only if
// it is of a kind that neither these moments nor the stop can change.

// DryRun adds the refusals of a dry run of recover or reset to out. o are the options of the
// repair, with Silent for its Patience. The error is one with which the repair would end.
func (r Running) DryRun(ctx context.Context, stores []rpc.Client, o ClusterOptions,
	out *Outlook) error {
	reading, retries := readingForNewPlan(&o)
	refusesDamage := reading == agent.ReadStrict && !retries
	o.PD = []*report.PDReport{{ClusterID: r.PD.ClusterID, Stores: r.PD.Stores, Regions: r.PDRegions,
		SafePoint: r.PD.GCSafePoint, GCNeverRan: r.PD.GCSafePoint == 0}}
	o.Plan.TiFlashStores = append(pdstate.TiFlashIDs(r.PD.Stores), o.Plan.TiFlashStores...)

	d := newDriver(stores, whileRunning(o))
	defer d.close()
	err := d.previewRunning(ctx)
	if refusesDamage && errors.Is(err, errs.ErrCorrupt) {
		// A file that TiKV was writing does not fail twice at the same place.
		d.close()
		if again := newDriver(stores, whileRunning(o)).previewRunning(ctx); again != nil &&
			again.Error() == err.Error() {
			return err
		}
	}
	if err != nil {
		d.options.Step("the dry run on the running stores has ended early: %v", err)
	}
	out.IsIncomplete = err != nil || d.plan.ToTS != 0 && d.result.Loss == nil
	if d.plan == nil || d.result.DoneBefore {
		return errs.Interrupted(ctx)
	}
	found := slices.Clone(d.plan.Problems)
	for _, m := range d.members {
		found = problem.Merge(found, m.Problems)
	}
	if d.result.Loss != nil {
		found = problem.Merge(found, d.result.Loss.Listed)
	}
	out.Problems = problem.Merge(out.Problems, selectProblems(found, r.listLastingKinds()...))
	if r.LosesStores {
		d.summarizeLoss()
		out.Loss = d.plan.LossSummary
	}
	if err := errs.Interrupted(ctx); err != nil {
		return err
	}
	return d.findFullDisk(ctx, o.DeletedRows.File == "")
}

// whileRunning returns the options of a dry run that reads little, and accepts running stores.
func whileRunning(o ClusterOptions) ClusterOptions {
	o.DryRun, o.Quick, o.Plan.Running = true, true, true
	o.DeletedRows = deletedrows.Options{File: deletedrows.None}
	return o
}

// previewRunning makes the plan, and the previews of its rewind. It skips the loss check, which
// needs replicas of one moment. Only the previews have a time limit: GC may pass T meanwhile.
func (d *driver) previewRunning(ctx context.Context) error {
	limited := d.options.Silent
	d.options.Silent = &Silent{Patience: math.MaxInt64}
	ctx, run := rpc.WithSay(ctx, d.options.Step), new(Options)
	err := d.repeat(ctx, func() error { return d.findPlan(ctx) })
	if err != nil || d.result.DoneBefore {
		return err
	}
	isFatal := func(p problem.Record) bool { return p.Severity == problem.Fatal }
	if d.plan.ToTS == 0 || !d.plan.Final || slices.ContainsFunc(d.plan.Blocking(), isFatal) {
		return nil
	}
	d.options.Silent = limited
	if err := d.limitReading(); err != nil {
		return err
	}
	run.Force = acceptedProblems(d.plan.Forced, nil)
	if err := d.prepareMembers(ctx, run); err != nil {
		return err
	}
	return d.preview(ctx, run)
}

// listLastingKinds returns the problems that running stores show as they would after their stop.
func (r Running) listLastingKinds() []problem.Problem {
	kinds := []problem.Problem{new(problem.Unsupported), new(problem.MissingReport),
		new(problem.MultiStore), new(problem.BadOverride), new(problem.PanicMark),
		new(problem.Flashback), new(problem.PartialRewind), new(problem.RawData),
		// The stop can move a consistent T by seconds, which hardly changes the number of rows.
		new(problem.MostRowsLost), new(problem.NothingLeft)}
	if r.Plan.ToTS != 0 {
		kinds = append(kinds, new(problem.RewoundBefore))
		kinds = append(kinds, problemsAtT...)
	}
	if r.LosesStores { // these concern regions without a quorum, which no longer change
		kinds = append(kinds, new(problem.Hole), new(problem.LostSchema), new(problem.StaleCopy),
			new(problem.CertainLoss), new(problem.RecreatedRegion))
	}
	return kinds
}

// findFullDisk returns the refusal of a store that has no room for its rewind. keepsRows is the
// argument of agent.CheckSpace.
func (d *driver) findFullDisk(ctx context.Context, keepsRows bool) error {
	for _, m := range rewoundMembers(d.members) {
		if p := m.Preview; p.SpaceFree < 0 || p.SpaceNeeded+p.SpaceHeld <= p.SpaceFree {
			continue
		}
		if err := agent.CheckSpace.Do(ctx, m, keepsRows); err != nil &&
			!transport.Unreachable(err) {
			return err
		}
	}
	return nil
}

// PrecheckApply fails if a store that may be running does not match the plan o.Given. No stop can
// make it match again.
func PrecheckApply(ctx context.Context, store rpc.Client, o ClusterOptions) error {
	if o.Given.Heals() { // it describes the stores as they are after a search for damage
		return nil
	}
	if _, err := Apply(ctx, store, whileRunning(o)); errors.Is(err, errs.ErrPlanMismatch) {
		return err
	}
	return errs.Interrupted(ctx)
}
