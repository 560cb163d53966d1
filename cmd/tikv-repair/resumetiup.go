package main

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/cmd/look"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan/restart"
	"github.com/tikv-repair/tikv-repair/resume"
	"github.com/tikv-repair/tikv-repair/tiup"
)

// resumeWithTiup is resume. It also stops the clients, and starts PD, TiKV and TiDB.
func (a *app) resumeWithTiup(ctx context.Context, o resume.Options, yes bool) (*resume.Result,
	error) {
	if t := a.tiup; t.Locked {
		return nil, &base.Error{Class: base.ErrProblems, Op: "resume",
			Reason: "tiup starts no server while a scale-out is unfinished; nothing was started",
			Advice: advice.Words("set its lock aside, and run the same command again\n    " +
				t.Unlock())}
	}
	t, pd := a.tiup, a.newTiupPD(ctx)
	t.resumeDefaults(&o)
	o.Dirs = slices.DeleteFunc(o.Dirs,
		func(dir string) bool { return len(t.Nodes.Of(tiup.PD).Named(dir)) > 0 })
	stores, tidb := t.left(tiup.TiKV), t.toStart(earlyClients...)
	stop := t.Stop(t.left(clients...))
	// A TiDB runs already if a release has begun this resume.
	startTiKV, startTiDB := t.Command("start", stores), t.Command("restart", tidb)
	// The members of PD are known only after their directories are read.
	startPD := func() tiup.Command {
		return t.Command("start", t.left(ofPD...))
	}
	enable := func() tiup.Command {
		return t.Command("enable", slices.Concat(t.left(servers...), tidb))
	}
	run := func(c tiup.Command) func(context.Context) error {
		return func(ctx context.Context) error {
			if c != nil {
				a.Say("%s", c)
			}
			return c.Run(ctx)
		}
	}
	var tidbErr error // of the last start
	o.Launcher = &resume.Launcher{Stopped: pd.stopped, Choose: pd.choose,
		Stores: len(t.Nodes.Of(tiup.TiKV)), TiKV: run(startTiKV), Clients: t.left(clients...).IDs(),
		StopClients: func(ctx context.Context) error {
			for _, c := range stop {
				if err := run(c)(ctx); err != nil && ctx.Err() == nil {
					return advise(err, advice.Say("TiKV must not start while clients run. Make "+
						"this line work; only if a host is off, add: `--without HOST`"))
				} else if err != nil {
					return err
				}
			}
			return nil
		},
		PD: func(ctx context.Context) error {
			if err := pd.revive(ctx); err != nil {
				return err
			}
			return run(startPD())(ctx)
		}}
	if len(tidb) > 0 {
		o.Launcher.TiDB = func(ctx context.Context) error {
			tidbErr = run(startTiDB)(ctx)
			return tidbErr
		}
	}
	o.Preview = func(steps []restart.Step) {
		d := look.ResumeDoc(steps)
		defer a.ShowDoc(d)
		all := []tiup.Command{startPD(), startTiDB, enable()}
		if restart.Has(steps, restart.KindCounters) {
			if all[1] = nil; len(tidb) > 0 {
				d.Line("you start TiDB yourself: %s", t.Command("start", tidb))
			}
		}
		if restart.Has(steps, restart.KindStart) {
			all = slices.Concat(stop, slices.Insert(all, 1, startTiKV))
		} else if !restart.Has(steps, restart.KindStartClients) {
			return
		}
		lines := d.Section("resume runs these lines, each at its moment:")
		for _, c := range all {
			if c != nil {
				lines.Verbatim(c.String())
			}
		}
	}
	o.Confirm = func() (bool, error) { return a.Ask("Bring "+t.Name+" back to service?", yes) }
	res, err := resume.Run(ctx, a.FS, o)
	if err != nil || res.State != resume.StateDone {
		return res, err
	}
	if restart.Has(res.Steps, restart.KindCounters) && len(tidb) > 0 {
		res.Left = slices.Insert(res.Left, 0, restart.Step{
			Commands: []string{t.Command("start", tidb).String()},
			What:     "Keep applications from connecting to TiDB, and start it"})
	}
	// TiKV serves, so a second resume has nothing to do. The operator gets the lines that fail.
	leave := func(c tiup.Command, err error) {
		if err != nil {
			res.Left = append(res.Left, restart.Step{What: "Run this line again, without hosts " +
				"that are lost", Why: base.Reason(err), Commands: []string{c.String()}})
			a.FailWith(&base.Error{Class: base.ErrPartial, Op: "resume", Err: err,
				Advice: advice.Words("TiKV serves: do the steps that are left for you")})
		}
	}
	leave(startTiDB, tidbErr)
	leave(enable(), run(enable())(ctx))
	res.Left = append(res.Left, t.afterResume()...)
	return res, nil
}

// afterResume returns the steps with tiup that resume leaves to the operator.
func (t *tiupRun) afterResume() (steps []restart.Step) {
	if out := t.Nodes.Of(clients...).Without(t.left(clients...)); len(out) > 0 {
		steps = append(steps, restart.Step{
			What: "Keep these clients off, or restart them: " + strings.Join(out.IDs(), ", "),
			Why:  "resume has left them out, so they may have their state from before the repair"})
	}
	if rest := t.toStart(lateClients...); len(rest) > 0 {
		steps = append(steps, restart.Step{What: "After the steps above, start the other clients",
			Commands: []string{t.Command("start", rest).String(),
				t.Command("enable", rest).String()}})
	}
	if t.ScaleOut != "" {
		steps = append(steps, restart.Step{What: "Finish the scale-out",
			Commands: t.FinishScaleOut()})
	}
	old := t.Nodes.Where(func(n tiup.Node) bool { return !n.New })
	if gone := old.Among(t.out); len(gone) > 0 {
		steps = append(steps, restart.Step{
			What:     "If these nodes are lost for ever, let tiup forget them",
			Why:      "tiup cluster start would start them with their old data",
			Warnings: []string{"this deletes their directories, if tiup reaches the hosts"},
			Commands: []string{tiup.Command{"cluster", "scale-in", t.Name, "--force", "-N",
				strings.Join(gone.IDs(), ",")}.String()}})
	}
	if len(t.left(tiup.PD)) < len(old.Of(tiup.PD)) {
		steps = append(steps, restart.Step{What: "Then replace the members that PD has lost",
			Commands: []string{tiup.Command{"cluster", "scale-out", t.Name, "FILE"}.String()}})
	}
	return steps
}

// resumeDefaults gives resume the address of PD and the certificates.
func (t *tiupRun) resumeDefaults(o *resume.Options) {
	// If all members are lost, the new PD has the address of an old one.
	if members := slices.Concat(t.left(tiup.PD), t.Nodes.Of(tiup.PD)); len(members) > 0 {
		o.URL = cmp.Or(o.URL, members[0].Advertised)
	}
	if o.CACert+o.Cert+o.Key == "" && strings.HasPrefix(o.URL, "https:") {
		o.CACert, o.Cert, o.Key = t.CACert, t.Cert, t.Key
	}
}

// afterRepairDoc has the steps from a repaired cluster to service. repaired name the repair.
func (a *app) afterRepairDoc(in restart.Input, repaired ...string) *console.Doc {
	if t := a.tiup; t == nil || !t.allStores() {
		return look.ShortDoc(in, repaired...)
	}
	if in.PD != nil { // the repair has set region-meta aside
		in.PD = new(*in.PD)
		in.PD.HasMeta = false
	}
	if in.PDUnseen = false; in.Revival() != nil { // resume chooses the member, and asks
		in.ReviveAt = "one member"
	}
	what := "stops the clients, and starts PD, TiKV and TiDB"
	if len(a.tiup.left(tiup.TiDB)) == 0 {
		what = "starts PD and TiKV"
	} else if in.Repair != nil && !in.Repair.Counters.Holds() {
		what = "stops the clients, and starts PD and TiKV"
	}
	return look.RestartDoc(append(restart.BeforeStart(in), restart.Step{
		What: "Bring the cluster back. This " + what + " through tiup",
		Run:  advice.Say("`resume %D`", a.tiup.left(tiup.TiKV).Dirs())}))
}
