package ops

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
)

// A command that writes needs stopped servers. Under tiup, recover and reset stop them after a
// confirmation, and the other commands only check. On Kubernetes, each of them stops its servers.
// That begins a hold: the servers stay stopped until resume.
//
// So a stop has a purpose even if no server runs: the hold keeps Kubernetes from starting one.

// stopIfNeeded stops the selected servers, if the command needs that.
func (c *Cluster) stopIfNeeded(ctx context.Context) (stopped bool, _ error) {
	needed, err := c.needsStop(ctx)
	if err != nil || !needed {
		return false, err
	}
	stop, err := c.planStop(ctx)
	switch {
	case err != nil:
		return false, err
	case len(stop.Effects) == 0: // at most the record of the hold changes, so do not ask
		return false, stop.Run(ctx)
	}
	if err := c.checkStoreNames(ctx); err != nil {
		return false, err
	}
	if err := c.refuseUnaskedStop(); err != nil {
		return false, err
	}
	if _, err := c.chooseMembers(ctx); err != nil {
		return false, err
	}
	if err := c.env.CheckBeforeStop(); err != nil {
		return false, err
	}
	if err := c.env.ConfirmStop(stop, c.describeService(ctx)+"Stop these servers?"); err != nil {
		return false, err
	}
	if c.Capabilities().StopEndsSessions {
		if err := c.env.Disconnect(); err != nil {
			return false, err
		}
	}
	return true, stop.Run(ctx)
}

// describeService returns the sentence before the question: whether the stop causes an outage.
func (c *Cluster) describeService(ctx context.Context) string {
	running, all := len(c.State().Running.Of(deploy.TiKV)), len(c.Nodes.Of(deploy.TiKV))
	switch {
	case !c.HasAllStores():
		return ""
	case running == 0:
		return "None of these stores serves. "
	case c.seesNoMember():
		return "No PD member is reachable. If the excluded members are running, the cluster MAY " +
			"STILL SERVE. "
	case !c.hasPDLeader(ctx):
		return "The cluster does not serve: no PD leader answers. "
	case running < all:
		return fmt.Sprintf("The cluster MAY STILL SERVE: PD and %d of %d stores run. ", running, all)
	}
	return "The cluster STILL SERVES. "
}

// seesNoMember tells whether only the members of PD that are left out may be running.
func (c *Cluster) seesNoMember() bool {
	return len(c.State().Running.Of(deploy.PD)) == 0 && len(c.LeftOut.Of(deploy.PD)) > 0
}

// MayServe tells whether a stop may cause an outage.
func (c *Cluster) MayServe(ctx context.Context) bool {
	return len(c.State().Running.Of(deploy.TiKV)) > 0 && c.hasPDLeader(ctx)
}

func (c *Cluster) hasPDLeader(ctx context.Context) bool {
	return c.askRunningPD(ctx).ClusterID != 0
}

// planStop returns the change that would stop the selected servers. It fails if people have yet to
// stop them.
func (c *Cluster) planStop(ctx context.Context) (deploy.Change, error) {
	scope := c.scope()
	// Stop saves scope.Out, the nodes that are left out, for later commands. During a hold, only a
	// new repair may replace the saved list. Any other --without counts for this run only.
	if c.IsHolding() && !c.request.isNewRepair() {
		scope.Out = c.State().Scope.Out
	}
	scope.HasNoPDLeader = c.Capabilities().StopsInOrder && scope.IsEntire && !c.hasPDLeader(ctx)
	return c.Stop(ctx, scope)
}

// needsStop tells whether the servers of a command must be stopped. It refuses a command for which
// they would be stopped in vain.
func (c *Cluster) needsStop(ctx context.Context) (bool, error) {
	if !c.Capabilities().HoldsServers {
		return c.changesServerFiles(), nil
	}
	state := c.State()
	// The cluster may be serving. These commands must not cause an outage if they have no work.
	switch c.request.Command {
	case "resume":
		return c.resumeNeedsStop(ctx, state)
	case "undo":
		return c.undoNeedsStop(ctx, state)
	case "release":
		return c.releaseNeedsStop(ctx, state)
	}
	return c.changesServerFiles(), nil
}

// changesServerFiles tells whether the command changes files that a server has open. clean --space
// and discard delete only unused files, and resume has its own rules in resumeNeedsStop.
func (c *Cluster) changesServerFiles() bool {
	r := c.request
	return r.Writes && !r.DryRun && !r.Space && r.Command != "resume" && r.Command != "discard"
}

// resumeNeedsStop tells whether resume must first put the entire cluster on hold. It does so only
// for a cluster that is out of service anyway.
func (c *Cluster) resumeNeedsStop(ctx context.Context, state deploy.State) (bool, error) {
	isStartingServers := state.HasStarted(deploy.PD) || state.Finishing
	if !c.IsEntire() || c.request.DryRun || isStartingServers {
		return false, nil
	}
	_, pdLacksMajority := c.findLostMajority(ctx)
	switch {
	case pdLacksMajority: // the revival of PD needs a hold
		return true, nil
	case len(state.Running.Of(deploy.Servers...)) == 0: // a hold costs no service
		return true, nil
	case state.Holds: // a hold exists already
		return false, nil
	}
	return false, &errs.Error{Class: errs.ErrUsage, Op: c.request.Command,
		Reason: c.Name + " runs, and no repair has stopped a server",
		Advice: c.Command("check")}
}

// undoNeedsStop lets undo stop running servers only if there is a repair to undo.
func (c *Cluster) undoNeedsStop(ctx context.Context, state deploy.State) (bool, error) {
	if len(state.Running.Among(c.ArgNodes)) == 0 {
		// No selected server runs, but none may start while undo writes.
		return c.changesServerFiles(), nil
	}
	if _, err := c.requireOpenRepair(ctx); err != nil {
		return false, err
	}
	return true, nil
}

// releaseNeedsStop is usually false, because release only takes the fences away. The exception is a
// mixed repair whose servers run without a hold: its stores disagree, and nothing keeps them
// stopped.
func (c *Cluster) releaseNeedsStop(ctx context.Context, state deploy.State) (bool, error) {
	if len(state.Running.Among(c.ArgNodes)) == 0 {
		return false, nil
	}
	repairState, err := c.requireOpenRepair(ctx)
	if err != nil {
		return false, err
	}
	return repairState.Mixed() && !state.Holds, nil
}

// requireOpenRepair returns the state of the repair on the selected nodes. It fails unless the
// repair is mixed, or can still be undone. Nothing else is worth a stop.
func (c *Cluster) requireOpenRepair(ctx context.Context) (undo.State, error) {
	s := c.env.ReadRepairState(ctx, c.ArgNodes.Dirs())
	if s.Mixed() || s.Phase == undo.Done && !s.Discarded {
		return s, nil
	}
	return s, &errs.Error{Class: errs.ErrPlanMismatch, Op: c.request.Command,
		Reason: s.String() + "; nothing was stopped", Advice: c.Command("status")}
}

// checkStoreNames finds a value of --failed-stores or --tiflash-stores that names no store. The
// command itself would find it only after its servers have stopped.
func (c *Cluster) checkStoreNames(ctx context.Context) error {
	for _, name := range slices.Concat(c.failedNonNodes(), c.request.TiFlashStores) {
		if _, err := strconv.ParseUint(name, 10, 64); err == nil {
			continue
		}
		known := c.ReadPDSummary(ctx).Stores
		_, err := plan.FindStores([]string{name}, []*report.PDReport{{Stores: known}})
		switch {
		case err == nil:
		case !strings.ContainsAny(name, ".:") && len(c.Nodes.Named(name)) == 0:
			return c.unknownNodeError(name)
		case len(known) > 0:
			return usageError(err.Error())
		}
	}
	return nil
}
