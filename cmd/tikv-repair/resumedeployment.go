package main

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/cmd/look"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/internal/deploy"
	"github.com/tikv-repair/tikv-repair/plan/restart"
	"github.com/tikv-repair/tikv-repair/repair/backup"
	"github.com/tikv-repair/tikv-repair/resume"
)

// launch is a resume under --tiup or --kube. It also stops the clients, and starts PD, TiKV and
// TiDB. resume.Run decides when, and calls the functions of newLauncher.
//
// The deployment's methods Start, Restart, StopClients and Finish do nothing by themselves. Each
// returns a deploy.Change, which the preview can show, and whose Run carries it out.
type launch struct {
	*app
	pd *deployedPD
	// stores and tidb are the nodes to start, and clients those to stop first. resumeDeployment
	// sets them; the last two only for the entire cluster.
	stores, tidb, clients deploy.Nodes
	// confirmed is set when the operator has answered yes, or --yes has.
	confirmed bool
	// tidbErr is the error of the last start of TiDB.
	tidbErr error
}

// resumeDeployment is the command resume under --tiup or --kube. It runs resume.Run with a launch.
// If pods are held, but there is no repair to resume, it only ends the hold. yes is --yes.
func (a *app) resumeDeployment(ctx context.Context, o resume.Options, yes bool) (*resume.Result,
	error) {
	target := a.deployed
	if err := target.CheckStart(); err != nil {
		return nil, err
	}
	state := target.State()
	// Busy are directories that another run of this tool has locked. The end of the hold would
	// delete the helper pods in which that run works.
	if state.Holds && len(o.Cluster.Busy) > 0 {
		return nil, &base.Error{Class: base.ErrInUse, Op: "resume", Path: o.Cluster.Busy[0],
			Err: base.ErrOtherRun, Advice: o.Cluster.Next}
	}
	// unrepaired is true if servers are held, but no repair is done and no resume has begun. For
	// example, the operator has declined the preview of the repair.
	unrepaired := state.Holds && state.Resume == nil && o.Cluster.Phase != backup.Done
	// Only end the hold if an earlier resume has done all the rest. Do the same for a part of the
	// cluster that has no repaired store.
	noRepairedStore := unrepaired || len(target.argNodes.Of(deploy.TiKV)) == 0
	isUnrepairedPart := !target.entireCluster && noRepairedStore
	if target.onlyHoldRemains() || isUnrepairedPart {
		return a.endHold(ctx, o.DryRun, yes)
	}
	l := &launch{app: a, pd: a.newDeployedPD(ctx), stores: target.argNodes.Of(deploy.TiKV)}
	if target.entireCluster {
		l.tidb, l.clients = target.clientsToStart(deploy.EarlyClients...),
			target.remaining(deploy.Clients...)
	}
	if err := target.setPDConnection(ctx, &o); err != nil {
		return nil, err
	}
	// An earlier resume has begun to start PD. Repeat that start: it may have been interrupted.
	if target.entireCluster && state.HasStarted(deploy.PD) && !o.DryRun {
		if err := l.startPD().Run(ctx); err != nil {
			return nil, err
		}
	}
	o.Dirs, o.Launcher, o.Preview = l.stores.Dirs(), l.newLauncher(ctx), l.showPreview
	o.Confirm = func() (_ bool, err error) {
		l.confirmed, err = a.Ask("Bring "+target.Name+" back to service?", yes)
		return l.confirmed, err
	}
	res, err := resume.Run(ctx, a.FS, o)
	if err != nil {
		// Without a repair to resume, the hold must still end, even if a store is damaged.
		unrepairedAndUnreadable := unrepaired && cannotReadStore(err)
		nothingToResume := resume.FoundNoRepair(err) || unrepairedAndUnreadable
		if state.Holds && !l.confirmed && nothingToResume {
			return a.endHold(ctx, o.DryRun, yes)
		}
		return res, err
	}
	if state.Holds && res.State == resume.StateBefore { // an earlier resume has done all steps
		return a.endHold(ctx, o.DryRun, yes)
	}
	if res.State == resume.StateDone {
		l.finish(ctx, res)
	}
	return res, nil
}

// cannotReadStore tells whether err says that a store is damaged, absent, or locked by its server.
func cannotReadStore(err error) bool {
	lockedByServer := errors.Is(err, base.ErrInUse) && !errors.Is(err, base.ErrOtherRun)
	return base.Unreadable(err) || errors.Is(err, base.ErrNotStore) || lockedByServer
}

// startPD returns the change that starts the members of PD that are not left out. That list can
// change while resume reads their directories, so each call builds it anew.
func (l *launch) startPD() deploy.Change {
	return l.deployed.Start(l.deployed.remaining(deploy.OfPD...))
}

// finalChange returns the change that hands the servers back to the deployment. It is empty while a
// held client has to wait for people. The late clients, such as TiFlash and TiCDC, always wait:
// they have state from before the repair. TiDB waits if steps has one of KindCounters, in which
// people raise TiDB's counters before applications connect.
func (l *launch) finalChange(steps []restart.Step) deploy.Change {
	t := l.deployed
	waiting := t.clientsToStart(deploy.LateClients...)
	if restart.Has(steps, restart.KindCounters) {
		waiting = append(waiting, l.tidb...)
	}
	if len(waiting.Among(t.State().Held)) > 0 {
		return deploy.Change{}
	}
	return t.Finish(slices.Concat(t.remaining(deploy.Servers...), l.tidb))
}

// newLauncher returns the functions with which resume.Run stops and starts the servers.
func (l *launch) newLauncher(ctx context.Context) *resume.Launcher {
	t, state := l.deployed, l.deployed.State()
	launcher := &resume.Launcher{Stopped: l.pd.readStoppedMembers, Choose: l.pd.choose,
		HasMoved: t.HasMoved,
		Stores:   len(t.Nodes.Of(deploy.TiKV)), TiKV: t.Start(l.stores).Run,
		Clients: l.clients.IDs(),
		Holds:   state.Holds, PDStarted: state.HasStarted(deploy.PD), Kept: state.Resume}
	launcher.Keep = func(state []byte) error { // a step that is done counts after Ctrl-C, too
		return t.KeepResume(context.WithoutCancel(ctx), state)
	}
	launcher.StopClients = func(ctx context.Context) error {
		err := t.StopClients(l.clients).Run(ctx)
		if err == nil || ctx.Err() != nil {
			return err
		}
		return advise(err, advice.Say("TiKV must not start while clients run. Make this line "+
			"work; only if a host is off, add: `--without HOST`"))
	}
	launcher.PD = func(ctx context.Context) error {
		if launcher.PDStarted {
			return nil
		}
		// On Kubernetes, lost servers would start with the others. Offer to delete their volumes.
		if err := l.pd.giveUp(ctx); err != nil {
			return err
		}
		// If PD needs a revival, make one member its only one.
		if err := l.pd.revive(ctx); err != nil {
			return err
		}
		return l.startPD().Run(ctx)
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

// showPreview shows the steps of resume, and the changes of the deployment among them.
func (l *launch) showPreview(steps []restart.Step) {
	t, d := l.deployed, look.ResumeDoc(steps)
	defer l.ShowDoc(d)
	startTiDB := t.Restart(l.tidb)
	if restart.Has(steps, restart.KindCounters) && len(l.tidb) > 0 {
		startTiDB = deploy.Change{}
		byHand := t.startByHand("", t.Start(l.tidb))
		d.Line("you start TiDB yourself: %s", byHand.Commands[0])
	}
	const title = "resume makes these changes, each at its moment:"
	switch {
	case restart.Has(steps, restart.KindStart):
		addChanges(d.Section(title), t.StopClients(l.clients), l.startPD(), t.Start(l.stores),
			startTiDB, l.finalChange(steps))
	case restart.Has(steps, restart.KindStartClients):
		addChanges(d.Section(title), l.startPD(), startTiDB, l.finalChange(steps))
	}
}

// finish hands the servers back to the deployment. It adds the steps that people still have to do
// to res.Left.
func (l *launch) finish(ctx context.Context, res *resume.Result) {
	t := l.deployed
	if restart.Has(res.Steps, restart.KindCounters) && len(l.tidb) > 0 {
		res.Left = slices.Insert(res.Left, 0, t.startByHand(
			"Keep applications from connecting to TiDB, and start it", t.Start(l.tidb)))
	}
	// TiKV serves by now, so a failed change does not end resume at once. The operator gets its
	// commands as a step, and the run fails at its end.
	reportIfFailed := func(c deploy.Change, err error) {
		if err == nil {
			return
		}
		step := t.startByHand("Run this line again, without hosts that are lost", c)
		step.Why = base.Reason(err)
		res.Left = append(res.Left, step)
		l.FailWith(&base.Error{Class: base.ErrPartial, Op: "resume", Err: err,
			Advice: advice.Words("TiKV serves: do the steps that are left for you")})
	}
	reportIfFailed(t.Restart(l.tidb), l.tidbErr)
	last := l.finalChange(res.Steps)
	lastErr := last.Run(ctx)
	reportIfFailed(last, lastErr)
	if t.entireCluster {
		res.Left = slices.Concat(res.Left, t.remainingClientSteps(),
			t.LeftToDo(t.leftOut))
	}
	t.spellRequests(res)
}

// startByHand returns a step with the title what, and the shell commands of changes. On Kubernetes,
// a change has no such commands. The step then says to run resume again, whose endHold makes it.
func (t *deployed) startByHand(what string, changes ...deploy.Change) restart.Step {
	step := restart.Step{What: what}
	for _, c := range changes {
		step.Commands = append(step.Commands, c.Commands...)
	}
	if step.Commands == nil {
		step.Commands = []string{t.command("resume").String()}
	}
	return step
}

// remainingClientSteps returns the steps for the clients that resume has not started.
func (t *deployed) remainingClientSteps() (steps []restart.Step) {
	if out := t.Nodes.Of(deploy.Clients...).Among(t.leftOut); len(out) > 0 {
		steps = append(steps, restart.Step{
			What: "Keep these clients off, or restart them: " + strings.Join(out.IDs(), ", "),
			Why:  "resume has left them out, so they may have their state from before the repair"})
	}
	if rest := t.clientsToStart(deploy.LateClients...); len(rest) > 0 {
		step := t.startByHand("After the steps above, start the other clients", t.Start(rest),
			t.Finish(rest))
		if t.isHolding() {
			step.Warnings = []string{"the operator stays paused until then"}
		}
		steps = append(steps, step)
	}
	return steps
}

// firstMember returns the member of PD that gets the requests. It prefers a remaining member that
// runs, then any remaining one. If all are left out, it takes one of those: a new PD has the
// address of an old member. Without any member, it returns the zero Node.
func (t *deployed) firstMember() deploy.Node {
	remaining := t.remaining(deploy.PD)
	bestFirst := slices.Concat(remaining.Among(t.State().Running), remaining, t.Nodes.Of(deploy.PD))
	if len(bestFirst) == 0 {
		return deploy.Node{}
	}
	return bestFirst[0]
}

// setPDConnection gives resume the address of PD and the certificates, unless flags have done so.
func (t *deployed) setPDConnection(ctx context.Context, o *resume.Options) (err error) {
	o.URL = cmp.Or(o.URL, t.firstMember().Advertised)
	if o.Way, err = t.ReachPD(ctx, o.URL); err != nil {
		return err
	}
	if o.CACert+o.Cert+o.Key == "" {
		o.CACert, o.Cert, o.Key = o.Way.CACert, o.Way.Cert, o.Way.Key
	}
	return nil
}

// spellRequests rewrites the curl commands in a result, so that they work on the control host. On
// Kubernetes, for example, curl has to run in the pod of PD.
func (t *deployed) spellRequests(res *resume.Result) {
	curl := t.Curl(t.firstMember())
	spell := func(lines []string) {
		for i, line := range lines {
			if rest, ok := strings.CutPrefix(line, "curl"); ok && curl != "curl" {
				lines[i] = curl + strings.TrimPrefix(rest, restart.Certificates)
			}
		}
	}
	spell(res.Changed.Restore)
	for _, step := range res.Left {
		spell(step.Commands)
	}
}

// afterRepairDoc returns the steps from a repaired cluster to service. repaired are the arguments
// by which resume finds the repair.
func (a *app) afterRepairDoc(in restart.Input, repaired ...string) *console.Doc {
	if t := a.deployed; t == nil || !t.hasAllStores() {
		return look.ShortDoc(in, repaired...)
	}
	// Here resume does most steps itself, and BeforeStart must list only those for the operator. So
	// adjust the input in three ways. First, the repair has already moved PD's region cache,
	// region-meta, aside. in.PD is copied, because it belongs to the caller.
	if in.PD != nil {
		in.PD = new(*in.PD)
		in.PD.HasMeta = false
	}
	// Second, resume reads the directories of PD, even if the repair has not.
	in.PDUnseen = false
	// Third, resume does a revival itself. It chooses the member later, so any name will do here.
	if in.Revival() != nil {
		in.ReviveAt = "one member"
	}
	what := "stops the clients, and starts PD, TiKV and TiDB"
	if len(a.deployed.remaining(deploy.TiDB)) == 0 {
		what = "starts PD and TiKV"
	} else if in.Repair != nil && !in.Repair.Counters.Holds() {
		// TiDB's counters may be behind the data. People then start TiDB, and raise them.
		what = "stops the clients, and starts PD and TiKV"
	}
	return look.RestartDoc(append(restart.BeforeStart(in), restart.Step{
		What: "Bring the cluster back. This " + what + " through " + a.deployed.Tool,
		Run:  advice.Say("`resume %D`", a.deployed.remaining(deploy.TiKV).Dirs())}))
}
