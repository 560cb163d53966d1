package resume

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/ops/pdclient"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// resume halts PD's scheduling by changing its settings, and restores them at the end. This file
// handles the exceptions: another tool has a temporary setting in the way, the old values are lost,
// or the run ends early.

// blockingTTLSetting returns the setting because of which PD has refused a change: somebody has set
// it with ttlSecond, as BR and Lightning do (tikv/pd release-8.5 server/api/config.go). Else it
// returns "".
func blockingTTLSetting(err error) (setting string) {
	if no := new(pdclient.Refusal); errors.As(err, &no) {
		_, setting, _ = strings.Cut(no.Text, "need to clean up TTL first for ")
	}
	return setting
}

// retryUntilTTLExpires returns a condition whose check sends a step again, until no temporary
// setting is in its way. Such settings survive a restart of PD.
func (r *run) retryUntilTTLExpires(s restart.Step) waitCondition {
	var setting string
	return waitCondition{what: "waiting until PD's temporary settings expire",
		check: func(ctx context.Context) (int, error) {
			err := r.checkCluster(ctx)
			if err == nil {
				err = r.send(ctx, s)
			}
			if setting = blockingTTLSetting(err); setting != "" {
				return 1, nil // check counts the things left to wait for; 0 ends the wait
			}
			return 0, err
		},
		explain: func() string {
			end := restart.Curl(r.pd.URL(),
				pdstate.Request{Method: "POST", Path: "config?ttlSecond=0",
					Body: fmt.Sprintf(`{%q:0}`, setting)})
			return fmt.Sprintf("a tool such as BR or Lightning has set %s for some time. Stop "+
				"that tool. To end the setting now: %s", setting, r.adaptCurl(end)[0])
		}}
}

// findOriginalLimits returns the scheduling limits to restore if an earlier run has halted PD, and
// the state file with the old limits is missing. live is the current, halted state of PD. earlier
// are older readings of PD, and may be nil. The first one that is not halted is the result. Without
// any, findOriginalLimits warns, and returns live with PD's default limits. replaced are
// then the limits of live, which the operator may have chosen.
func (r *run) findOriginalLimits(live *pdstate.ClusterState,
	earlier ...*pdstate.ClusterState) (original *pdstate.ClusterState, replaced []pdstate.Limit) {
	for _, s := range earlier {
		if s != nil && !restart.Halted(s) {
			return s, nil
		}
	}
	r.Say("warning: PD's schedule limits are 0, so it gets its default ones. Either you have set "+
		"them, or an unfinished resume has, and its %s is missing. If you have that file, "+
		"specify it with --state", r.State)
	defaults := *live
	defaults.Limits = restart.DefaultLimits()
	return &defaults, live.Limits
}

// findChangedSettings returns the settings of PD that differ from their values before the first
// run, and the commands that restore them. r.saved, the state file, has the old values. The
// function also works after Ctrl-C has cancelled ctx.
func (r *run) findChangedSettings(ctx context.Context) restart.Changed {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	current, err := r.pd.Settings(ctx)
	if err != nil || current.ClusterID != r.saved.ClusterID {
		// PD does not answer, or belongs to another cluster. With nil, Compare lists all settings
		// that may have changed.
		current = nil
		if r.saved.Finished != "" {
			// All steps are done, so PD has its old values back. Only strictly-match-label stays on
			// while a lost store is no tombstone yet.
			current = r.saved.oldSettings()
			current.StrictLabels = r.staysStrict
		}
	}
	stepsSent := max(r.sent, r.saved.Done) // by this run, or by an earlier one
	old := r.saved.oldSettings()
	if r.saved.Finished != "" && r.saved.ReplacedLimits != nil {
		old.Limits = r.saved.ReplacedLimits // PD's defaults are not its original settings
	}
	c := restart.Compare(r.pd.URL(), old, current, r.saved.Steps, stepsSent)
	// Unfinished runs for other plans may have left changes, too.
	c.Add(r.saved.Earlier)
	c.Restore = r.adaptCurl(c.Restore...)
	return c
}

// addRestoreAdvice adds to the error of an unfinished run how to get PD's old settings back.
// It changes the advice inside err, and sets r.res.Changed. An error that is no errs.Error stays as
// it is.
func (r *run) addRestoreAdvice(ctx context.Context, err error) error {
	var e *errs.Error
	if !errors.As(err, &e) {
		return err
	}
	c := r.findChangedSettings(ctx)
	r.res.Changed = c
	if len(c.Settings) == 0 {
		e.Advice = hint.Say("%s\nPD's original settings are restored.", errs.Advice(err))
		return err
	}
	verb := "differ"
	if c.Unread { // PD's current settings are unknown
		verb = "may differ"
	}
	e.Advice = hint.Say("%s\nThese PD settings %s from before the repair: %s. If you do not "+
		"continue, restore them:\n  %s", errs.Advice(err), verb, strings.Join(c.Settings, ", "),
		strings.Join(c.Restore, "\n  "))
	return err
}

// adaptCurl returns commands as the operator of a deployment must type them.
func (r *run) adaptCurl(commands ...string) []string {
	if r.AdaptCurl != nil {
		r.AdaptCurl(commands)
	}
	return commands
}
