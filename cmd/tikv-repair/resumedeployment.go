package main

import (
	"context"
	"errors"

	"github.com/tikv-repair/tikv-repair/cmd/internal/render"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/ops"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume"
	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
)

// resumeDeployment is the command resume under --tiup or --kube. It brings the repaired cluster
// back to service. yes is --yes.
//
// On Kubernetes, servers may be held although there is no repair to resume. They must still start
// again, and endHold does just that. Some of these cases are known at once, and others show only
// after an attempt to resume.
func (a *app) resumeDeployment(ctx context.Context, o resume.Options, yes bool) (*resume.Result,
	error) {
	cluster := a.deployed
	if err := cluster.CheckStart(); err != nil {
		return nil, err
	}
	state := cluster.State()
	// Busy are directories that another run of this tool has locked. The end of the hold would
	// delete the helper pods in which that run works.
	if state.Holds && len(o.Cluster.Busy) > 0 {
		return nil, &errs.Error{Class: errs.ErrInUse, Op: "resume", Path: o.Cluster.Busy[0],
			Err: errs.ErrOtherRun, Advice: o.AfterRepair}
	}
	// The end of a hold starts servers, and isolates nothing.
	isCopy := o.Location.Basis == relocation.ByOperator
	if done := resume.ResultOf(state.Resume); isCopy && cluster.IsResumeDoneWithPD() &&
		(done == nil || !restart.Has(done.Steps, restart.KindMoved)) {
		return nil, &errs.Error{Class: errs.ErrInUse, Op: "isolate the cluster",
			Reason: "an earlier resume has started it without an isolation",
			Advice: hint.Say("if it is a copy, block the network to the original, and pause "+
				"the tasks: docs/runbooks/backups.md#pause-without-resume; then: %s",
				cluster.Command("resume"))}
	}
	if cluster.IsResumeDoneWithPD() || a.isUnrepairedPart(state, o.Cluster.Phase) {
		return a.endHold(ctx, o, yes)
	}

	l := a.newLaunch(ctx)
	if err := cluster.SetPDConnection(ctx, &o); err != nil {
		return nil, err
	}
	// An earlier resume has begun to start PD. Repeat that start: it may have been interrupted.
	if cluster.IsEntire() && state.HasStarted(deploy.PD) && !o.DryRun {
		if err := l.startPD().Run(ctx); err != nil {
			return nil, err
		}
	}
	res, err := l.run(ctx, o, yes)
	resumedEarlier := err == nil && res.State == resume.StateBefore
	nothingToResume := err != nil && !l.confirmed && !isCopy &&
		meansNoRepair(err, state, o.Cluster.Phase)
	switch {
	case state.Holds && (resumedEarlier || nothingToResume):
		return a.endHold(ctx, o, yes)
	case err != nil:
		return res, err
	case res.State == resume.StateDone:
		cluster.NoteStart()
		l.finish(ctx, res)
	}
	return res, nil
}

// isHeldWithoutRepair tells whether servers are held, but no repair is done and no resume has
// begun. For example, the operator has declined the preview of the repair.
func isHeldWithoutRepair(state deploy.State, phase undo.Phase) bool {
	return state.Holds && state.Resume == nil && phase != undo.Done
}

// isUnrepairedPart tells whether the run is about a part of the cluster without a repaired store.
func (a *app) isUnrepairedPart(state deploy.State, phase undo.Phase) bool {
	t := a.deployed
	if t.IsEntire() {
		return false
	}
	return isHeldWithoutRepair(state, phase) || len(t.ArgNodes.Of(deploy.TiKV)) == 0
}

// meansNoRepair tells whether resume.Run has failed with no repair to resume.
func meansNoRepair(err error, state deploy.State, phase undo.Phase) bool {
	if resume.FoundNoRepair(err) {
		return true
	}
	// A hold without a repair must be able to end, even if a store is damaged. endHold then
	// names the problem that --force has to accept.
	return isHeldWithoutRepair(state, phase) && cannotReadStore(err)
}

// cannotReadStore tells whether err says that a store is damaged, absent, or locked by its server.
func cannotReadStore(err error) bool {
	lockedByServer := errors.Is(err, errs.ErrInUse) && !errors.Is(err, errs.ErrOtherRun)
	return errs.Unreadable(err) || errors.Is(err, errs.ErrNotStore) || lockedByServer
}

// On Kubernetes, the servers that a repair has stopped are held until resume. This file ends such a
// hold if resume has no other work.

// holdEnding is what one run of resume does with the held servers.
type holdEnding struct {
	title  string // printed above the change
	change deploy.Change
	result *resume.Result // its Left are the manual steps to print after the change
}

// endHold lets held servers start, after a confirmation. It sends no request to PD. It refuses like
// any other start.
func (a *app) endHold(ctx context.Context, o resume.Options, yes bool) (*resume.Result, error) {
	s := resume.NewStart(o.Dirs, o.Location)
	if _, err := o.Gate.Clear(ctx, s); err != nil {
		return nil, err
	}
	ending := a.prepareHoldEnding()
	if a.deployed.HasBan(ops.NoTiDB) && ending.change.Do == nil { // only clients are held
		return ending.result, nil
	}
	a.showChanges(ending.title, ending.change)
	if o.DryRun {
		ending.result.State = resume.StateDryRun
		return ending.result, nil
	}
	if err := a.confirm("resume", "Let these servers start?", yes); err != nil {
		return nil, err
	}
	if _, err := o.Gate.Clear(ctx, s); err != nil { // the answer may have taken hours
		return nil, err
	}
	if err := ending.change.Run(ctx); err != nil {
		return nil, err
	}
	return ending.result, nil
}

// prepareHoldEnding chooses the servers to start, and prints any manual steps that must come first.
func (a *app) prepareHoldEnding() holdEnding {
	cluster, state := a.deployed, a.deployed.State()
	releaseAll := cluster.Finish(nil) // Kubernetes needs no list of nodes
	result := &resume.Result{State: resume.StateReleased, Steps: []restart.Step{},
		Left: []restart.Step{}}
	earlier := resume.ResultOf(state.Resume)
	if earlier != nil {
		result.LossSummary = earlier.LossSummary
	}
	if len(cluster.ListBannedClients().Among(state.Held)) > 0 {
		result.LossSummary = result.LossSummary.Accept(new(problem.LostSchema).Name())
		if earlier != nil {
			result.ClusterID, result.Left = earlier.ClusterID, earlier.Left
		}
		servers := cluster.Remaining(deploy.Servers...).Among(state.Held)
		return holdEnding{"The clients stay stopped. resume only makes these changes:",
			cluster.Start(servers), result}
	}
	if earlier == nil || !state.HasStarted(deploy.TiKV) {
		return holdEnding{"There is no repair to finish, so resume only makes these changes:",
			releaseAll, result}
	}

	// An earlier resume has started TiKV. It has kept clients held, because people had manual steps
	// to do first.
	result.ClusterID, result.Left = earlier.ClusterID, earlier.Left
	cluster.AdaptCurlCommands(result)
	tidb := cluster.ClientsToStart(deploy.EarlyClients...).Among(state.Held)
	late := cluster.ClientsToStart(deploy.LateClients...).Among(state.Held) // TiFlash, TiCDC, ...
	const tidbTitle = "Block application traffic to TiDB. resume now makes these changes:"
	switch {
	case len(tidb) > 0 && len(late) > 0:
		// Start only TiDB. The next resume releases the late clients.
		startTiDB := cluster.Start(tidb)
		result.Left = cluster.WithClientSteps(result.Left)
		return holdEnding{tidbTitle, startTiDB, result}
	case len(tidb) > 0:
		return holdEnding{tidbTitle, releaseAll, result}
	case len(late) > 0:
		// Late clients have copies or jobs from before the repair, so the manual steps come first.
		// Print them now, and not again with the result.
		before, after := ops.SplitAtClients(result.Left)
		a.showManualSteps(before)
		result.Left = append(result.Left[:0], after...)
		const title = "Do the steps above that concern these clients. resume then makes these changes:"
		return holdEnding{title, releaseAll, result}
	default:
		return holdEnding{"TiKV serves. resume now makes these changes:", releaseAll, result}
	}
}

func (a *app) showManualSteps(steps []restart.Step) {
	a.SpellSteps(steps)
	a.ShowDoc(render.RestartDoc(steps))
}
