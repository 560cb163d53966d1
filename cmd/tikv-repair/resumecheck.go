package main

import (
	"context"

	"github.com/tikv-repair/tikv-repair/internal/ops/resume"
)

// newClear returns resume.Options.Clear, which checks the directories only once. forced are the
// values of --force.
func (a *app) newClear(forced []string) func(context.Context, resume.Start) (resume.Clearance,
	error) {
	var passed *resume.Clearance
	return func(ctx context.Context, s resume.Start) (resume.Clearance, error) {
		if passed != nil {
			return *passed, nil
		}
		cleared, err := a.ClearStart(ctx, s, forced)
		if err == nil {
			passed = &cleared
		}
		return cleared, err
	}
}
