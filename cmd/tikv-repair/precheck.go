package main

import (
	"cmp"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/cmd/preview"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/internal/dataloss/receipt"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/repair"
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

// checkRunningCluster returns the refusal with which a repair is certain to end; nil if it finds
// none.
func (a *app) checkRunningCluster(cmd *cobra.Command, planner plan.Options,
	deletedRows receipt.Options) error {
	ctx, t := cmd.Context(), a.deployed
	if err := a.OneStore(t.ArgNodes.Dirs()); err != nil {
		return err
	}
	if page := cmd.Flag("html").Value.String(); page != "" {
		if _, err := a.FS.Stat(a.FS.PathDir(page)); err != nil {
			return base.IO("create", page, err)
		}
	}
	var reports repair.Reports
	if t.MayServe(ctx) { // otherwise the stop costs nothing, and reading twice would cost time
		if err := deletedRows.CheckUnused(); err != nil {
			return err
		}
		var closeStores func()
		reports, closeStores = a.OpenReports(ctx, t.ArgNodes.Dirs())
		defer closeStores()
	}
	found, err := repair.Precheck(ctx, reports, t.ReadPDSummary(ctx), planner, t.DeclaresLosses())
	if err != nil {
		return err
	}
	screen := a.screen(cmd.Name(), planner.Forced)
	if found = screen.Blocking(found); len(found) == 0 {
		return nil
	}
	var d console.Doc
	d.Problems(preview.FirstOfEachName(found), nil)
	a.ShowDoc(&d)
	reason, next := screen.Refusal(found)
	return &base.Error{Class: base.ErrProblems, Op: cmd.Name(),
		Reason: reason + "; no server was stopped", Advice: next}
}

// checkPlanFile fails unless --plan names a plan. It spares a pipe, which can be read only once.
func (a *app) checkPlanFile(path string) error {
	if base.IsStream(a.FS, path) {
		return nil
	}
	_, err := a.readPlanFile(path)
	return err
}
