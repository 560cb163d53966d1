package main

import (
	"slices"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/repair/backup"
)

// On Kubernetes, a repair stops the servers itself, and they stay stopped until resume. That time
// is the hold. The deployment records its scope: the stopped nodes, and those that were left out.
// This file adapts the arguments and the advice of later commands to that record.
//
// deploymentstop.go begins a hold, and resumehold.go ends it. Under tiup there is no hold.

// stopsServers tells whether the run has a deployment that stops its servers itself. t may be nil.
func (t *deployed) stopsServers() bool { return t != nil && t.State().Stops }

// isHolding tells whether such a deployment keeps servers stopped now. t may be nil.
func (t *deployed) isHolding() bool { return t.stopsServers() && t.State().Holds }

// command returns a command for the deployment, without other arguments.
func (t *deployed) command(name string) advice.Text {
	return advice.Text{{Command: append([]advice.Arg{{Text: name}}, t.Flag.Args()...)}}
}

// remindOfHold says that servers stay stopped, unless the output already suggests resume.
func (a *app) remindOfHold(cmd *cobra.Command) {
	t := a.deployed
	if t.isHolding() && changesServerFiles(cmd) && !a.ResultSays(advice.Program+" resume") {
		a.Say("the servers stay stopped until you type: %s", t.command("resume"))
	}
}

// backupCommands are the commands about the backup of a repair.
var backupCommands = []string{"status", "undo", "discard"}

// argsDuringHold returns the arguments of a command. While only some servers are held, resume gets
// the held nodes as its arguments. So do status, undo and discard, if they have none. While the
// entire cluster is held, resume ignores its arguments, and works on all nodes.
func (t *deployed) argsDuringHold(cmd *cobra.Command, args []string) ([]string, error) {
	state := t.State()
	holdsEntireCluster := state.Scope.Whole
	switch name := cmd.Name(); {
	case !state.Holds:
		return args, nil
	case name == "resume" && cmd.Flags().Changed("plan"):
		return nil, console.Usagef("resume finds the plan on the stores: leave --plan out")
	case name == "resume" && holdsEntireCluster:
		return nil, nil
	case name == "resume":
		return state.Scope.Nodes.IDs(), nil
	case len(args) > 0 || holdsEntireCluster:
		return args, nil
	case slices.Contains(backupCommands, name):
		return state.Scope.Nodes.IDs(), nil
	}
	return args, nil
}

// inheritHoldExclusions leaves out the same nodes as the command that began the hold.
func (t *deployed) inheritHoldExclusions(cmd *cobra.Command) {
	// For a new repair, and for the check that suggests one, the operator must name the nodes
	// again.
	if t.isNewRepair || cmd.Name() == "check" {
		return
	}
	excluded := t.State().Scope.Out
	namesOnlyExcluded := len(t.namedByArgs.Without(excluded)) == 0
	if namesOnlyExcluded { // the operator wants to work on just these nodes
		excluded = excluded.Without(t.namedByArgs)
	}
	newlyLeftOut := t.leaveOut(excluded, "no part of the repair")
	// Suggested commands need no --without for these nodes: they will read the same record.
	t.omittedFromAdvice = append(t.omittedFromAdvice, newlyLeftOut...)
}

// adviseOnHold returns s, the state of a repair, with a next step that takes the hold into account.
// The stores do not know that their servers stay stopped until resume. t may be nil.
func (t *deployed) adviseOnHold(s backup.State) backup.State {
	if !t.stopsServers() {
		return s
	}
	if !t.isHolding() {
		// A repair begins with a hold. Without one, no repair has begun on the unreached stores
		// either.
		if s.Phase == backup.Untouched && len(s.NotReached) > 0 {
			s.Next = t.command("check")
		}
		return s
	}
	// A mixed repair, or another run at work, keeps its own next step.
	if s.Mixed() || len(s.Busy) > 0 {
		return s
	}
	return t.adviseEndOfHold(s)
}

// adviseEndOfHold returns s with a next step that leads to resume.
func (t *deployed) adviseEndOfHold(s backup.State) backup.State {
	state, resume := t.State(), t.command("resume")
	resumeHasStartedServers := state.Finishing || len(state.Held) < len(state.Scope.Nodes)
	switch {
	case resumeHasStartedServers:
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
