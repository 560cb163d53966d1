package main

import (
	"context"
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
)

// refuseIfMixed returns the state of the cluster's repair, and an error if that state is mixed: the
// repair is unfinished, or undone on only some stores. The stores then do not fit together.
//
// A mixed state is no error in two cases. The function allowed, which may be nil, accepts it. Or
// another run has locked a store (Busy): the command then fails at that lock, with a better
// message.
func (a *app) refuseIfMixed(ctx context.Context, command string, given []term.Store,
	allowed func(undo.State) bool) (undo.State, error) {
	s := a.State(ctx, given)
	a.permanentLoss = s.LossSummary.Permanent()
	if err := term.FindMalformedAnswer(given); err != nil {
		return s, err
	}
	if !s.Mixed() || len(s.Busy) > 0 {
		return s, nil
	}
	if allowed != nil && allowed(s) {
		return s, nil
	}
	return s, recommend.RefuseMixed(command, s)
}

// checkBeforeRepair is refuseIfMixed for a command that repairs stores. If a given store has the
// fence of an unfinished repair, the command may run: it finds out itself whether it continues that
// repair.
//
// The caller passes the error of the command through addAdvice. If a store has refused because of
// the unfinished repair, addAdvice gives the error a next step for the entire cluster.
func (a *app) checkBeforeRepair(ctx context.Context, command string, stores []term.Store,
	pds ...string) (_ undo.State, addAdvice func(error) error, err error) {
	given := slices.Concat(stores, a.TryReach(pds))
	s, err := a.refuseIfMixed(ctx, command, given, func(s undo.State) bool {
		return s.Phase == undo.Unfinished && s.GivenFenced
	})
	return s, func(commandErr error) error {
		if !s.Mixed() || !errors.Is(term.ClassOf(commandErr), errs.ErrPlanMismatch) {
			return commandErr
		}
		return advise(commandErr, recommend.AfterMismatch(s, commandErr))
	}, err
}

// checkBeforeApply is refuseIfMixed for apply. It allows an unfinished repair by the same plan,
// because the stores apply their parts one by one.
func (a *app) checkBeforeApply(ctx context.Context, stores []term.Store, p *plan.Plan) error {
	_, err := a.refuseIfMixed(ctx, "apply", stores, func(s undo.State) bool {
		return s.Phase == undo.Unfinished && s.RepairID == p.PlanID
	})
	return err
}

// advise returns err with next as its next step. The text and the class stay the same.
func advise(err error, next hint.Message) error {
	return withNext{err, &errs.Error{Class: term.ClassOf(err), Advice: next}}
}

// withNext replaces the advice of an error. first has the new advice. Unwrap lists it first, so
// that a search of the error tree finds it before the old advice.
type withNext struct {
	error
	first *errs.Error
}

func (e withNext) Unwrap() []error { return []error{e.first, e.error} }
