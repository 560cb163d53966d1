package ops

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
)

// On Kubernetes, a repair stops the servers itself, and they stay stopped until resume. That time
// is the hold. The deployment records its scope: the stopped nodes, and those that were left out.
// This file adapts the arguments and the advice of later commands to that record.
//
// stop.go begins a hold, and the command resume ends it. Under tiup there is no hold.

// IsHolding tells whether the deployment keeps servers stopped now. c may be nil.
func (c *Cluster) IsHolding() bool { return c != nil && c.State().Holds }

// LeavesServersHeld tells whether the command writes, and its servers stay stopped after it.
func (c *Cluster) LeavesServersHeld() bool { return c.IsHolding() && c.changesServerFiles() }

// argsDuringHold returns the arguments of a command. While only some servers are held, resume gets
// the held nodes as its arguments. So do status, undo and discard, if they have none. While the
// entire cluster is held, resume ignores its arguments, and works on all nodes.
func (c *Cluster) argsDuringHold() ([]string, error) {
	state, args := c.State(), c.request.Args
	holdsEntireCluster := state.Scope.Whole
	switch name := c.request.Command; {
	case !state.Holds:
		return args, nil
	case name == "resume" && c.request.HasPlan:
		return nil, usageError("resume finds the plan on the stores: omit --plan")
	case name == "resume" && holdsEntireCluster:
		return nil, nil
	case name == "resume":
		return state.Scope.Nodes.IDs(), nil
	case len(args) == 0 && !holdsEntireCluster && slices.Contains(backupCommands, name):
		return state.Scope.Nodes.IDs(), nil
	}
	return args, nil
}

// outsideHold returns the nodes that the command which has begun the hold has left out. For a new
// repair, and for the check that suggests one, the operator must name the nodes again.
func (c *Cluster) outsideHold() deploy.Nodes {
	if c.request.isNewRepair() || c.IsCheck() {
		return nil
	}
	return c.State().Scope.Out
}

// IsResumeDoneWithPD tells whether resume has done its work on PD, and only the end of the hold is
// left.
func (c *Cluster) IsResumeDoneWithPD() bool {
	state := c.State()
	if state.Finishing { // an interrupted run has begun to end the hold
		return true
	}
	return state.HasStarted(deploy.TiKV) && resume.ResultOf(state.Resume) != nil
}

// AdviseOnHold returns s, the state of a repair, with a next step that takes the hold into account.
// The stores do not know that their servers stay stopped until resume. c may be nil.
func (c *Cluster) AdviseOnHold(s undo.State) undo.State {
	if !c.Capabilities().HoldsServers {
		return s
	}
	if !c.IsHolding() {
		// A repair begins with a hold. Without one, no repair has begun on the unreached stores
		// either.
		if s.Phase == undo.Untouched && len(s.NotReached) > 0 {
			s.Advise("find out whether a repair is needed", c.Command("check"))
		}
		return s
	}
	// A mixed repair, or another run at work, keeps its own next step.
	if s.Mixed() || len(s.Busy) > 0 {
		return s
	}
	return c.adviseEndOfHold(s)
}

// adviseEndOfHold returns s with a next step that leads to resume.
func (c *Cluster) adviseEndOfHold(s undo.State) undo.State {
	state, resume := c.State(), c.Command("resume")
	resumeHasStartedServers := state.Finishing || len(state.Held) < len(state.Scope.Nodes)
	switch {
	case c.HasBan(NoTiDB) && c.IsResumeDoneWithPD(): // the rest of the hold is permanent
	case resumeHasStartedServers:
		s.Resuming = true
		s.Advise("until resume has finished, servers may be stopped, and PD may not "+
			"replace lost replicas. Finish it", resume)
	case s.Next.Suggests("resume") || s.Next.Suggests("recover"): // that step is right
	case s.Phase == undo.Done && s.Discarded:
		s.Advise("the servers are stopped. Start them", resume)
	case s.Phase == undo.Done:
		s.Advise("the servers are stopped. Start them", resume,
			hint.Say("to revert the repair instead: %s", s.Undo))
	case s.Phase == undo.Undone:
		s.Advise("the servers are stopped, so you can try another repair. Or start "+
			"them as they are", resume)
	default:
		check := c.Command("check")
		if !state.Scope.Whole {
			check = hint.Say("`check %D`", state.Scope.Nodes.Dirs())
		}
		s.Advise("a repair has stopped the servers, and has changed no store. "+
			"Find out what is wrong", check, hint.Say("to start them as they are: %s", resume))
	}
	return s
}
