package look

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/cmd/preview"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/repair"
)

// Before check suggests a repair, it rehearses the command: it makes a dry run that prints nothing.
//
// A rehearsal ends in one of four ways. It works. It is refused, because of problems that the
// operator has to settle. It fails with another error. Or its outcome is unknown, because it would
// take too long.

// rehearsal is how a command would end.
type rehearsal struct {
	plan *plan.Plan // nil if it ends before it has one
	// refusals are the problems that the operator would have to settle.
	refusals []problem.JSON
	// err is nil if the command would work.
	err error
}

// unknownOutcome stands in for a rehearsal that cannot be made, because stores run. check treats it
// like one that would take too long.
func unknownOutcome() rehearsal { return rehearsal{err: repair.ErrTooLong} }

func (r rehearsal) isOutcomeUnknown() bool { return errors.Is(r.err, repair.ErrTooLong) }

// changesStores tells whether the plan of the command has something to do.
func (r rehearsal) changesStores() bool { return r.plan != nil && r.plan.Busy() > 0 }

// isRefusedBeforeFullPlan tells whether the command is refused before it has a complete plan. Then
// it may have work to do, although changesStores is false. A plan is incomplete if it has open
// questions (it is not Final), or a problem that --force cannot accept.
func (r rehearsal) isRefusedBeforeFullPlan() bool {
	isFatal := func(p problem.JSON) bool { return !p.Forceable }
	return len(r.refusals) > 0 &&
		(r.plan == nil || !r.plan.Final || slices.ContainsFunc(r.refusals, isFatal))
}

// fails tells whether the command would end with an error other than a refusal. Files that cannot
// be read are a failure, even if there are refusals too. An unknown outcome is no failure.
func (r rehearsal) fails() bool {
	isRefusal := len(r.refusals) > 0 && !base.Unreadable(r.err)
	return r.err != nil && !isRefusal && !r.isOutcomeUnknown()
}

// lacksRaftDir tells whether the command would end at a store without a raft directory.
func (r rehearsal) lacksRaftDir() bool {
	return r.fails() && base.Advice(r.err).HasFlag("raft-lost")
}

// isWorse tells whether r fails, or has a kind of refusal that the other rehearsal lacks.
func isWorse(r, other rehearsal) bool {
	return r.fails() || slices.ContainsFunc(r.refusals, func(p problem.JSON) bool {
		return !slices.ContainsFunc(other.refusals,
			func(o problem.JSON) bool { return o.Name == p.Name })
	})
}

// rehearsalOptions returns the options of a rehearsal that writes its preview into out.
func (a *App) rehearsalOptions(c *checkRun, command string, out *rehearsal) repair.ClusterOptions {
	return repair.ClusterOptions{Command: command, DryRun: true,
		Rehearsal: &repair.Rehearsal{Patience: a.patience()},
		Plan: plan.Options{PlanID: command + "-rehearsal", Tool: a.Version,
			SafePoint: c.options.SafePoint},
		PD: c.pdReport, Now: c.compareOptions.Now, Threads: a.Threads, Memory: int64(a.Memory),
		Version: a.Version,
		Show: func(s *repair.Summary) {
			// While PD runs, an unknown GC safe point is no refusal. The real command stops PD, and
			// then reads the safe point.
			run := preview.Run{Accepted: map[string]bool{
				unknownSafePoint: c.deployment.Live.hasRunningPD()}}
			out.plan, out.refusals = s.Plan, run.Blocking(preview.Problems(s))
		}}
}

// patience is how long one step of check may read data before a command is suggested. A rehearsal
// ends with repair.ErrTooLong before a step that would take longer.
func (a *App) patience() time.Duration { return cmp.Or(a.Patience, time.Minute) }
