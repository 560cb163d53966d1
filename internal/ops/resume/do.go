package resume

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/internal/ops/pdclient"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// doSteps carries out the steps that bring the cluster back to service. For each, it sends the
// requests to PD, waits for their effect, and saves the state file. r.saved is the content of that
// file: all Steps, and how many are Done. So a new run continues where an earlier one has ended.
func (r *run) doSteps(ctx context.Context) error {
	if err := r.awaitSameCluster(ctx); err != nil {
		return err
	}
	if err := r.save(); err != nil {
		return err
	}
	if err := r.pauseInDeployment(ctx); err != nil {
		return err
	}
	r.begun = true
	if !r.Launcher.holds() { // on Kubernetes, the deployment keeps the state
		r.Say("the old settings of PD are in %s: keep this file until resume is done", r.State)
	}
	for r.saved.Done < len(r.saved.Steps) {
		s := r.saved.Steps[r.saved.Done]
		if awaitsReplicas(s) {
			r.freeLinks(ctx)
		}
		switch {
		case s.Automatic(), s.SavesRows, s.Kind == restart.KindIsolate,
			s.Kind == restart.KindStopTasks:
			r.Say("doing: %s", s.What)
		case s.Kind == "", s.Kind == restart.KindJob: // a step for the operator
			r.Say("manual step: %s: %s", s.What,
				strings.ReplaceAll(strings.Join(s.Commands, "; "), ";; ", "; "))
		}
		err := r.beginStep(ctx, s)
		if err != nil && s.Kind == restart.KindRules {
			if postponed := r.postpone(err); postponed {
				continue
			}
		}
		// r.sent counts the steps that may have reached PD. After an I/O error, PD may have done
		// the step, and only its answer is lost.
		if err == nil || errors.Is(err, errs.ErrIO) {
			r.sent = r.saved.Done + 1
		}
		if err != nil {
			return adviseRerun(err)
		}
		if err := r.awaitEffect(ctx, s); err != nil {
			return adviseRerun(err)
		}
		if err := r.awaitSameCluster(ctx); err != nil { // PD may have restarted meanwhile
			return adviseRerun(err)
		}
		r.saved.Done++
		progress.Unwind(r.fs) // allows writing the state file even after an interrupt
		if err := r.save(); err != nil {
			return adviseRerun(err)
		}
	}
	r.freeLinks(ctx)
	progress.Unwind(r.fs)
	r.saved.Finished = r.Now().UTC().Format(time.RFC3339)
	return r.save()
}

// beginStep sends the requests of a step, as soon as PD is ready for them. If a temporary setting
// of another tool blocks them, it waits until that expires.
//
// Before TiKV starts, PD must refuse the lost stores. PD does so once they are tombstones, but that
// takes time. KindStrictLabels is a shortcut: it gives them an unknown label, and switches
// strictly-match-label on. If PD rejects the shortcut, beginStep waits for the tombstones instead.
// KindAnyLabels switches the setting off, so it is sent only if all lost stores are tombstones.
func (r *run) beginStep(ctx context.Context, s restart.Step) error {
	switch s.Kind {
	case restart.KindReplace: // awaitEffect sends these requests, as often as needed
		return nil
	case restart.KindIsolate:
		return r.pd.Isolate(ctx, r.saved.ClusterID)
	case restart.KindStopTasks:
		return r.pauseTasks(ctx, s)
	case restart.KindSaveRows:
		return r.saveRows(ctx, &r.saved.Steps[r.saved.Done])
	case restart.KindRestore:
		return r.restoreReplicas(ctx, s)
	case restart.KindAnyLabels:
		if ok, err := r.awaitAllTombstones(ctx, s.Stores); !ok || err != nil {
			return err
		}
	}
	err := r.send(ctx, s)
	if blockingTTLSetting(err) != "" {
		err = r.wait(ctx, r.retryUntilTTLExpires(s))
	}
	var refusal *pdclient.Refusal
	if s.Kind == restart.KindStrictLabels && errors.As(err, &refusal) {
		r.Say("%v. So TiKV must wait for the tombstones", refusal)
		return r.wait(ctx, r.untilTombstones(s.Stores))
	}
	return err
}

// adviseRerun gives the error of a step the advice to run the same command again.
func adviseRerun(err error) error {
	const next = "run the same command again: it continues"
	switch {
	case errors.Is(err, errs.ErrPartial),
		errors.As(err, new(refusedStart)) && errors.Is(err, errs.ErrProblems):
		return err
	case errors.Is(err, errs.ErrInterrupted):
		return &errs.Error{Class: errs.ErrInterrupted, Op: "interrupted",
			Advice: hint.Words(next)}
	}
	return &errs.Error{Class: errs.ErrPartial, Op: "resume", Err: err, Advice: hint.Words(next)}
}

// send sends the requests of a step, and returns the first error. After an error, it sends only the
// requests marked Always. Once begun, it ignores an interrupt, because requests can come in pairs.
// For example, one marks PD as recovering from a snapshot, and a later one must remove that mark.
func (r *run) send(ctx context.Context, s restart.Step) error {
	if err := ctx.Err(); err != nil {
		return &errs.Error{Class: errs.ErrInterrupted, Op: "interrupted", Err: err}
	}
	var firstErr error
	for _, q := range s.Requests {
		if firstErr == nil || q.Always {
			_, err := r.pd.Send(context.WithoutCancel(ctx), q)
			firstErr = cmp.Or(firstErr, err)
		}
	}
	if isRefusedWith(firstErr, restart.TooFarAhead) {
		return &errs.Error{Class: errs.ErrPartial, Op: "resume", Err: firstErr,
			Advice: hint.Words(strings.Join(s.Warnings, "; ") + "; then run the same command " +
				"again")}
	}
	return firstErr
}

// isRefusedWith tells whether PD has refused a request with some words. It has no error codes.
func isRefusedWith(err error, words string) bool {
	refusal, ok := errors.AsType[*pdclient.Refusal](err)
	return ok && strings.Contains(refusal.Text, words)
}

// indexOfStart returns the index of the step that starts TiKV.
func indexOfStart(steps []restart.Step) int {
	return slices.IndexFunc(steps, func(s restart.Step) bool { return s.Kind == restart.KindStart })
}

// postpone moves a change of placement rules after the start of TiKV, if PD refuses it because no
// registered store fits. It returns whether it has moved the current step.
func (r *run) postpone(err error) bool {
	state := r.saved
	start := indexOfStart(state.Steps)
	if start < state.Done || !isRefusedWith(err, "can not match any store") {
		return false
	}
	s := state.Steps[state.Done]
	state.Steps = slices.Insert(slices.Delete(state.Steps, state.Done, state.Done+1), start, s)
	return true
}

// awaitEffect waits until PD shows the effect of a step whose requests are sent.
func (r *run) awaitEffect(ctx context.Context, s restart.Step) error {
	switch s.Kind {
	case restart.KindLeader, restart.KindIsolate:
		return r.reelectPDLeader(ctx)
	case restart.KindCancelScaleIn:
		return r.wait(ctx, r.admitUntilAccepted(s.Stores))
	case restart.KindTombstone:
		// With strict labels, PD refuses the lost stores at once, so TiKV need not wait.
		if !restart.Has(r.saved.Steps, restart.KindStrictLabels) {
			return r.wait(ctx, r.untilTombstones(s.Stores))
		}
	case restart.KindStart:
		if err := r.wait(ctx, r.admitUntilAccepted(s.Stores)); err != nil {
			return err
		}
		if err := r.awaitClients(ctx); err != nil {
			return err
		}
		if err := r.startTiKV(ctx, s.Stores); err != nil {
			return err
		}
		for _, w := range s.Warnings {
			r.Say("careful: %s", w)
		}
		return r.wait(ctx, r.untilAllKeysHaveLeaders())
	case restart.KindStartClients:
		return r.retryAtEnd(ctx, s, r.startClients(ctx, s))
	case restart.KindReplace:
		if err := r.wait(ctx, r.removePeersUntilGone(s)); err != nil {
			return err
		}
		fallthrough
	case restart.KindComplete:
		// A destroyed peer never catches up, and a destroyed learner never becomes a voter. So the
		// step that removes them does the waiting.
		if !restart.Has(r.saved.Steps[r.saved.Done+1:], restart.KindReplace) {
			return r.wait(ctx, r.untilReplicated())
		}
	}
	return nil
}

// The check of a waitCondition returns how many things are left to wait for.
const leaderMissing, leaderElected = 1, 0

// reelectPDLeader revokes the lease of PD's leader, and waits until a leader has a new lease.
func (r *run) reelectPDLeader(ctx context.Context) error {
	old, err := r.pd.Lease(ctx)
	if err == nil && old != 0 {
		err = r.pd.Revoke(ctx, old)
	}
	if err != nil {
		return err
	}
	err = r.wait(ctx, waitCondition{what: "waiting for a new PD leader",
		check: func(ctx context.Context) (int, error) {
			lease, err := r.pd.Lease(ctx)
			if lease == 0 || lease == old {
				return leaderMissing, err
			}
			return leaderElected, err
		},
		explain: func() string { return "only a new leader reads the raised ids. Restart PD" }})
	if err != nil {
		return err
	}
	return r.awaitPDLeader(ctx)
}

// awaitPDLeader waits until PD has a leader. Without a majority of its members, PD does not answer
// at all.
func (r *run) awaitPDLeader(ctx context.Context) error {
	var silence error // why the last request has got no answer
	return r.wait(ctx, waitCondition{what: "waiting for a PD leader",
		check: func(ctx context.Context) (int, error) {
			ready, err := r.pd.Ready(ctx)
			if ready {
				return leaderElected, err
			}
			// On Kubernetes, a pod may need minutes until it listens, and so may the operator. So
			// do not count the error as a failure, of which wait allows only a few.
			if (r.Launcher.holds() || r.awaitsIsolatedPD) && !isPermanent(err) {
				silence, err = err, nil
			}
			return leaderMissing, err
		},
		explain: func() string {
			if silence != nil {
				return silence.Error() + ". If that lasts, read the log of PD"
			} else if r.Launcher.holds() {
				return "if that lasts, read the log of PD"
			}
			return hint.Say("PD needs a majority of its members. If the other members still " +
				"have their disks, start them, too. If they are permanently lost, stop PD, and " +
				"follow the first steps of: `inspect --pd-steps PD-DIR… DIR…`").String()
		}})
}

// withAddresses names stores. If they are few, and PD knows them all, it adds their addresses.
// It says "last seen", because a copy of the cluster starts at other addresses.
func (r *run) withAddresses(ids []uint64) string {
	const few = 6
	var addresses []string
	for _, id := range ids {
		for _, s := range r.pdStores {
			if s.ID == id {
				addresses = append(addresses, s.Address)
			}
		}
	}
	if r.saved.OldStores != nil || len(ids) > few || len(addresses) < len(ids) {
		return humanize.Stores(ids)
	}
	return humanize.Stores(ids) + ", last seen at " + strings.Join(addresses, ", ")
}
