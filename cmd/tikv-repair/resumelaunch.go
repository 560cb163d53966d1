package main

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/cmd/internal/render"
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/ops"
	"github.com/tikv-repair/tikv-repair/internal/ops/closing"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair/clean"
)

// launch is a resume under --tiup or --kube. It also stops the clients, and starts PD, TiKV and
// TiDB. resume.Run decides when, and calls the functions of newLauncher.
//
// The deployment's methods Start, Restart, StopClients and Finish do nothing by themselves. Each
// returns a deploy.Change, which the preview can show, and whose Run carries it out.
type launch struct {
	*app
	pd *ops.PDStart
	// stores and tidb are the nodes to start, and clients those to stop first. tidb and clients
	// are empty for a part of the cluster.
	stores, tidb, clients deploy.Nodes
	// confirmed is set when the operator has answered yes, or --yes has.
	confirmed bool
	// tidbErr is the error of the last start of TiDB.
	tidbErr error
}

func (a *app) newLaunch(ctx context.Context) *launch {
	t := a.deployed
	l := &launch{app: a, pd: t.NewPDStart(ctx), stores: t.ArgNodes.Of(deploy.TiKV)}
	if t.IsEntire() {
		l.tidb = t.ClientsToStart(deploy.EarlyClients...) // TiDB, and the Pump that it may need
		l.clients = t.Remaining(deploy.Clients...)
	}
	return l
}

// run calls resume.Run, and lets it stop and start the servers. yes is --yes.
func (l *launch) run(ctx context.Context, o resume.Options, yes bool) (*resume.Result, error) {
	o.Dirs, o.Launcher, o.Preview = l.stores.Dirs(), l.newLauncher(ctx), l.showPreview
	o.Confirm = func() (_ bool, err error) {
		l.confirmed, err = l.Ask("Bring "+l.deployed.Name+" back to service?", yes)
		return l.confirmed, err
	}
	return resume.Run(ctx, l.FS, o)
}

// newLauncher returns the functions with which resume.Run stops and starts the servers.
func (l *launch) newLauncher(ctx context.Context) *resume.Launcher {
	t, state := l.deployed, l.deployed.State()
	launcher := &resume.Launcher{
		// Facts about the deployment.
		Stores:       len(t.Nodes.Of(deploy.TiKV)),
		Clients:      l.clients.IDs(),
		LostClients:  t.LeftOut.Of(deploy.Clients...).IDs(),
		Holds:        state.Holds,
		PDStarted:    state.HasStarted(deploy.PD),
		Kept:         state.Resume, // the progress that an earlier resume has saved with Keep
		EmptyTiFlash: t.EmptyTiFlash(t.ClientsToStart(deploy.TiFlash)),

		// Callbacks. TiKV starts the stores; PD and TiDB, below, start their servers likewise.
		Stopped:     l.pd.ReadStoppedMembers,
		Choose:      l.pd.Choose,
		HasMoved:    l.pd.HasMoved,
		Clean:       l.cleanStores,
		StopClients: l.stopClients,
		TiKV:        t.Start(l.stores).Run,
	}
	if owner, ok := t.Deployment.(deploy.BackupOwner); ok {
		launcher.PauseLogBackups = owner.PauseLogBackups
	}
	launcher.Keep = func(state []byte) error { // a step that is done counts after Ctrl-C, too
		return t.KeepResume(context.WithoutCancel(ctx), state)
	}
	launcher.PD = func(ctx context.Context) error {
		if launcher.PDStarted {
			return nil
		}
		return l.prepareAndStartPD(ctx)
	}
	if len(l.tidb) > 0 {
		launcher.TiDB = func(ctx context.Context) error {
			// Restart, because TiDB may run already, with state from before the repair.
			l.tidbErr = t.Restart(l.tidb).Run(ctx)
			return l.tidbErr
		}
	}
	return launcher
}

// cleanStores sets last_tikv.toml aside. That file also keeps TiKV from starting with a wrong
// configuration, but ClearStart has refused if anything but the path differs.
func (l *launch) cleanStores(ctx context.Context, dirs []string, dryRun bool) error {
	if !dryRun {
		o := l.Opener.CleanOptions(dryRun)
		o.Preview, o.Confirm = func(*clean.Result) {}, func() (bool, error) { return true, nil }
		_, err := l.cleanAll(ctx, dirs, o)
		return err
	}
	var d term.Doc
	d.Line("The stores have new paths, so resume sets last_tikv.toml aside. To list its settings: "+
		"`clean --dry-run %D`", dirs)
	l.ShowDoc(&d)
	return nil
}

// stopClients also stops the lost servers that answer, because these could serve old data.
func (l *launch) stopClients(ctx context.Context) error {
	if err := l.deployed.StopLostServers().Run(ctx); err != nil {
		return err
	}
	err := l.deployed.StopClients(l.clients).Run(ctx)
	if err == nil || ctx.Err() != nil {
		return err
	}
	return advise(err, hint.Say("TiKV must not start while clients run. Fix the cause of this "+
		"failure; only if a host is powered off, add: `--without HOST`"))
}

func (l *launch) prepareAndStartPD(ctx context.Context) error {
	// On Kubernetes, lost servers would start with the others. Offer to delete their volumes.
	if err := l.pd.GiveUpLostVolumes(ctx); err != nil {
		return err
	}
	// If PD needs a revival, make one member its only one.
	if err := l.pd.Revive(ctx); err != nil {
		return err
	}
	return l.startPD().Run(ctx)
}

// startPD returns the change that starts PD and its microservices. The remaining members can
// change while resume reads their directories, so each call lists them anew.
func (l *launch) startPD() deploy.Change {
	return l.deployed.Start(l.deployed.Remaining(deploy.OfPD...))
}

// finalChange returns the change that hands the servers back to the deployment. It is empty while a
// held client has to wait for people. The late clients, such as TiFlash and TiCDC, always wait:
// they have state from before the repair. TiDB waits if steps has one of KindCounters, in which
// people raise TiDB's counters before applications connect. Banned clients wait permanently.
func (l *launch) finalChange(steps []restart.Step) deploy.Change {
	t := l.deployed
	waiting := append(t.ClientsToStart(deploy.LateClients...), t.ListBannedClients()...)
	if restart.Has(steps, restart.KindCounters) {
		waiting = append(waiting, l.tidb...)
	}
	if len(waiting.Among(t.State().Held)) > 0 {
		return deploy.Change{}
	}
	return t.Finish(slices.Concat(t.Remaining(deploy.Servers...), l.tidb))
}

// showPreview shows the steps of resume, and the changes of the deployment among them.
func (l *launch) showPreview(steps []restart.Step) {
	t, d := l.deployed, render.ResumePreview(steps)
	defer l.ShowDoc(d)
	startTiDB := t.Restart(l.tidb)
	if restart.Has(steps, restart.KindCounters) && len(l.tidb) > 0 {
		startTiDB = deploy.Change{}
		byHand := t.StartByHand("", t.Start(l.tidb))
		d.Gap()
		d.Line("You start TiDB yourself: %s", byHand.Commands[0])
	}
	const title = "resume makes these changes, in this order:"
	switch {
	case restart.Has(steps, restart.KindStart):
		addChanges(d.Section(title), t.StopLostServers(), t.StopClients(l.clients), l.startPD(),
			t.Start(l.stores), startTiDB, l.finalChange(steps))
	case restart.Has(steps, restart.KindStartClients):
		addChanges(d.Section(title), l.startPD(), startTiDB, l.finalChange(steps))
	}
}

// finish hands the servers back to the deployment. It adds the steps that people still have to do
// to res.Left.
func (l *launch) finish(ctx context.Context, res *resume.Result) {
	t := l.deployed
	if restart.Has(res.Steps, restart.KindCounters) && len(l.tidb) > 0 {
		step := t.StartByHand("Block application traffic to TiDB, and start it", t.Start(l.tidb))
		step.Kind = restart.KindStartClients
		res.Left = slices.Insert(res.Left, 0, step)
	}
	// TiKV serves by now, so a failed change does not end resume at once. The operator gets its
	// commands as a step, and the run fails at its end.
	reportIfFailed := func(c deploy.Change, err error) {
		if err == nil {
			return
		}
		step := t.StartByHand("Run this line again, without hosts that are lost", c)
		step.Why = errs.Reason(err)
		res.Left = append(res.Left, step)
		l.FailWith(&errs.Error{Class: errs.ErrPartial, Op: "resume", Err: err,
			Advice: hint.Words("TiKV is serving: do the remaining manual steps")})
	}
	reportIfFailed(t.Restart(l.tidb), l.tidbErr)
	joinErr := t.JoinMembers(ctx)
	reportIfFailed(deploy.Change{}, joinErr)
	last := l.finalChange(res.Steps)
	if joinErr == nil {
		reportIfFailed(last, last.Run(ctx))
	}
	if t.IsEntire() {
		res.Left = closing.Order(t.WithClientSteps(res.Left), t.WithScaleOut(ctx, l.pd.LeftToDo()))
	}
	t.AdaptCurlCommands(res)
	switch {
	case len(l.tidb) > 0 && (l.tidbErr != nil || restart.Has(res.Steps, restart.KindCounters)):
		res.NoSQL = true // a step says already how to start TiDB
	case len(l.tidb) == 0 || !t.Capabilities().ChecksSQL:
		l.reportSQLOutage(ctx, res)
	}
}

// reportSQLOutage lets resume fail at its end if no TiDB runs.
func (a *app) reportSQLOutage(ctx context.Context, res *resume.Result) {
	for _, step := range a.deployed.FindSQLOutage(ctx) {
		others := slices.DeleteFunc(res.Left, func(s restart.Step) bool {
			return step.Commands != nil && slices.Equal(s.Commands, step.Commands)
		})
		step.Kind = restart.KindStartClients
		res.NoSQL, res.Left = true, slices.Insert(others, 0, step)
		a.FailWith(&errs.Error{Class: errs.ErrPartial, Op: "resume", Reason: "no TiDB runs",
			Advice: hint.Words("TiKV is serving: do the remaining manual steps")})
	}
}
