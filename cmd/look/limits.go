package look

import (
	"context"

	"github.com/tikv-repair/tikv-repair/cmd/evidence"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/limits"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/history"
)

func (a *App) limits(ctx context.Context, dirs []string) error {
	stores, pdDirs, err := a.storesAndPD(dirs, "--limits")
	if err != nil {
		return err
	}
	known, _, err := a.PDReports(pdDirs)
	if err != nil {
		return err
	}
	l, err := a.findLimits(ctx, stores, known)
	if err != nil {
		return err
	}
	return a.OutputDoc(l, evidence.All(l))
}

// findLimits returns the evidence about a time T to return to. known are the reports of PD, if any.
func (a *App) findLimits(ctx context.Context, stores []string, known []*plan.PDReport) (
	*limits.Limits, error) {
	var pd *plan.PDReport
	if len(known) > 0 {
		pd = known[0]
	}
	var all []*scan.Store
	for _, dir := range stores {
		s, err := a.OpenStore(dir, a.ReadOptions().PastDamage())
		if err != nil {
			return nil, err
		}
		defer a.closeStore(s)
		all = append(all, s)
	}
	return history.Limits(ctx, all, pd, history.Options{})
}
