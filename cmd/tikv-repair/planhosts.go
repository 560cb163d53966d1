package main

import (
	"context"
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/ops/datadir"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
)

// This file sends a plan file to stores on any host: to read their results, and to release them.

func anyRemote(stores []term.Store) bool {
	return slices.ContainsFunc(stores, func(s term.Store) bool { return s.Session != nil })
}

// isDir tells whether an argument is a data directory, and not a file with results.
func (a *app) isDir(s term.Store) bool {
	if s.Session != nil {
		return true
	}
	st, err := a.FS.Stat(s.Dir)
	return err == nil && st.IsDir()
}

// releaseOne removes the fence of a store. Another host cannot prompt the operator, so without
// --yes it declines. releaseOne then prompts here, and sends the request again.
func (a *app) releaseOne(ctx context.Context, s term.Store, o datadir.ReleaseArgs,
	yes bool) (*undo.Released, error) {
	o.Yes, o.Ask = yes, func() (bool, error) { return a.Ask("Let TiKV start on "+s.Name+"?", yes) }
	r, releaseErr := datadir.AskRelease.Of(ctx, a.At(s), o)
	needsPrompt := s.Session != nil && errors.Is(releaseErr, errs.ErrDeclined)
	if !needsPrompt {
		return r, releaseErr
	}
	confirmed, err := o.Ask()
	if err != nil {
		return nil, err
	}
	if !confirmed {
		return nil, releaseErr
	}
	o.Yes = true
	return datadir.AskRelease.Of(ctx, a.At(s), o)
}
