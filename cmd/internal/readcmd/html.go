package readcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/htmlreport"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/ops/datadir"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
)

// WithHTML gives a command the flag --html, which also writes its result as a web page. The page
// has the printed output, and a map of the regions on the stores.
//
// While the command runs, it adds its results to a.Page, which is nil without the flag. The page is
// written even if the command fails, except after a usage error or an interruption.
func (a *App) WithHTML(cmd *cobra.Command) *cobra.Command {
	var file string
	cmd.Flags().StringVar(&file, "html", "", "also write an HTML report to this `file`")
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if file == "" {
			return run(cmd, args)
		}
		a.Page = &htmlreport.Page{Command: cmd.Name(), Args: a.Args, Version: a.Version,
			Made: a.Now()}
		a.Record(&a.Page.Output) // copies all that the command prints
		err := run(cmd, args)
		if errors.Is(err, errs.ErrUsage) || errors.Is(err, errs.ErrInterrupted) ||
			errors.Is(err, context.Canceled) {
			return err
		}
		// Next is the step that the command has suggested. Fit adapts suggestions to the flags that
		// this command has.
		a.Page.Next, a.Page.Fit = a.Next, a.Fit
		if a.JSON {
			a.Page.Output.Reset()
		}
		// The map is drawn from the reports of the stores. If the command made none, read them now.
		if !a.Page.HasReports() {
			a.mapStores(cmd.Context(), args)
		}
		if e := a.Page.Write(a.FS, file, err); e != nil {
			return errors.Join(err, e)
		}
		a.Say("Open this file in a browser: %s", file)
		return err
	}
	return cmd
}

// ShowReport hands the report that a command has written to a.Page.
func (a *App) ShowReport(file string) error {
	if a.Page == nil || fsys.IsStream(a.FS, file) {
		return nil
	}
	var in report.Input
	err := collect.ReadFile(a.FS, file, &in)
	if err == nil {
		err = in.Close()
	}
	a.Page.Reports(&in)
	return err
}

// mapStores collects a report of each store in dirs, and gives the reports to a.Page for its map.
// If a store cannot be read, the map leaves it out, and the page says why.
func (a *App) mapStores(ctx context.Context, dirs []string) {
	var in report.Input
	for i, s := range a.TryReach(dirs) {
		if err := datadir.AskMap.Copy(ctx, a.At(s), a.Now(),
			&report.LineWriter{Add: in.Add}); err != nil {
			a.Page.Missing = append(a.Page.Missing,
				fmt.Sprintf("The map is missing %s: %v", s.Name, err))
			// A part of its report may be in the input, so start again without this store.
			a.mapStores(ctx, slices.Delete(slices.Clone(dirs), i, i+1))
			return
		}
	}
	if err := in.Close(); err == nil {
		a.Page.Reports(&in)
	}
}
