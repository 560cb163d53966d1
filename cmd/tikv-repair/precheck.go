package main

import (
	"cmp"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/render"
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows"
)

// With --tiup or --kube, a command stops servers before it reads their files. So whatever can be
// refused earlier must be. Each command checks its flags in PreRunE. This file has the checks that
// take longer, and run only before the question whether to stop.

// checkRepairFlags is the PreRunE of recover and reset.
func (a *app) checkRepairFlags(cmd *cobra.Command, o *planOptions) error {
	deletedRows, err := a.receiptOptions(o)
	if err != nil {
		return err
	}
	planner, err := o.parse()
	a.checkBeforeStop = func() error {
		return a.checkRunningCluster(cmd, planner, deletedRows)
	}
	return cmp.Or(err, deletedRows.Check())
}

// checkRunningCluster returns the refusal with which a repair is certain to end. If it finds none,
// it shows what a rewind will delete.
func (a *app) checkRunningCluster(cmd *cobra.Command, planner plan.Options,
	deletedRows deletedrows.Options) error {
	ctx, t := cmd.Context(), a.deployed
	if err := a.OneStore(t.ArgNodes.Dirs()); err != nil {
		return err
	}
	if page := cmd.Flag("html").Value.String(); page != "" {
		if _, err := a.FS.Stat(a.FS.PathDir(page)); err != nil {
			return errs.IO("create", page, err)
		}
	}
	run := repair.Running{PD: t.ReadPDSummary(ctx), Plan: planner, Now: a.Now(),
		LosesStores: t.DeclaresLosses(), MayServe: t.MayServe(ctx)}
	if run.MayServe {
		if err := deletedRows.CheckUnused(); err != nil {
			return err
		}
	}
	// Otherwise the stop costs nothing, no T can be mistyped, and reading twice would cost time.
	if run.MayServe || planner.ToTS != 0 {
		var closeStores func()
		run.Reports, closeStores = a.OpenReports(ctx, t.ArgNodes.Dirs())
		defer closeStores()
	}
	outlook, err := repair.Precheck(ctx, run)
	if err != nil {
		return err
	}
	if planner.ToTS != 0 {
		outlook.Problems = append(outlook.Problems,
			a.FindEarlierRewinds(ctx, t.ArgNodes.Dirs(), planner.ToTS)...)
	}
	const untouched = "; no server was stopped"
	screen := a.screen(cmd.Name(), planner.Forced)
	if found := screen.Blocking(outlook.Problems); len(found) > 0 {
		var d term.Doc
		d.Problems(render.FirstOfEachName(found))
		a.ShowDoc(&d)
		reason, next := screen.Refusal(found)
		return &errs.Error{Class: errs.ErrProblems, Op: cmd.Name(), Reason: reason + untouched,
			Advice: next}
	}
	if run.MakesStopNeedless(cmd.Name(), outlook) {
		return &errs.Error{Class: errs.ErrUsage, Op: cmd.Name(),
			Reason: "the rewind would delete nothing: no store has a commit after T, " +
				outlook.T.RFC3339() + untouched,
			Advice: hint.Say("check T and its zone. To find the time of a change: `history %D`",
				t.ArgNodes.Dirs())}
	}
	if cmd.Flag("to-ts").Changed {
		a.ShowDoc(describeOutlook(run, outlook))
	}
	return nil
}

// describeOutlook says what a rewind will delete, before the question whether to stop.
func describeOutlook(run repair.Running, o repair.Outlook) *term.Doc {
	at := "is chosen when the servers have stopped"
	if o.T != 0 {
		age := run.Now.Sub(o.T.Time()).Round(time.Second)
		at = fmt.Sprintf("%s (%s), %s ago", o.T.RFC3339(), o.T, age)
		if age < 0 {
			at = fmt.Sprintf("%s (%s). The cluster is ahead of this host's clock, and T by %s",
				o.T.RFC3339(), o.T, -age)
		}
		if run.Plan.Consistent {
			at = "about " + at + ". It can change with the stop"
		}
	}
	deletes := "unknown so far. The preview counts the commits after the stop"
	if p := o.Price; p != nil {
		deletes = humanize.Plural(p.Commits, "commit", "commits")
		if p.Estimated {
			deletes = "about " + deletes
		}
		if p.Newest > o.T {
			deletes += ", up to " + p.Newest.RFC3339()
		}
		if run.MayServe {
			deletes += ", and all further commits until the stop"
		}
	}
	d := new(term.Doc)
	render.AddLines(d.Section("Rewind"),
		[]render.LabeledLine{{Label: "T", Text: at}, {Label: "deletes", Text: deletes}})
	return d
}

// checkPlanFile fails unless --plan names a plan. It spares a pipe, which can be read only once.
func (a *app) checkPlanFile(path string) error {
	if fsys.IsStream(a.FS, path) {
		return nil
	}
	_, err := a.readPlanFile(path)
	return err
}
