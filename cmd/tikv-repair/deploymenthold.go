package main

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/cmd/look"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/internal/deploy"
	"github.com/tikv-repair/tikv-repair/plan/restart"
	"github.com/tikv-repair/tikv-repair/repair/backup"
	"github.com/tikv-repair/tikv-repair/resume"
)

// Some deployments stop the servers of a repair themselves, and hold them until resume: see
// deploy.State. This file begins and ends such a hold.

// stopsServers tells whether the run has a deployment that stops its servers itself. t may be nil.
func (t *deployed) stopsServers() bool { return t != nil && t.State().Stops }

// isHolding tells whether such a deployment keeps servers stopped now. t may be nil.
func (t *deployed) isHolding() bool { return t.stopsServers() && t.State().Holds }

// command returns a command for the deployment, without other arguments.
func (t *deployed) command(name string) advice.Text {
	return advice.Text{{Command: append([]advice.Arg{{Text: name}}, t.Flag.Args()...)}}
}

// changesServerFiles tells whether a command changes files that a server has open.
func changesServerFiles(cmd *cobra.Command) bool {
	return cmd.Flag("yes") != nil && !isSet(cmd, "dry-run") && !isSet(cmd, "space") &&
		cmd.Name() != "resume" && cmd.Name() != "discard"
}

// selectAndStop selects the nodes of a command, and stops their servers if it needs that. It
// reaches them before it stops any, so that a forgotten lost node costs no outage.
func (a *app) selectAndStop(cmd *cobra.Command, d deploy.Deployment, args []string) error {
	failed := slices.Clone(*listFlag(cmd, "failed-stores"))
	if err := a.selectNodes(cmd, d, args); err != nil {
		return err
	}
	needed, err := a.needsStop(cmd)
	if !needed || err != nil {
		return err
	}
	scope := a.deployed.scope()
	// Its --without is for this run.
	if state := d.State(); state.Holds && !a.deployed.recordsLeftOut {
		scope.Out = state.Scope.Out
	}
	stop, err := d.Stop(cmd.Context(), scope)
	if stop.Do == nil || err != nil {
		return err
	}
	if len(stop.Effects) == 0 { // only its record changes
		return stop.Run(cmd.Context())
	}
	if err := a.deployed.checkValues(cmd); err != nil {
		return err
	}
	a.showChanges(cmd.Name()+" first makes these changes. No data changes yet:", stop)
	if err := a.confirm(cmd.Name(), "Stop these servers?", isSet(cmd, "yes")); err != nil {
		return err
	}
	if err := a.Disconnect(); err != nil {
		return err
	}
	if err := stop.Run(cmd.Context()); err != nil {
		return err
	}
	// The stopped servers are reached in another way, and tell more.
	*listFlag(cmd, "failed-stores") = failed
	return a.selectNodes(cmd, d, args)
}

// needsStop tells whether the servers of a command must be stopped. It refuses a command for which
// they would be stopped in vain.
func (a *app) needsStop(cmd *cobra.Command) (bool, error) {
	t := a.deployed
	state := t.State()
	switch name := cmd.Name(); {
	case !state.Stops: // people stop the servers
		return changesServerFiles(cmd), nil
	case name == "resume":
		// resume stops nothing for a part of the cluster, or after it has begun to start servers.
		if !t.entireCluster || isSet(cmd, "dry-run") || state.HasStarted(deploy.PD) ||
			state.Finishing {
			return false, nil
		}
		// PD may need a revival. Without a reason for that, resume stops nothing that serves.
		_, lacksMajority := a.findLostMajority(cmd.Context())
		if lacksMajority || len(state.Running.Of(deploy.Servers...)) == 0 {
			return true, nil
		}
		if state.Holds {
			return false, nil
		}
		return false, &base.Error{Class: base.ErrUsage, Op: name,
			Reason: t.Name + " runs, and no repair has stopped a server",
			Advice: t.command("check")}
	case (name == "undo" || name == "release") && len(state.Running.Among(t.given)) > 0:
		// A stop is worthwhile only if a repair is mixed, or can still be undone. undo then always
		// needs it. release needs it only for a mixed repair whose servers are not held.
		s := a.State(cmd.Context(), a.TryReach(t.given.Dirs()))
		if s.Mixed() || s.Phase == backup.Done {
			return name == "undo" || (!state.Holds && s.Mixed()), nil
		}
		return false, &base.Error{Class: base.ErrPlanMismatch, Op: name,
			Reason: s.String() + "; nothing was stopped", Advice: t.command("status")}
	case name == "release": // it only takes the fences away
		return false, nil
	}
	return changesServerFiles(cmd), nil
}

// checkValues finds the mistakes in a command line that need no store. The command itself would
// find them only after its servers have stopped.
func (t *deployed) checkValues(cmd *cobra.Command) error {
	// The names of nodes have become addresses by now. So each value must be an id or an address.
	for _, name := range *listFlag(cmd, "failed-stores") {
		if _, err := strconv.ParseUint(name, 10, 64); err != nil &&
			!strings.ContainsAny(name, ".:") {
			return t.unknownNodeError(name)
		}
	}
	if f := cmd.Flag("to-ts"); f != nil {
		switch value := f.Value.String(); {
		case value == "" && cmd.Name() == "reset":
			return look.MissingTime("to-ts")
		case value != "" && value != console.Consistent && value != look.MinResolvedTS:
			_, err := look.ParseT("to-ts", value)
			return err
		}
	}
	return nil
}

func (a *app) showChanges(title string, changes ...deploy.Change) {
	var d console.Doc
	addChanges(d.Section("%s", title), changes...)
	d.Gap()
	a.ShowDoc(&d)
}

func addChanges(d *console.Doc, changes ...deploy.Change) {
	for _, c := range changes {
		for _, line := range c.Commands {
			d.Verbatim(line)
		}
		for _, effect := range c.Effects {
			d.Line("%s", effect)
		}
	}
}

// confirm asks a question, and fails unless the answer is yes.
func (a *app) confirm(command, question string, yes bool) error {
	if ok, err := a.Ask(question, yes); ok || err != nil {
		return err
	}
	return &base.Error{Class: base.ErrDeclined, Op: command,
		Reason: "you did not answer yes; nothing was changed"}
}

// remindOfHold says that servers stay stopped, unless the result of the command does.
func (a *app) remindOfHold(cmd *cobra.Command) {
	t := a.deployed
	if t.isHolding() && changesServerFiles(cmd) && !a.ResultSays(advice.Program+" resume") {
		a.Say("the servers stay stopped until you type: %s", t.command("resume"))
	}
}

// argsAfterHold returns the arguments of a command. While only some servers are held, resume gets
// the held nodes as its arguments. So do status, undo and discard, if they have none.
func (t *deployed) argsAfterHold(cmd *cobra.Command, args []string) ([]string, error) {
	state := t.State()
	switch name := cmd.Name(); {
	case !state.Holds:
		return args, nil
	case name == "resume" && cmd.Flags().Changed("plan"):
		return nil, console.Usagef("resume finds the plan on the stores: leave --plan out")
	case name == "resume" && state.Scope.Whole:
		return nil, nil
	case name == "resume", len(args) == 0 && !state.Scope.Whole && name != "clean" &&
		slices.Contains(afterRepair, name):
		return state.Scope.Nodes.IDs(), nil
	}
	return args, nil
}

// leaveOutOfHold leaves out the same nodes as the command that began the hold. It does nothing for
// check, recover and reset: for a new repair, the operator has to name these nodes again.
func (t *deployed) leaveOutOfHold(cmd *cobra.Command) {
	if !t.recordsLeftOut && cmd.Name() != "check" {
		out := t.State().Scope.Out
		if len(t.chosen.Without(out)) == 0 { // the command is about these
			out = out.Without(t.chosen)
		}
		t.implied = append(t.implied, t.leaveOut(out, "no part of the repair")...)
	}
}

// withHold returns the state of a repair, with the next step for servers that are held.
func (t *deployed) withHold(s backup.State) backup.State {
	if t.stopsServers() && !t.isHolding() && s.Phase == backup.Untouched && len(s.NotReached) > 0 {
		s.Next = t.command("check") // no repair has begun, so the missing stores hide none
	}
	// A mixed repair, or another run at work, keeps its own next step.
	if !t.isHolding() || s.Mixed() || len(s.Busy) > 0 {
		return s
	}
	state, resume := t.State(), t.command("resume")
	switch {
	case state.Finishing || len(state.Held) < len(state.Scope.Nodes):
		// resume has begun to start the servers.
		s.Resuming = true
		s.Next = advice.Say("%s; until it has ended, servers may be stopped, and PD may replace no "+
			"lost replica", resume)
	case s.Next.Suggests("resume") || s.Next.Suggests("recover"): // that step is right
	case s.Phase == backup.Done:
		s.Next = advice.Say("%s; the servers stay stopped until then; to go back: %s", resume, s.Undo)
	case s.Phase == backup.Undone:
		s.Next = advice.Say("%s; the servers stay stopped until then, so you can also try another "+
			"repair", resume)
	default:
		check := t.command("check")
		if !state.Scope.Whole {
			check = advice.Say("`check %D`", state.Scope.Nodes.Dirs())
		}
		s.Next = advice.Say("%s; a repair has stopped the servers, and has changed no store; to let "+
			"them go as they are: %s", check, resume)
	}
	return s
}

// describeLive tells check about the servers that run.
func (a *app) describeLive(ctx context.Context) *look.Live {
	t := a.deployed
	state := t.State()
	live := &look.Live{Running: state.Running.Dirs(), Holds: state.Holds, HasMoved: t.HasMoved,
		Curl: t.Curl(t.firstMember()), Outside: state.Outside}
	if !t.entireCluster {
		return live
	}
	// The files of a running PD cannot be read.
	for n, m := range a.askMembers(ctx, t.given.Of(deploy.PD)) {
		if m.State == resume.MemberRunning {
			t.given, live.PDRuns = t.given.Without(deploy.Nodes{n}), true
		}
	}
	if live.PDRuns && a.askRunningPD(ctx).ClusterID != 0 {
		live.PD = t.livePD
	}
	return live
}

// isEnding tells whether resume has done its work on PD, and only the end of the hold is left.
func (t *deployed) isEnding() bool {
	state := t.State()
	return state.Finishing || state.HasStarted(deploy.TiKV) && resume.ResultOf(state.Resume) != nil
}

// stateReleased is the state of a resume that has only let held servers go.
const stateReleased = "released"

// endHold lets held servers go. After a repair, these are the clients that have waited for the
// steps of people: first TiDB, and in another run the others.
func (a *app) endHold(ctx context.Context, dryRun, yes bool) (*resume.Result, error) {
	t, state := a.deployed, a.deployed.State()
	res := &resume.Result{State: stateReleased, Steps: []restart.Step{}, Left: []restart.Step{}}
	title, change := "No repair waits for resume. It only makes these changes:", t.Finish(nil)
	if done := resume.ResultOf(state.Resume); done != nil && state.HasStarted(deploy.TiKV) {
		res.ClusterID, res.Left = done.ClusterID, done.Left
		t.spellRequests(res)
		title = "TiKV serves. resume now makes these changes:"
		tidb := t.clientsToStart(deploy.EarlyClients...).Among(state.Held)
		late := t.clientsToStart(deploy.LateClients...).Among(state.Held)
		switch {
		case len(tidb) > 0:
			title = "Keep applications from connecting to TiDB. resume now makes these changes:"
			if len(late) > 0 {
				change, res.Left = t.Start(tidb), append(res.Left, t.remainingClientSteps()...)
			}
		case len(late) > 0:
			a.SpellSteps(res.Left)
			a.ShowDoc(look.RestartDoc(res.Left))
			res.Left = res.Left[:0]
			title = "Do the steps above that concern these clients. resume then makes these changes:"
		}
	}
	a.showChanges(title, change)
	if dryRun {
		res.State = resume.StateDryRun
		return res, nil
	}
	if err := a.confirm("resume", "Let these servers start?", yes); err != nil {
		return nil, err
	}
	if err := change.Run(ctx); err != nil {
		return nil, err
	}
	return res, nil
}

// scriptStep is the variable with which docs/fleet/kubernetes/repair.sh asks for one part of a
// command: "stop" ends recover when the servers have stopped, and "pd" lets resume start only PD.
const scriptStep = "TIKV_REPAIR_SCRIPT_STEP"

// runScriptStep runs instead of the command if the variable scriptStep is set.
func (a *app) runScriptStep(ctx context.Context, step string) error {
	t := a.deployed
	if step != "pd" {
		return nil
	}
	if err := a.newDeployedPD(ctx).giveUp(ctx); err != nil {
		return err
	}
	return t.Start(t.remaining(deploy.OfPD...)).Run(ctx)
}
