package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/cmd/internal/render"
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/summarize"
)

// This file has the output helpers that the repair commands share: for the preview before a repair,
// its progress, a refusal, and the result.

// screen returns the settings with which package render renders the output of a command. forced
// has the names of the problems that the operator has accepted with --force.
func (a *app) screen(command string, forced ...[]string) render.CommandInfo {
	r := render.CommandInfo{Command: command, Format: a.Format(), Quiet: a.Quiet,
		OneOutput: a.OneOutput,
		Held:      a.deployed.IsHolding(), ForbidsTiDB: a.permanentLoss.ForbidsTiDB(),
		Accepted: map[string]bool{}}
	for _, name := range slices.Concat(forced...) {
		r.Accepted[name] = true
	}
	return r
}

// screenAfterPlan is screen for the commands that carry out a plan file. If a rewind would make
// partial transactions consistent, the output suggests one, with the text in Consistent. These
// commands do not know the command line that made the plan, so the text only describes the steps.
func (a *app) screenAfterPlan(command string, forced ...[]string) render.CommandInfo {
	r := a.screen(command, forced...)
	r.Consistent = hint.Say("run `undo DIR` on each store; then collect and plan again, with " +
		"--to-ts consistent")
	return r
}

// addToPage adds the preview of a repair to the HTML page of --html.
func (a *app) addToPage(s *repair.Overview) {
	a.Page.Reports(s.Reports)
	a.Page.Plan(s.Plan)
	a.Page.Problems(render.Problems(s))
	a.Page.Loss(s.Loss)
}

// addLossSummary completes the result of one store for --json. res and p may be nil.
func addLossSummary(res *agent.Result, p *plan.Plan, forced []string) {
	if res != nil {
		res.LossSummary = summarize.Store(res, p, forced)
	}
}

// sayStep announces that a step begins on a store. Without --verbose, it writes only to the log.
func (a *app) sayStep(format string, args ...any) {
	if a.Verbose {
		a.Say(format, args...)
	} else {
		a.Log.Info(fmt.Sprintf(format, args...))
	}
}

// explainRefusal replaces the error of a refused repair, which names only the first problem, by one
// about all problems in shown. It returns other errors unchanged.
func (a *app) explainRefusal(r render.CommandInfo, shown []problem.Record, err error) error {
	reason, next := r.Refusal(shown)
	if reason == "" || !errors.Is(term.ClassOf(err), errs.ErrProblems) {
		return err
	}
	a.Log.Info(err.Error())
	return &errs.Error{Class: errs.ErrProblems, Op: r.Command, Reason: reason, Advice: next}
}

// printOutcome prints res, the result of a repair, unless it is nil. err is the error of the
// repair, and is passed on. With --json, res is printed even after an error. Otherwise it is
// printed only on success, as the text that render makes.
func printOutcome[T any](a *app, res *T, err error, render func(*T) *term.Doc) error {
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
	return a.OutputDoc(nil, render(res))
}

func (a *app) showChanges(title string, changes ...deploy.Change) {
	var d term.Doc
	addChanges(d.Section("%s", title), changes...)
	d.Gap()
	a.ShowDoc(&d)
}

func addChanges(d *term.Doc, changes ...deploy.Change) {
	for _, c := range changes {
		for _, line := range c.Commands {
			d.Verbatim(line)
		}
		for _, effect := range c.Effects {
			d.Line("%s", effect)
		}
	}
}

// confirm asks a question, and fails unless the answer is yes.
func (a *app) confirm(command, question string, yes bool) error {
	if ok, err := a.Ask(question, yes); err != nil || ok {
		return err
	}
	return &errs.Error{Class: errs.ErrDeclined, Op: command,
		Reason: "you did not answer yes; nothing was changed"}
}
