package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/render"
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows"
	"github.com/tikv-repair/tikv-repair/internal/repair/regionedit"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// With --tiup or --kube, a command stops servers before it reads their files. So whatever can be
// refused earlier must be. Each command checks its flags in PreRunE. This file has the checks that
// take longer, and run only before the question whether to stop.

// checkRepairFlags is the PreRunE of recover and reset.
func (a *app) checkRepairFlags(cmd *cobra.Command, o *planOptions) error {
	deletedRows, err := a.rowsFileOptions(o)
	if err != nil {
		return err
	}
	planner, err := o.parse()
	a.checkBeforeStop = func() error {
		return a.checkRunningCluster(cmd, o, planner, deletedRows)
	}
	if err != nil {
		return err
	}
	return deletedRows.Check()
}

// checkRunningCluster returns the refusal with which a repair is certain to end. If it finds none,
// it shows what a rewind will delete.
func (a *app) checkRunningCluster(cmd *cobra.Command, o *planOptions, planner plan.Options,
	deletedRows deletedrows.Options) error {
	ctx, t, dirs := cmd.Context(), a.deployed, a.deployed.ArgNodes.Dirs()
	if err := a.OneStore(dirs); err != nil {
		return err
	}
	if err := a.checkNotMixed(cmd); err != nil {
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
	closeStores := func() {}
	// Otherwise the stop costs nothing, no T can be mistyped, and reading twice would cost time.
	if run.MayServe || planner.ToTS != 0 {
		run.Reports, closeStores = a.OpenReports(ctx, dirs)
	}
	outlook, err := repair.Precheck(ctx, run)
	closeStores()
	if err != nil {
		return err
	}
	if planner.ToTS != 0 {
		outlook.Problems = append(outlook.Problems,
			a.FindEarlierRewinds(ctx, dirs, planner.ToTS)...)
	}
	isNeedless := run.MakesStopNeedless(o.quick, outlook)
	// A step of the script only stops the servers. It does not know the repair that will follow.
	if run.Reports != nil && !isNeedless && os.Getenv(scriptStepEnv) == "" {
		if err := a.dryRunRepair(cmd, o, run, &outlook); err != nil {
			return withoutStop(err)
		}
	}
	screen := a.screen(cmd.Name(), planner.Forced)
	isRefused := len(screen.Blocking(outlook.Problems)) > 0
	if isNeedless && !isRefused {
		return withoutStop(&errs.Error{Class: errs.ErrUsage, Op: cmd.Name(),
			Reason: "the rewind would delete nothing: no store has a commit after T, " +
				outlook.T.RFC3339(),
			Advice: hint.Say("check T and its zone. To find the time of a change: `history %D`",
				dirs)})
	}
	d := new(term.Doc)
	if cmd.Flag("to-ts").Changed && (!isRefused || outlook.DeletedCommits != nil) {
		d = describeOutlook(run, outlook)
	}
	if isRefused && outlook.Loss != nil {
		render.AddLoss(d, render.LossHeading, outlook.Loss)
	}
	return a.showOrRefuse(d, screen, outlook.Problems)
}

// dryRunRepair makes a dry run of recover or reset on the running stores. That needs PD, which
// knows the lost stores and those of TiFlash.
func (a *app) dryRunRepair(cmd *cobra.Command, o *planOptions, run repair.Running,
	outlook *repair.Outlook) error {
	ctx, planner := cmd.Context(), run.Plan
	pd := []*report.PDReport{{Stores: run.PD.Stores}}
	var failedErr, tiFlashErr error
	planner.FailedStores, failedErr = plan.FindStores(a.deployed.NameFailedStores(ctx), pd)
	planner.TiFlashStores, tiFlashErr = plan.FindStores(o.tiflash, pd)
	if failedErr != nil || tiFlashErr != nil || run.PD.ClusterID == 0 || run.PD.New {
		outlook.IsIncomplete = true
		return nil
	}
	if t := a.deployed; run.LosesStores && run.MayServe { // without them, fewer losses show
		run.PDRegions, _, _ = deploy.AskRegions(ctx, a.FS, t.Deployment, t.FirstMember())
	}
	planner.PlanID = cmd.Name() + "-dry-run"
	dirs := a.deployed.ArgNodes.Dirs()
	return a.DryRunOn(dirs, func(stores []rpc.Client, r *repair.Silent) error {
		return run.DryRun(ctx, stores, repair.ClusterOptions{Command: cmd.Name(), Plan: planner,
			Quick: o.quick, Silent: r, Now: run.Now, Threads: a.Threads,
			Memory: int64(a.Memory), Version: a.Version, Step: a.sayStep}, outlook)
	})
}

// checkNotMixed refuses a command that an unfinished repair keeps from running.
func (a *app) checkNotMixed(cmd *cobra.Command) error {
	stores := a.TryReach(a.deployed.ArgNodes.Dirs())
	_, _, err := a.checkBeforeRepair(cmd.Context(), cmd.Name(), stores)
	return withoutStop(err)
}

// checkEditBeforeStop lets a command for single regions make a dry run before its pod is stopped.
func (a *app) checkEditBeforeStop(cmd *cobra.Command, args regionedit.Args, o *editOptions) {
	a.checkBeforeStop = func() error {
		dirs := a.deployed.ArgNodes.Dirs()
		if err := a.checkNotMixed(cmd); err != nil || len(dirs) != 1 {
			return err
		}
		return a.DryRunOn(dirs, func(stores []rpc.Client, _ *repair.Silent) error {
			found, err := regionedit.Precheck(cmd.Context(), stores[0], regionedit.Options{
				Command: regionedit.Command(cmd.Name()), Args: args, Now: a.Now()})
			if err != nil {
				return withoutStop(err)
			}
			return a.showOrRefuse(new(term.Doc), a.screen(cmd.Name(), o.force), found)
		})
	}
}

// checkApplyBeforeStop fails unless --plan names a plan that the stores still match. It spares a
// pipe, which can be read only once.
func (a *app) checkApplyBeforeStop(ctx context.Context, o *applyOptions) error {
	if fsys.IsStream(a.FS, o.plan) {
		return nil
	}
	p, _, err := a.readGivenPlan(o)
	if err != nil {
		return err
	}
	dirs := a.deployed.ArgNodes.Dirs()
	if err := a.checkBeforeApply(ctx, a.TryReach(dirs), p); err != nil {
		return withoutStop(err)
	}
	// Once apply has begun, it must be finished. Later, it has nothing to do.
	if s := a.State(ctx, a.TryReach(dirs)); s.RepairID == p.PlanID && s.Phase != undo.InService {
		return nil
	}
	return withoutStop(a.DryRunOn(dirs, func(stores []rpc.Client, r *repair.Silent) error {
		return rpc.Each(ctx, stores, a.Threads, func(ctx context.Context, _ int,
			s rpc.Client) error {
			return repair.PrecheckApply(ctx, s, repair.ClusterOptions{Given: p, Silent: r,
				Now: a.Now(), Threads: a.Threads, Memory: int64(a.Memory), Version: a.Version})
		})
	}))
}

// showOrRefuse prints d, with the problems that refuse the command. It fails if there are any. The
// next step is then the operator's command line with the missing flags, ready to paste.
func (a *app) showOrRefuse(d *term.Doc, screen render.CommandInfo, all []problem.Record) error {
	found := screen.Blocking(all)
	d.Gap()
	d.Problems(render.FirstOfEachName(found))
	a.ShowDoc(d)
	if len(found) == 0 {
		return nil
	}
	reason, next := screen.Refusal(found)
	next = a.Fit(next).CompleteFlags(
		func(flags []hint.Arg) hint.Message { return term.Line(a.Args, flags...) })
	return withoutStop(&errs.Error{Class: errs.ErrProblems, Op: screen.Command, Reason: reason,
		Advice: next})
}

// withoutStop adds to a refusal that the servers still run. err may be nil.
func withoutStop(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w; no server was stopped", err)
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
	if p := o.DeletedCommits; p != nil {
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
	lines := []render.LabeledLine{{Label: "T", Text: at}, {Label: "deletes", Text: deletes}}
	if tasks := render.NameLiveTasks(run.PD.Tasks); tasks != "" && o.T != 0 {
		lines = append(lines, render.LabeledLine{Label: "breaks", Text: tasks})
	}
	if o.IsIncomplete {
		lines = append(lines, render.LabeledLine{Label: "checks",
			Text: "some follow only after the stop, and can still refuse this T"})
	}
	d := new(term.Doc)
	render.AddLines(d.Section("Rewind"), lines)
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
