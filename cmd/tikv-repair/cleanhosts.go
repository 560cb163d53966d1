package main

import (
	"context"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/ops/datadir"
	"github.com/tikv-repair/tikv-repair/internal/repair/clean"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// cleanAll is clean.Run for directories on any hosts.
func (a *app) cleanAll(ctx context.Context, dirs []string, o clean.Options) (*clean.Result, error) {
	stores, err := a.reachOnce(dirs)
	if err != nil {
		return nil, err
	}
	// During a mixed repair, clean may run only if it is the suggested next step.
	if _, err := a.refuseIfMixed(ctx, clean.Command, stores,
		func(s undo.State) bool { return s.IsLeftToClean }); err != nil {
		return nil, err
	}
	if !anyRemote(stores) {
		return clean.Run(a.FS, dirs, o)
	}
	// Each host cleans alone, so it first learns about the other directories.
	args := datadir.CleanArgs{DryRun: o.DryRun, OnlyDamaged: o.OnlyDamaged}
	if len(stores) > 1 {
		if args.Seen, err = datadir.AskSee.All(ctx, a.AtAll(stores), rpc.Empty{}, nil); err != nil {
			return nil, err
		}
	}
	// The first round only collects the previews. The second, with args.Yes, cleans.
	res := new(clean.Result)
	round := func() error {
		*res = clean.Result{State: commit.StateUnchanged}
		return askAll(ctx, a, datadir.AskClean, stores, args, func(r *clean.Result) {
			res.Dirs = append(res.Dirs, r.Dirs...)
			if r.State != commit.StateUnchanged {
				res.State = r.State
			}
		})
	}
	if err := round(); err != nil {
		return nil, err
	}
	o.Preview(res)
	if o.DryRun || res.State == commit.StateUnchanged {
		return res, nil
	}
	if err := commit.Ask(clean.Command, strings.Join(dirs, ", "), o.Confirm); err != nil {
		return nil, err
	}
	args.Yes = true
	err = round()
	return res, markPartial(err)
}

// cleanSpaceAll is clean.Space for directories on any hosts.
func (a *app) cleanSpaceAll(ctx context.Context, dirs []string,
	o clean.SpaceOptions) (*clean.SpaceResult, error) {
	stores, err := a.reachOnce(dirs)
	if err != nil {
		return nil, err
	}
	if !anyRemote(stores) {
		return clean.Space(a.FS, dirs, o)
	}
	res := new(clean.SpaceResult)
	var args datadir.CleanArgs
	round := func() error {
		*res = clean.SpaceResult{State: commit.StateUnchanged}
		return askAll(ctx, a, datadir.AskCleanSpace, stores, args, func(r *clean.SpaceResult) {
			res.Stores, res.Bytes = append(res.Stores, r.Stores...), res.Bytes+r.Bytes
			if r.State != commit.StateUnchanged {
				res.State = r.State
			}
		})
	}
	if err := round(); err != nil {
		return nil, err
	}
	o.Preview(res)
	if o.DryRun || res.State == commit.StateUnchanged {
		return res, nil
	}
	if err := commit.Ask("clean --space", strings.Join(dirs, ", "), o.Confirm); err != nil {
		return nil, err
	}
	args.Yes = true
	err = round()
	return res, markPartial(err)
}

// reachOnce is Reach, but refuses a remote directory that is given twice.
func (a *app) reachOnce(dirs []string) ([]term.Store, error) {
	stores, err := a.Reach(dirs)
	if err != nil {
		return stores, err
	}
	for i, s := range stores {
		hasSameName := func(t term.Store) bool { return t.Name == s.Name }
		if s.Session != nil && slices.ContainsFunc(stores[:i], hasSameName) {
			return stores, term.Usagef("%s is specified twice", s.Name)
		}
	}
	return stores, nil
}

// askAll asks all stores, even if some fail, and passes each answer to add. It returns the first
// error.
func askAll[R any](ctx context.Context, a *app, q rpc.Question[datadir.CleanArgs, R],
	stores []term.Store, args datadir.CleanArgs, add func(R)) error {
	var errs []error
	for _, o := range q.Try(ctx, a.AtAll(stores), args) {
		errs = append(errs, o.Err)
		if o.Err == nil {
			add(o.Answer)
		}
	}
	return a.FirstError(errs)
}

// markPartial turns the error of a lost connection into ErrPartial, because the change may have
// begun.
func markPartial(err error) error {
	if !transport.Unreachable(err) {
		return err
	}
	return &errs.Error{Class: errs.ErrPartial, Op: "stopped half-way", Err: err}
}

func anyRemote(stores []term.Store) bool {
	return slices.ContainsFunc(stores, func(s term.Store) bool { return s.Session != nil })
}
