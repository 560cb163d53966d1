package ops

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume"
)

// On Kubernetes, a repair stops the servers itself, and they stay stopped until resume. That time
// is the hold. The deployment records its scope: the stopped nodes, and those that were left out.
// This file adapts the arguments of later commands to that record.
//
// stop.go begins a hold, and the command resume ends it. Under tiup there is no hold.

// IsHolding tells whether the deployment keeps servers stopped now. c may be nil.
func (c *Cluster) IsHolding() bool { return c != nil && c.State().Holds }

// LeavesServersHeld tells whether the command writes, and its servers stay stopped after it,
// although its result does not say so.
func (c *Cluster) LeavesServersHeld() bool {
	return c.IsHolding() && c.changesServerFiles() && !c.leadsToService
}

// argsDuringHold returns the arguments of a command. While only some servers are held, resume gets
// the held nodes as its arguments. So do status, undo and discard, if they have none. While the
// entire cluster is held, resume ignores its arguments, and works on all nodes.
func (c *Cluster) argsDuringHold() ([]string, error) {
	state, args := c.State(), c.request.Args
	holdsEntireCluster := state.Scope.IsEntire
	switch name := c.request.Command; {
	case !state.Holds:
		return args, nil
	case name == "resume" && c.request.HasPlan:
		return nil, usageError("resume finds the plan on the stores: omit --plan")
	case name == "resume" && holdsEntireCluster:
		return nil, nil
	case name == "resume":
		return state.Scope.Nodes.IDs(), nil
	case len(args) == 0 && !holdsEntireCluster && slices.Contains(undoCommands, name):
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

// AwaitsEndOfHold tells whether resume has servers to start. After the loss of the schema, the rest
// of a hold is permanent. c may be nil.
func (c *Cluster) AwaitsEndOfHold() bool {
	return c.IsHolding() && !(c.HasBan(NoTiDB) && c.IsResumeDoneWithPD())
}

// HasUnfinishedResume tells whether resume has begun to end the hold. c may be nil.
func (c *Cluster) HasUnfinishedResume() bool {
	if !c.AwaitsEndOfHold() {
		return false
	}
	state := c.State()
	return state.Finishing || len(state.Held) < len(state.Scope.Nodes)
}
