package main

import (
	"context"

	"github.com/tikv-repair/tikv-repair/cmd/internal/render"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/ops"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// On Kubernetes, the servers that a repair has stopped are held until resume. This file ends such a
// hold if resume has no other work.

// stateReleased is the state of a resume that has only let held servers go.
const stateReleased = "released"

// holdEnding is what one run of resume does with the held servers.
type holdEnding struct {
	title  string // printed above the change
	change deploy.Change
	result *resume.Result // its Left are the manual steps to print after the change
}

// endHold lets held servers start, after a confirmation. It sends no request to PD. It refuses like
// any other start, unless an earlier resume has passed that check.
func (a *app) endHold(ctx context.Context, o resume.Options, yes bool) (*resume.Result, error) {
	s := resume.NewStart(o.Dirs, o.Location)
	if a.deployed.State().Resume == nil && len(s.Dirs) > 0 {
		if _, err := o.Clear(ctx, s); err != nil {
			return nil, err
		}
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
	if err := ending.change.Run(ctx); err != nil {
		return nil, err
	}
	return ending.result, nil
}

// prepareHoldEnding chooses the servers to start, and prints any manual steps that must come first.
func (a *app) prepareHoldEnding() holdEnding {
	cluster, state := a.deployed, a.deployed.State()
	releaseAll := cluster.Finish(nil) // Kubernetes needs no list of nodes
	result := &resume.Result{State: stateReleased, Steps: []restart.Step{}, Left: []restart.Step{}}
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
