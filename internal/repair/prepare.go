package repair

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/problem"
)

// This file has the step between planning and writing. Each store gets the plan, makes its changes
// in its view, and returns a preview. A store keeps its planned rewind until it writes it, so it
// reads its rows only once.
//
// The step can show that the plan keeps an unusable replica. The driver then notes the replica in
// the planner's options, and errAgain makes it plan again.

// prepare lets all stores prepare their parts, runs the loss check, and collects the previews. It
// completes the options with which Run then writes the stores.
//
// A refusal is not returned as an error, but put into run.Refused. So Run still shows the plan to
// the operator before it fails.
func (d *driver) prepare(ctx context.Context, run *Options) error {
	if d.mode.fromFiles && !d.plan.Final {
		return nil // `plan` must wait until the stores have answered the planner's questions
	}
	// Refuse before any row is read, unless the loss check's results may still unblock the plan.
	if isBlockedForGood(d.plan) && d.mustRefusePlan() {
		run.Refused = d.planRefusal()
		if !d.previewsDespiteRefusal() {
			return nil
		}
	}
	run.Force = acceptedProblems(d.plan.Forced, d.options.Plan.Forced)
	if err := d.prepareMembers(ctx, run); err != nil {
		return err
	}
	if d.skipsLossCheck = !d.hasTimeForLossCheck(); !d.skipsLossCheck {
		if err := d.runLossCheck(ctx); err != nil {
			return err
		}
	}
	if d.mustRefusePlan() { // the loss check has not unblocked it
		run.Refused = d.planRefusal()
		if !d.previewsDespiteRefusal() {
			d.members = nil
			return nil
		}
	}
	return d.preview(ctx, run)
}

// mustRefusePlan tells whether a new plan has a problem that the operator has not accepted. In a
// mend, the refusal is left to the store.
func (d *driver) mustRefusePlan() bool {
	return len(d.plan.Blocking()) > 0 && !d.mode.planIsFixed && !d.mode.isMend
}

// planRefusal returns the error for a blocked plan.
func (d *driver) planRefusal() error {
	first := d.plan.Blocking()[0]
	return &errs.Error{Class: errs.ErrProblems, Op: d.options.Command,
		Reason: first.Name + ": " + first.What + "; nothing was written",
		Advice: first.NextStep()}
}

// previewsDespiteRefusal tells whether the stores preview a blocked plan. The dry run of a rewind
// does that, to show what would be lost.
func (d *driver) previewsDespiteRefusal() bool {
	dryRewind := d.options.DryRun && d.plan.ToTS != 0
	return dryRewind && d.plan.Final && d.plan.Blocking()[0].Severity != problem.Fatal
}

// acceptedProblems returns the problems that the operator accepted, when planning or now.
func acceptedProblems(planned, now []string) map[string]bool {
	out := map[string]bool{}
	for _, name := range slices.Concat(planned, now) {
		out[name] = true
	}
	return out
}
