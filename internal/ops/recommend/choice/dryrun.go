package choice

import (
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/repair"
)

// Before check suggests a repair, it makes a dry run of the command that prints nothing.
//
// A dry run ends in one of four ways. It works. It is refused, because of problems that the
// operator has to settle. It fails with another error. Or its outcome is unknown, because it would
// take too long.

// DryRun is how a command would end.
type DryRun struct {
	Plan *plan.Plan // nil if it ends before it has one
	// StoreLoss is the loss summary of mend or tombstone; nil if they know of no loss.
	StoreLoss *loss.Summary
	// Refusals are the problems that the operator would have to settle.
	Refusals []problem.Record
	// Announced has one of the Refusals for each name, as the command's preview groups them.
	Announced []problem.Record
	// Forecast says how long the command would read, with and without --quick.
	Forecast repair.Forecast
	// MetDamage: a dry run with --quick has met damage, and so has begun to read all data.
	MetDamage bool
	// Err is nil if the command would work.
	Err error
}

// UnknownOutcome stands in for a dry run that cannot be made, because stores run. check treats it
// like one that would take too long.
func UnknownOutcome() DryRun { return DryRun{Err: repair.ErrTooLong} }

// IsOutcomeUnknown tells whether the dry run was given up, or never made.
func (r DryRun) IsOutcomeUnknown() bool { return errors.Is(r.Err, repair.ErrTooLong) }

// changesStores tells whether the plan of the command has something to do.
func (r DryRun) changesStores() bool { return r.Plan != nil && r.Plan.Busy() > 0 }

// isRefusedBeforeFullPlan tells whether the command is refused before it has a complete plan. Then
// it may have work to do, although changesStores is false. A plan is incomplete if it has open
// questions (it is not Final), or a problem that --force cannot accept.
func (r DryRun) isRefusedBeforeFullPlan() bool {
	return len(r.Refusals) > 0 &&
		(r.Plan == nil || !r.Plan.Final || slices.ContainsFunc(r.Refusals, isFatal))
}

// Fails tells whether the command would end with an error other than a refusal. Files that cannot
// be read are a failure, even if there are refusals too. An unknown outcome is no failure.
func (r DryRun) Fails() bool {
	isRefusal := len(r.Refusals) > 0 && !errs.Unreadable(r.Err)
	return r.Err != nil && !isRefusal && !r.IsOutcomeUnknown()
}

func isFatal(p problem.Record) bool { return !p.Forceable }
