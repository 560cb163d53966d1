package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/cmd/preview"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/repair"
)

// screen describes this run for its preview. forced are lists of accepted problems.
func (a *app) screen(command string, forced ...[]string) preview.Run {
	r := preview.Run{Command: command, Format: a.Format(), Quiet: a.Quiet,
		Held: a.deployed.isHolding(), Accepted: map[string]bool{}}
	for _, name := range slices.Concat(forced...) {
		r.Accepted[name] = true
	}
	return r
}

// screenAfterPlan is screen for the commands that follow a plan file. They do not know how it was
// made.
func (a *app) screenAfterPlan(command string, forced ...[]string) preview.Run {
	r := a.screen(command, forced...)
	r.Consistent = advice.Say("run `undo DIR` on each store; then collect and plan again, with " +
		"--to-ts consistent")
	return r
}

// addToPage gives the page the values of a preview.
func (a *app) addToPage(s *repair.Summary) {
	a.Page.Reports(s.Reports)
	a.Page.Plan(s.Plan)
	a.Page.Problems(preview.Problems(s))
	a.Page.Loss(s.Loss)
}

// sayStep tells which step begins on a store: with --verbose, and in the log.
func (a *app) sayStep(format string, args ...any) {
	if a.Verbose {
		a.Say(format, args...)
	} else {
		a.Log.Info(fmt.Sprintf(format, args...))
	}
}

// explainRefusal replaces the error of a refused repair, which names only the first problem, by one
// about all problems in shown. It returns other errors unchanged.
func (a *app) explainRefusal(r preview.Run, shown []problem.JSON, err error) error {
	reason, next := r.Refusal(shown)
	if reason == "" || !errors.Is(console.ClassOf(err), base.ErrProblems) {
		return err
	}
	a.Log.Info(err.Error())
	return &base.Error{Class: base.ErrProblems, Op: r.Command, Reason: reason, Advice: next}
}

// printOutcome prints the result of a repair, if there is one. After an error, only --json prints
// it.
func printOutcome[T any](a *app, res *T, err error, end func(*T) *console.Doc) error {
	if res == nil {
		return err
	}
	if a.JSON {
		printErr := a.PrintJSON(res)
		return cmp.Or(err, printErr)
	}
	if err != nil {
		return err
	}
	return a.OutputDoc(nil, end(res))
}
