package main

import (
	"context"

	"github.com/tikv-repair/tikv-repair/cmd/look"
	"github.com/tikv-repair/tikv-repair/internal/deploy"
	"github.com/tikv-repair/tikv-repair/plan/restart"
	"github.com/tikv-repair/tikv-repair/resume"
)

// On Kubernetes, the servers that a repair has stopped are held until resume. This file ends such a
// hold if resume has no other work.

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
		t.adaptCurlCommands(res)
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

// isResumeDoneWithPD tells whether resume has done its work on PD, and only the end of the hold is
// left.
func (t *deployed) isResumeDoneWithPD() bool {
	state := t.State()
	if state.Finishing {
		return true
	}
	return state.HasStarted(deploy.TiKV) && resume.ResultOf(state.Resume) != nil
}
