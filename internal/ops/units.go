package ops

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/nodestate"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// Under tiup, a repair disables the units of the servers, and resume enables them. This file finds
// out which units run, and has the way back for each run that ends without resume.

// lookAtUnits lets check and the repairs know which of their servers run.
func (c *Cluster) lookAtUnits(ctx context.Context) {
	r := c.request
	if c.systemd != nil && (r.isNewRepair() || c.IsCheck() && !r.Checksums && !r.HasFor) {
		c.systemd.AskUnits(ctx, c.wanted.Without(c.LeftOut))
	}
}

// MayRun tells whether a supervisor may run or restart servers during the command.
func (c *Cluster) MayRun() bool {
	return c.Capabilities().StartsServers || len(c.listActive()) > 0
}

// listActive returns the remaining nodes whose units are known to be active.
func (c *Cluster) listActive() deploy.Nodes {
	return c.Nodes.Without(c.LeftOut).Where(
		func(n deploy.Node) bool { return c.systemd.Unit(n).Active })
}

var errUnasked = errors.New("nothing was stopped")

// refuseUnaskedStop fails unless a person or --force decides on a stop under tiup. Scripts with
// --yes rely on that refusal.
func (c *Cluster) refuseUnaskedStop() error {
	p := new(problem.RunningServers)
	if c.systemd == nil || c.request.Asks || slices.Contains(c.request.Force, p.Name()) {
		return nil
	}
	p.Nodes = c.listActive().IDs()
	return &errs.Error{Class: errs.ErrInUse, Op: c.request.Command, Err: errUnasked,
		Reason: p.Name() + ": " + problem.What(p),
		Advice: hint.Say("%s; or %s", problem.Advice(p), c.AdviseStop(c.scope()))}
}

// StepsForDisabledUnits returns the steps that a run ends with if units are disabled, and its
// result does not lead to resume. mayStart looks for a reason against a start.
func (c *Cluster) StepsForDisabledUnits(ctx context.Context, mayStart func() bool) []restart.Step {
	isAboutService := c.request.Writes || c.request.Command == "status" || c.IsPlainCheck()
	if c.systemd == nil || !isAboutService || c.request.DryRun || len(c.ArgNodes) == 0 ||
		c.leadsToService {
		return nil
	}
	disabled := c.findDisabled(ctx)
	if len(disabled) == 0 {
		return nil
	}
	enable := c.StartByHand("These servers are disabled, and do not start after a reboot. resume "+
		"enables them. If they run again without resume, enable them yourself", c.Finish(disabled))
	stopped := disabled.Without(c.State().Running)
	if len(stopped.Of(deploy.Servers...)) == 0 {
		enable.What = "These servers are disabled, and do not start after a reboot. Once they " +
			"may run, enable them"
		return []restart.Step{enable}
	}
	if !c.HasAllStores() || c.needsResume(ctx) {
		return []restart.Step{enable}
	}
	steps := c.stepsAgainstRevival()
	if steps == nil && c.refusesUndoneStores(ctx) {
		return []restart.Step{{What: "Do not start any server yet, because resume has already " +
			"told PD that stores are lost. Find the next step", Run: c.Command("check")}, enable}
	}
	if c.HasBan(NoServerYet) || !mayStart() {
		return []restart.Step{enable}
	}
	start := c.StartByHand("These servers are disabled. To start the cluster as it is, and after "+
		"each reboot", c.Start(stopped), c.Finish(disabled))
	start.Kind = restart.KindStart
	return append(steps, start)
}

// findDisabled returns the nodes with disabled units that belong to the cluster. It logs in to the
// hosts of clients only if a repair or resume may have disabled these.
func (c *Cluster) findDisabled(ctx context.Context) deploy.Nodes {
	isDisabled := func(n deploy.Node) bool { return c.systemd.Unit(n).Disabled }
	nodes := c.listStartable()
	reached := nodes.Where(
		func(n deploy.Node) bool { return slices.ContainsFunc(c.Nodes.Named(n.Host), c.wasTried) })
	c.systemd.AskUnits(ctx, reached)
	mayFollowResume := c.request.Command == "undo" || c.request.Command == "resume"
	if c.HasAllStores() && (mayFollowResume || slices.ContainsFunc(reached, isDisabled)) {
		c.systemd.AskUnits(ctx, nodes.Without(reached))
	}
	return nodes.Where(isDisabled)
}

// needsResume is false if the stores are known to have no repair that is under way, or waits.
func (c *Cluster) needsResume(ctx context.Context) bool {
	s := c.env.ReadRepairState(ctx, c.ArgNodes.Dirs())
	return s.Mixed() || len(s.NotReached)+len(s.Busy) > 0 || s.AwaitsResume()
}

// stepsAgainstRevival returns the step that gives the members of PD their old files, if resume has
// revived PD for a repair that is undone. Together with the lost members, there would be two PDs.
func (c *Cluster) stepsAgainstRevival() []restart.Step {
	made, err := time.Parse(time.RFC3339, c.facts.Last.Made)
	if err != nil || c.request.Command != "undo" {
		return nil
	}
	step := restart.Step{What: "First restore PD's old members",
		Why: "resume has reduced PD to one member. The other members would form a " +
			"second PD cluster"}
	for _, n := range c.Remaining(deploy.PD) {
		kept := slices.Sorted(slices.Values(c.Sight(n).BeforeRevivals))
		if i, _ := slices.BinarySearch(kept, resume.KeptName(made)); i < len(kept) {
			step.Commands = append(step.Commands, c.systemd.RestoreMember(n, kept[i]))
		}
	}
	if step.Commands == nil {
		return nil
	}
	return []restart.Step{step}
}

// refusesUndoneStores tells whether PD has given up stores for a repair that is undone.
func (c *Cluster) refusesUndoneStores(ctx context.Context) bool {
	isUndone := c.facts.Last.Undone || c.request.Command == "undo"
	if !isUndone || c.IsCheck() { // check has judged PD itself
		return false
	}
	pd := c.ReadPDSummary(ctx)
	return pd.ClusterID != 0 && slices.ContainsFunc(c.facts.Last.FailedStores,
		func(id uint64) bool { return !nodestate.IsInService(pd, id) })
}

// StepsWithout returns the steps that start a cluster without stores that PD has removed, and then
// take these out of the deployment.
func (c *Cluster) StepsWithout(removed deploy.Nodes) []restart.Step {
	forget := c.Replace(removed)
	if c.Capabilities().StartsServers {
		return []restart.Step{forget}
	}
	if !slices.ContainsFunc(removed, func(n deploy.Node) bool { return !n.Offline }) {
		forget = restart.Step{What: "Finish the scale-in", Commands: []string{c.systemd.Prune()},
			Warnings: []string{"this deletes the directories of the removed stores"}}
	}
	others := c.listStartable().Without(removed)
	return []restart.Step{c.StartByHand("Start them", c.Start(others)), forget}
}
