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

// refuseIfMixed returns the state of the cluster. The state is mixed while a repair is unfinished
// or partly undone. Then refuseIfMixed returns an error, unless allowed accepts the state. If
// another run is at work, it leaves the refusal to the lock of the store.
func (a *app) refuseIfMixed(ctx context.Context, command string, given []console.Store,
	allowed func(backup.State) bool) (backup.State, error) {
	s := a.State(ctx, given)
	if !s.Mixed() || len(s.Busy) > 0 || allowed != nil && allowed(s) {
		return s, nil
	}
	return s, s.Refusal(command)
}

// checkBeforeRepair is refuseIfMixed for a command that repairs stores. If a given store has the
// fence of an unfinished repair, the command may run: it finds out itself whether it continues that
// repair.
//
// The caller passes the error of the command through addAdvice. If a store has refused because of
// the unfinished repair, addAdvice gives the error a next step for the entire cluster.
func (a *app) checkBeforeRepair(ctx context.Context, command string, stores []console.Store,
	pds ...string) (addAdvice func(error) error, err error) {
	given := slices.Concat(stores, a.TryReach(pds))
	s, err := a.refuseIfMixed(ctx, command, given, func(s backup.State) bool {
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

// checkBeforeApply is refuseIfMixed for apply. It allows an unfinished repair by the same plan,
// because the stores apply their parts one by one.
func (a *app) checkBeforeApply(ctx context.Context, stores []console.Store, p *plan.Plan) error {
	_, err := a.refuseIfMixed(ctx, "apply", stores, func(s backup.State) bool {
		return s.Phase == backup.Unfinished && s.RepairID == p.PlanID
	})
	return err
}
