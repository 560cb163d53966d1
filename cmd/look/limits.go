package look

import (
	"context"
	"errors"
	"io"
	"slices"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/cluster/rewindlimits"
	"github.com/tikv-repair/tikv-repair/cmd/evidence"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/repair"
	"github.com/tikv-repair/tikv-repair/repair/report"
)

// printLimits prints the evidence about a time T to return to.
func (a *App) printLimits(ctx context.Context, dirs []string) error {
	names, pdDirs, err := a.storesAndPD(dirs, "--limits")
	if err != nil {
		return err
	}
	places, err := a.Reach(names)
	if err != nil {
		return err
	}
	known, _, err := a.PDReports(pdDirs)
	if err != nil {
		return err
	}
	var pd *plan.PDReport
	if len(known) > 0 {
		pd = known[0]
	}
	stores := a.AtAll(places)
	defer closeLocal(stores)
	if _, err := askOpenFor.All(ctx, stores, forLimits, nil); err != nil {
		return err
	}
	l, err := rewindlimits.Find(ctx, stores, pd, rewindlimits.Options{Memory: int64(a.Memory),
		PerHost: ask.HereInTurn})
	if err != nil {
		return err
	}
	hasTiDB, err := askHasTiDB.All(ctx, stores, ask.None{}, nil)
	if err != nil {
		return err
	}
	if slices.Contains(hasTiDB, true) {
		l.Jobs, err = repair.FindJobs(func(o report.Options, w io.Writer) error {
			_, err := askOpenReport.All(ctx, stores, o, w)
			return err
		})
		if err != nil && ctx.Err() != nil {
			return err
		} else if err != nil { // the other evidence needs less of a store than a report does
			l.Words = append(l.Words, "DDL jobs and imports could not be looked at: "+err.Error())
		}
	}
	return a.OutputDoc(l, evidence.All(l))
}

var askOpenReport = ask.NewOutput("limits/report",
	ask.Writes(func(o openedStore, ctx context.Context, r report.Options, w io.Writer) error {
		return report.Collect(ctx, o.s, w, r)
	}))

// askHasTiDB tells whether a store has the schema of a table.
var askHasTiDB = ask.New("limits/has-tidb",
	func(o openedStore, ctx context.Context, _ ask.None) (bool, error) {
		found := errors.New("found")
		_, err := report.EachTable(ctx, o.s, o.s.RegionFinder(),
			func(plan.TableName) error { return found })
		if errors.Is(err, found) {
			return true, nil
		}
		return false, err
	})
