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

// This file begins and ends a hold. On Kubernetes, a repair stops the servers itself, and they stay
// stopped until resume. Under tiup, people stop the servers, and there is no hold.
//
// deploy.State describes the hold. Stops says that the deployment makes holds, and Holds that one
// exists now. Scope has its servers, and Scope.Whole says that these are the entire cluster. Held
// are the servers that resume has yet to start. Finishing says that an interrupted resume has begun
// to end the hold.

// stopsServers tells whether the run has a deployment that stops its servers itself. t may be nil.
func (t *deployed) stopsServers() bool { return t != nil && t.State().Stops }

// isHolding tells whether such a deployment keeps servers stopped now. t may be nil.
func (t *deployed) isHolding() bool { return t.stopsServers() && t.State().Holds }

// command returns a command for the deployment, without other arguments.
func (t *deployed) command(name string) advice.Text {
	return advice.Text{{Command: append([]advice.Arg{{Text: name}}, t.Flag.Args()...)}}
}

// changesServerFiles tells whether a command changes files that a server has open. The commands
// that write are those with a flag --yes. Of these, clean --space and discard delete only unused
// files, and resume has its own rules in needsStop.
func changesServerFiles(cmd *cobra.Command) bool {
	return cmd.Flag("yes") != nil && !isSet(cmd, "dry-run") && !isSet(cmd, "space") &&
		cmd.Name() != "resume" && cmd.Name() != "discard"
}

// selectAndStop selects the nodes of a command, and stops their servers if it needs that. It
// reaches them before it stops any, so that a forgotten lost node costs no outage.
func (a *app) selectAndStop(cmd *cobra.Command, d deploy.Deployment, args []string) error {
	// selectNodes rewrites --failed-stores. Keep the typed value for its second call.
	failed := slices.Clone(*listFlag(cmd, "failed-stores"))
	if err := a.selectNodes(cmd, d, args); err != nil {
		return err
	}
	needed, err := a.needsStop(cmd)
	if err != nil || !needed {
		return err
	}
	scope := a.deployed.scope()
	// The hold records the nodes that the repair leaves out. Only recover and reset change that
	// list. The --without of any other command counts for this run only.
	if state := d.State(); state.Holds && !a.deployed.recordsLeftOut {
		scope.Out = state.Scope.Out
	}
	stop, err := d.Stop(cmd.Context(), scope)
	// Stop has only planned the change. Do is nil if there is nothing to change.
	if err != nil || stop.Do == nil {
		return err
	}
	// Without Effects, only the record of the hold changes. That needs no confirmation.
	if len(stop.Effects) == 0 {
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
	// Select the nodes again. The stopped servers are now reached through helper pods, and their
	// files are no longer locked.
	*listFlag(cmd, "failed-stores") = failed
	return a.selectNodes(cmd, d, args)
}

// needsStop tells whether the servers of a command must be stopped. It refuses a command for which
// they would be stopped in vain.
func (a *app) needsStop(cmd *cobra.Command) (bool, error) {
	t := a.deployed
	state := t.State()
	switch name := cmd.Name(); {
	// People stop the servers. Deployment.Stop then fails if they have not.
	case !state.Stops:
		return changesServerFiles(cmd), nil
	case name == "resume":
		// resume stops nothing for a part of the cluster, or after it has begun to start servers.
		if !t.entireCluster || isSet(cmd, "dry-run") || state.HasStarted(deploy.PD) ||
			state.Finishing {
			return false, nil
		}
		// If PD has lost its majority, its revival needs a hold. If no server runs, a hold costs no
		// service. In all other cases, resume stops nothing.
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
	case (name == "undo" || name == "release") && len(state.Running.Among(t.argNodes)) > 0:
		// A stop is worthwhile only if a repair is mixed, or can still be undone. undo then always
		// needs it. release needs it only for a mixed repair whose servers are not held.
		s := a.State(cmd.Context(), a.TryReach(t.argNodes.Dirs()))
		if s.Mixed() || s.Phase == backup.Done {
			mixedWithoutHold := s.Mixed() && !state.Holds
			return name == "undo" || mixedWithoutHold, nil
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
	if ok, err := a.Ask(question, yes); err != nil || ok {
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

// argsDuringHold returns the arguments of a command. While only some servers are held, resume gets
// the held nodes as its arguments. So do status, undo and discard, if they have none. While the
// entire cluster is held, resume ignores its arguments, and works on all nodes.
func (t *deployed) argsDuringHold(cmd *cobra.Command, args []string) ([]string, error) {
	state := t.State()
	switch name := cmd.Name(); {
	case !state.Holds:
		return args, nil
	case name == "resume" && cmd.Flags().Changed("plan"):
		return nil, console.Usagef("resume finds the plan on the stores: leave --plan out")
	case name == "resume" && state.Scope.Whole:
		return nil, nil
	case name == "resume":
		return state.Scope.Nodes.IDs(), nil
	case len(args) > 0 || state.Scope.Whole:
		return args, nil
	case name != "clean" && slices.Contains(afterRepair, name):
		return state.Scope.Nodes.IDs(), nil
	}
	return args, nil
}

// leaveOutAsHoldDid leaves out the same nodes as the command that began the hold. It does nothing
// for check, recover and reset: for a new repair, the operator has to name these nodes again.
func (t *deployed) leaveOutAsHoldDid(cmd *cobra.Command) {
	if !t.recordsLeftOut && cmd.Name() != "check" {
		out := t.State().Scope.Out
		// If the arguments name only such nodes, the operator wants to work on them. Keep them.
		if len(t.namedByArgs.Without(out)) == 0 {
			out = out.Without(t.namedByArgs)
		}
		t.omittedFromAdvice = append(t.omittedFromAdvice,
			t.leaveOut(out, "no part of the repair")...)
	}
}

// adviseOnHold returns s, the state of a repair, with a next step that takes the hold into account.
// The stores do not know that their servers stay stopped until resume. t may be nil.
func (t *deployed) adviseOnHold(s backup.State) backup.State {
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

// describeLive tells check about the servers that run. If check is about the entire cluster, it
// also takes the running members of PD out of t.argNodes, and asks PD over the network instead.
func (a *app) describeLive(ctx context.Context) *look.Live {
	t := a.deployed
	state := t.State()
	live := &look.Live{Running: state.Running.Dirs(), Holds: state.Holds, HasMoved: t.HasMoved,
		Curl: t.Curl(t.firstMember()), Outside: state.Outside}
	if !t.entireCluster {
		return live
	}
	// The files of a running PD cannot be read.
	for n, m := range a.askMembers(ctx, t.argNodes.Of(deploy.PD)) {
		if m.State == resume.MemberRunning {
			t.argNodes, live.PDRuns = t.argNodes.Without(deploy.Nodes{n}), true
		}
	}
	if live.PDRuns {
		if answer := a.askRunningPD(ctx); answer.ClusterID != 0 {
			live.PD = answer
		}
	}
	return live
}

// onlyHoldRemains tells whether resume has done its work on PD, and only the end of the hold is
// left.
func (t *deployed) onlyHoldRemains() bool {
	state := t.State()
	if state.Finishing {
		return true
	}
	return state.HasStarted(deploy.TiKV) && resume.ResultOf(state.Resume) != nil
}

// stateReleased is the state of a resume that has only let held servers go.
const stateReleased = "released"

// endHold lets held servers start, after a confirmation. It sends no request to PD.
//
// If no repair waits for resume, it releases all servers at once. After a repair, TiKV already
// serves, and only clients are still held, because people had steps to do first. If both TiDB and
// late clients (TiFlash, TiCDC and others) are held, it starts only TiDB. The next resume then
// releases the late clients.
func (a *app) endHold(ctx context.Context, dryRun, yes bool) (*resume.Result, error) {
	t, state := a.deployed, a.deployed.State()
	res := &resume.Result{State: stateReleased, Steps: []restart.Step{}, Left: []restart.Step{}}
	title, change := "No repair waits for resume. It only makes these changes:", t.Finish(nil)
	// done is the result of an earlier resume. Its Left are the steps that people have to do.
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
