package main

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/repair/backup"
	"github.com/tikv-repair/tikv-repair/resume"
)

// newClear returns resume.Options.Clear, which checks the directories only once. forced are the
// values of --force. The problems that a finished repair has accepted need no second --force.
func (a *app) newClear(forced []string, last backup.State) func(context.Context,
	resume.Start) (resume.Clearance, error) {
	if last.Phase == backup.Done && last.LossSummary != nil {
		forced = slices.Concat(forced, last.LossSummary.Accepted)
	}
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
