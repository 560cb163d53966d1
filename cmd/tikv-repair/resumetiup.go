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

// resumeWithTiup is resume, and starts PD, TiKV and TiDB at the right moments.
func (a *app) resumeWithTiup(ctx context.Context, o resume.Options, yes bool) (*resume.Result,
	error) {
	t, pd := a.tiup, a.newTiupPD(ctx)
	t.resumeDefaults(&o)
	o.Dirs = slices.DeleteFunc(o.Dirs,
		func(dir string) bool { return len(t.Nodes.Of(tiup.PD).Named(dir)) > 0 })
	stores, tidb := t.left(tiup.TiKV), t.left(tiup.TiDB)
	// TiDB that has run through the repair keeps an old schema.
	startTiKV, startTiDB := t.Command("start", stores), t.Command("restart", tidb)
	// The members of PD are known only after their directories are read.
	startPD := func() tiup.Command {
		return t.Command("start", t.left(tiup.PD, tiup.TSO, tiup.Scheduling))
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
	o.Launcher = &resume.Launcher{Stopped: pd.stopped, Choose: pd.choose,
		Stores: len(t.Nodes.Of(tiup.TiKV)), TiKV: run(startTiKV),
		PD: func(ctx context.Context) error {
			if err := pd.revive(ctx); err != nil {
				return err
			}
			return run(startPD())(ctx)
		}}
	preview := o.Preview
	o.Preview = func(steps []restart.Step) {
		if preview(steps); !restart.Has(steps, restart.KindStart) {
			return
		}
		var d console.Doc
		lines := d.Section("resume starts the servers with these lines, each at its moment:")
		for _, c := range []tiup.Command{startPD(), startTiKV, startTiDB, enable()} {
			if c != nil {
				lines.Verbatim(c.String())
			}
		}
		a.ShowDoc(&d)
	}
	o.Confirm = func() (bool, error) { return a.Ask("Bring "+t.Name+" back to service?", yes) }
	res, err := resume.Run(ctx, a.FS, o)
	if err != nil || res.State != resume.StateDone {
		return res, err
	}
	if len(tidb) > 0 && len(tidb) == len(t.Nodes.Of(tiup.TiDB)) {
		res.Left = slices.DeleteFunc(res.Left, restart.RestartsTiDB)
	}
	// TiKV serves, so a second resume has nothing to do. The operator gets the lines that fail.
	for _, c := range []tiup.Command{startTiDB, enable()} {
		if err := run(c)(ctx); err != nil {
			res.Left = append(res.Left, restart.Step{What: "Run this line again, without hosts " +
				"that are lost", Why: base.Reason(err), Commands: []string{c.String()}})
			a.FailWith(&base.Error{Class: base.ErrPartial, Op: "resume", Err: err,
				Advice: advice.Words("TiKV serves: do the steps that are left for you")})
		}
	}
	res.Left = append(res.Left, t.afterResume()...)
	return res, nil
}

// afterResume returns the steps with tiup that resume leaves to the operator.
func (t *tiupRun) afterResume() (steps []restart.Step) {
	if rest := t.left(tiup.TiFlash, tiup.CDC, tiup.KVCDC); len(rest) > 0 {
		steps = append(steps, restart.Step{What: "After the steps above, start TiFlash and TiCDC",
			Commands: []string{t.Command("start", rest).String(),
				t.Command("enable", rest).String()}})
	}
	if gone := t.Nodes.Without(t.Nodes.Without(t.out)); len(gone) > 0 {
		steps = append(steps, restart.Step{
			What:     "If these nodes are lost for ever, let tiup forget them",
			Why:      "tiup cluster start would start them with their old data",
			Warnings: []string{"this deletes their directories, if tiup reaches the hosts"},
			Commands: []string{tiup.Command{"cluster", "scale-in", t.Name, "--force", "-N",
				strings.Join(gone.IDs(), ",")}.String()}})
	}
	if len(t.left(tiup.PD)) < len(t.Nodes.Of(tiup.PD)) {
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
	return look.RestartDoc(append(restart.BeforeStart(in), restart.Step{
		What: "Bring the cluster back. This starts PD, TiKV and TiDB through tiup",
		Run:  advice.Say("`resume %D`", a.tiup.left(tiup.TiKV).Dirs())}))
}
