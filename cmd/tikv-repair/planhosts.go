package main

import (
	"context"
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/cmd/internal/readcmd"
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// This file sends a plan file to stores on any host: to read their results, and to release them.

// sentPlan is a plan on its way to the stores, with the name of its file.
type sentPlan struct {
	Path string
	File agent.PlanFile
}

func newSentPlan(p *plan.Plan, file string) sentPlan {
	return sentPlan{file, agent.PlanFile{Plan: p}}
}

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

var askResults = rpc.New("results", readResults)

func readResults(j readcmd.Job, _ context.Context, s sentPlan) ([]*agent.Result, error) {
	return undo.ReadResults(j.FS, j.Dir, s.File.Plan)
}

// releaseArgs are the arguments of askRelease, which removes the fence of one store.
type releaseArgs struct {
	Plan    sentPlan
	Results []*agent.Result
	Yes     bool
	// ask prompts the operator. It is not sent to another host, where Yes is the answer.
	ask func() (bool, error)
}

var askRelease = rpc.New("release", releaseStore).Checked(rpc.NotNil)

func releaseStore(j readcmd.Job, _ context.Context, o releaseArgs) (*undo.Released, error) {
	if o.ask == nil {
		o.ask = func() (bool, error) { return o.Yes, nil }
	}
	r, err := undo.Release(j.FS, j.Dir, undo.ReleaseOptions{Plan: o.Plan.File.Plan,
		Results: o.Results, Overrides: j.ScanOptions().Overrides, Memory: int64(j.Memory),
		Confirm: o.ask})
	if r != nil {
		r.Dir = j.Name
	}
	return r, err
}

// releaseOne removes the fence of a store. Another host cannot prompt the operator, so without
// --yes it declines. releaseOne then prompts here, and sends the request again.
func (a *app) releaseOne(ctx context.Context, s term.Store, o releaseArgs,
	yes bool) (*undo.Released, error) {
	o.Yes, o.ask = yes, func() (bool, error) { return a.Ask("Let TiKV start on "+s.Name+"?", yes) }
	r, releaseErr := askRelease.Of(ctx, a.At(s), o)
	needsPrompt := s.Session != nil && errors.Is(releaseErr, errs.ErrDeclined)
	if !needsPrompt {
		return r, releaseErr
	}
	confirmed, err := o.ask()
	if err != nil {
		return nil, err
	}
	if !confirmed {
		return nil, releaseErr
	}
	o.Yes = true
	return askRelease.Of(ctx, a.At(s), o)
}
