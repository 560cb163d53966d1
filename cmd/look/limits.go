package look

import (
	"context"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/cluster/rewindlimits"
	"github.com/tikv-repair/tikv-repair/cmd/evidence"
	"github.com/tikv-repair/tikv-repair/plan"
)

// limits prints the evidence about a time T to return to.
func (a *App) limits(ctx context.Context, dirs []string) error {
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
	return a.OutputDoc(l, evidence.All(l))
}
