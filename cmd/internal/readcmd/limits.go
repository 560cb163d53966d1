package readcmd

import (
	"context"
	"io"
	"slices"

	"github.com/tikv-repair/tikv-repair/cmd/internal/render"
	"github.com/tikv-repair/tikv-repair/internal/inspect/tsbounds"
	"github.com/tikv-repair/tikv-repair/internal/ops/datadir"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// printLimits implements --limits, which helps the operator to choose the time T of a rewind. It
// prints the newest commits, unfinished transactions, differences between replicas, and the
// timestamps of PD. For a TiDB cluster, it adds the periods of DDL jobs and imports, in which a
// rewind refuses T. dirs are the directories of stores, and optionally of PD.
func (a *App) printLimits(ctx context.Context, dirs []string) error {
	names, pdDirs, err := a.storesAndPD(dirs, "--limits")
	if err != nil {
		return err
	}
	places, err := a.Reach(names)
	if err != nil {
		return err
	}
	pdReports, _, err := a.PDReports(pdDirs)
	if err != nil {
		return err
	}
	var pd *report.PDReport
	if len(pdReports) > 0 {
		pd = pdReports[0]
	}
	// Open each store on its host. The method All of a question calls all stores.
	stores := a.AtAll(places)
	defer closeLocal(stores)
	if _, err := datadir.AskOpenFor.All(ctx, stores, datadir.ForLimits, nil); err != nil {
		return err
	}
	limits, err := tsbounds.Find(ctx, stores, pd, tsbounds.Options{Memory: int64(a.Memory),
		PerHost: rpc.HereInTurn})
	if err != nil {
		return err
	}
	hasTiDB, err := datadir.AskHasTiDB.All(ctx, stores, rpc.Empty{}, nil)
	if err != nil {
		return err
	}
	if slices.Contains(hasTiDB, true) {
		// FindJobs works on the reports of the stores. It calls this function to get them, and
		// again for each round of further questions.
		limits.Jobs, err = repair.FindJobs(func(o collect.Options, w io.Writer) error {
			_, err := datadir.AskOpenReport.All(ctx, stores, o, w)
			return err
		})
		if err != nil && ctx.Err() != nil {
			return err
		} else if err != nil {
			// A report reads more of a store than Find does, and so can fail alone. Still print the
			// other evidence, with a sentence about the failure.
			limits.Words = append(limits.Words,
				"DDL jobs and imports could not be looked at: "+err.Error())
		}
	}
	return a.OutputDoc(limits, render.TimeBounds(limits))
}
