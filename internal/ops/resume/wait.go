package resume

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// waitCondition is a state of the cluster for which run.wait polls.
type waitCondition struct {
	// what is the title of the wait, such as "waiting for all replicas". unit names the things that
	// check counts, such as "regions"; "" shows no count.
	what, unit string
	// total is the full count for the display of progress, unless the first check finds more.
	total int
	// check returns how many things are left; 0 ends the wait. It may also send requests.
	check func(context.Context) (int, error)
	// explain says what the last check has missed, and what people can do.
	explain func() string
	// stall: after this time without progress, go on with a warning; 0: fail after giveUp.
	stall time.Duration
}

const (
	firstPoll, pollEvery, slowestPoll = 50 * time.Millisecond, time.Second, time.Minute
	// A wait without progress explains itself after explainAfter, and then every explainEvery.
	explainAfter, explainEvery = 20 * time.Second, 2 * time.Minute
	// giveUp is the time without progress after which a mandatory wait fails.
	giveUp = 30 * time.Minute
	// maxFailures bounds failures in a row, while PD starts or elects a leader.
	maxFailures = 30
)

// wait calls w.check until nothing is left, and shows the progress. It has no total time limit. It
// gives up only after errors, or if the count has not reached a new low for too long.
//
// Most waits prolong the outage, so a pause is only a twentieth of the time so far, from firstPoll
// to pollEvery. After errors, it doubles. If checks are slow, it is four times as long as a check,
// up to slowestPoll. So a cluster with many regions is asked less often. One slow check does not
// count: a starting PD holds a request until it has a leader.
func (r *run) wait(ctx context.Context, w waitCondition) error {
	var display *progress.Phase
	const noCountYet = -1
	fewestLeft := noCountYet  // the lowest count so far
	lastProgress := r.Now()   // when that count was reached
	explainAt := explainAfter // the time without progress after which the next explanation comes
	failures := 0             // in a row
	var lastTook time.Duration
	for since := r.Now(); ; {
		began := r.Now()
		left, err := w.check(ctx)
		switch {
		case err != nil:
			failures++
			if failures > maxFailures || isPermanent(err) {
				return err
			}
		case left == 0:
			return nil
		default:
			failures = 0
		}
		if display == nil {
			display = progress.Begin(r.fs, w.what)
			defer display.End()
		}
		now := r.Now()
		pause := min(max(now.Sub(since)/20, firstPoll<<failures), pollEvery)
		if took := now.Sub(began); err == nil {
			pause, lastTook = min(max(pause, 4*min(took, lastTook)), slowestPoll), took
		}
		firstCount := fewestLeft < 0
		if err == nil && (firstCount || left < fewestLeft) {
			if firstCount && w.unit != "" {
				fewestLeft = max(left, w.total)
				display.Items(fewestLeft, w.unit)
			}
			// Ignore an interruption here: Sleep reports it below.
			_ = display.Did(int64(max(fewestLeft-left, 0)))
			fewestLeft, lastProgress, explainAt = left, now, explainAfter
		}
		// Without progress, a wait with a stall time ends with a warning, and any other fails.
		switch idle := now.Sub(lastProgress); {
		case err == nil && w.stall > 0 && idle > w.stall:
			r.Say("warning: no progress for %s, so resume continues: %s", w.stall, w.explain())
			r.unmetWaits = append(r.unmetWaits,
				restart.Step{What: "Look at PD: resume has stopped " + w.what,
					Why: w.explain()})
			return nil
		case err == nil && idle > giveUp:
			return &errs.Error{Class: errs.ErrPartial, Op: "resume",
				Reason: fmt.Sprintf("no progress for %s while %s: %s", giveUp, w.what, w.explain()),
				Advice: hint.Words("fix the cause, and run the same command again: it continues")}
		case idle < explainAt: // too early for the next explanation
		case err != nil:
			r.Say("still %s: %v. Check that PD runs", w.what, err)
			explainAt = idle + explainEvery
		default:
			r.Say("still %s: %s", w.what, w.explain())
			explainAt = idle + explainEvery
		}
		if err := r.Sleep(ctx, pause); err != nil {
			return err
		}
	}
}

// isPermanent tells whether it is useless to try again after an error.
func isPermanent(err error) bool {
	return errors.Is(err, errs.ErrInterrupted) || errors.Is(err, errs.ErrUnsupported) ||
		errors.Is(err, errs.ErrPlanMismatch)
}

// Sleep is progress.Sleep with an error that names PD.
func Sleep(ctx context.Context, d time.Duration) error {
	if progress.Sleep(ctx, d) == nil {
		return nil
	}
	return &errs.Error{Class: errs.ErrInterrupted, Op: "interrupted",
		Err: fmt.Errorf("while waiting for PD: %w", context.Cause(ctx))}
}
