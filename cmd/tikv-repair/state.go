package main

import (
	"context"
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/repair/backup"
)

// unlessMixed returns the state of the cluster. It refuses a command while the stores do not fit
// together, unless allowed accepts the state. If another run is at work, the lock refuses.
func (a *app) unlessMixed(ctx context.Context, command string, given []console.Store,
	allowed func(backup.State) bool) (backup.State, error) {
	s := a.State(ctx, given)
	if !s.Mixed() || len(s.Busy) > 0 || allowed != nil && allowed(s) {
		return s, nil
	}
	return s, s.Refusal(command)
}

// beforeRepair is unlessMixed for a command that repairs stores. If one has the fence of an
// unfinished repair, the command finds out itself whether it continues that repair. after gives
// its refusal a next command for the whole cluster.
func (a *app) beforeRepair(ctx context.Context, command string, stores []console.Store,
	pds ...string) (after func(error) error, err error) {
	given := slices.Concat(stores, a.TryReach(pds))
	s, err := a.unlessMixed(ctx, command, given, func(s backup.State) bool {
		return s.Phase == backup.Unfinished && s.GivenFenced
	})
	return func(err error) error {
		next := slices.Clone(base.Advice(err))
		switch {
		case !s.Mixed() || !errors.Is(console.ClassOf(err), base.ErrPlanMismatch):
			return err
		case next.Suggests("status"): // it is another command
			return advise(err, s.Next)
		case !next.Suggests("undo"): // the repair cannot be finished
			return advise(err, advice.Say("%s; then: %s", s.Undo, next))
		}
		for i := range next { // a store knows only its own directory
			if next[i : i+1].Suggests("undo") {
				next[i] = s.Undo[0]
			}
		}
		return advise(err, next)
	}, err
}

// beforeApply is unlessMixed for apply: the stores take their parts of a plan one by one.
func (a *app) beforeApply(ctx context.Context, stores []console.Store, p *plan.Plan) error {
	_, err := a.unlessMixed(ctx, "apply", stores, func(s backup.State) bool {
		return s.Phase == backup.Unfinished && s.RepairID == p.PlanID
	})
	return err
}
