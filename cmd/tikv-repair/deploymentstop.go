package main

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/cmd/look"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/internal/deploy"
	"github.com/tikv-repair/tikv-repair/repair/backup"
)

// A command that writes needs stopped servers. Under tiup, people stop them, and the tool only
// checks that. On Kubernetes, the tool stops them after a confirmation. That begins a hold: the
// servers stay stopped until resume.
//
// So a stop has a purpose even if no server runs: the hold keeps Kubernetes from starting one.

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
	stop, err := a.deployed.planStop(cmd.Context())
	switch {
	case err != nil:
		return err
	case stop.Do == nil: // nothing has to change
		return nil
	case len(stop.Effects) == 0: // only the record of the hold changes, so do not ask
		return stop.Run(cmd.Context())
	}
	if err := a.confirmAndStop(cmd, stop); err != nil {
		return err
	}
	// Select the nodes again. The stopped servers are now reached through helper pods, and their
	// files are no longer locked.
	*listFlag(cmd, "failed-stores") = failed
	return a.selectNodes(cmd, d, args)
}

// planStop returns the change that would stop the selected servers. It fails if people have yet to
// stop them.
func (t *deployed) planStop(ctx context.Context) (deploy.Change, error) {
	scope := t.scope()
	// Stop saves scope.Out, the nodes that are left out, for later commands. During a hold, only a
	// new repair may replace the saved list. Any other --without counts for this run only.
	if t.isHolding() && !t.isNewRepair {
		scope.Out = t.State().Scope.Out
	}
	return t.Stop(ctx, scope)
}

func (a *app) confirmAndStop(cmd *cobra.Command, stop deploy.Change) error {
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
	return stop.Run(cmd.Context())
}

// needsStop tells whether the servers of a command must be stopped. It refuses a command for which
// they would be stopped in vain.
func (a *app) needsStop(cmd *cobra.Command) (bool, error) {
	state := a.deployed.State()
	toolCanStop := state.Stops
	if !toolCanStop {
		return changesServerFiles(cmd), nil
	}
	// The cluster may be serving. These commands must not cause an outage if they have no work.
	switch cmd.Name() {
	case "resume":
		return a.resumeNeedsStop(cmd, state)
	case "undo":
		return a.undoNeedsStop(cmd, state)
	case "release":
		return a.releaseNeedsStop(cmd, state)
	}
	return changesServerFiles(cmd), nil
}

// changesServerFiles tells whether a command changes files that a server has open. The commands
// that write are those with a flag --yes. Of these, clean --space and discard delete only unused
// files, and resume has its own rules in resumeNeedsStop.
func changesServerFiles(cmd *cobra.Command) bool {
	return cmd.Flag("yes") != nil && !isSet(cmd, "dry-run") && !isSet(cmd, "space") &&
		cmd.Name() != "resume" && cmd.Name() != "discard"
}

// resumeNeedsStop tells whether resume must first put the entire cluster on hold. It does so only
// for a cluster that is out of service anyway.
func (a *app) resumeNeedsStop(cmd *cobra.Command, state deploy.State) (bool, error) {
	t := a.deployed
	isStartingServers := state.HasStarted(deploy.PD) || state.Finishing
	if !t.entireCluster || isSet(cmd, "dry-run") || isStartingServers {
		return false, nil
	}
	_, pdLacksMajority := a.findLostMajority(cmd.Context())
	switch {
	case pdLacksMajority: // the revival of PD needs a hold
		return true, nil
	case len(state.Running.Of(deploy.Servers...)) == 0: // a hold costs no service
		return true, nil
	case state.Holds: // a hold exists already
		return false, nil
	}
	return false, &base.Error{Class: base.ErrUsage, Op: cmd.Name(),
		Reason: t.Name + " runs, and no repair has stopped a server",
		Advice: t.command("check")}
}

// undoNeedsStop lets undo stop running servers only if there is a repair to undo.
func (a *app) undoNeedsStop(cmd *cobra.Command, state deploy.State) (bool, error) {
	if len(state.Running.Among(a.deployed.argNodes)) == 0 {
		// No selected server runs, but none may start while undo writes.
		return changesServerFiles(cmd), nil
	}
	if _, err := a.requireOpenRepair(cmd); err != nil {
		return false, err
	}
	return true, nil
}

// releaseNeedsStop is usually false, because release only takes the fences away. The exception is a
// mixed repair whose servers run without a hold: its stores disagree, and nothing keeps them
// stopped.
func (a *app) releaseNeedsStop(cmd *cobra.Command, state deploy.State) (bool, error) {
	if len(state.Running.Among(a.deployed.argNodes)) == 0 {
		return false, nil
	}
	repairState, err := a.requireOpenRepair(cmd)
	if err != nil {
		return false, err
	}
	return repairState.Mixed() && !state.Holds, nil
}

// requireOpenRepair returns the state of the repair on the selected nodes. It fails unless the
// repair is mixed, or can still be undone. Nothing else is worth a stop.
func (a *app) requireOpenRepair(cmd *cobra.Command) (backup.State, error) {
	t := a.deployed
	s := a.State(cmd.Context(), a.TryReach(t.argNodes.Dirs()))
	if s.Mixed() || s.Phase == backup.Done {
		return s, nil
	}
	return s, &base.Error{Class: base.ErrPlanMismatch, Op: cmd.Name(),
		Reason: s.String() + "; nothing was stopped", Advice: t.command("status")}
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
