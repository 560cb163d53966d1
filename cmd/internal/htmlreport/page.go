// Package htmlreport writes the result of a command as one HTML file: a map of the regions, the
// problems, and the commands to type next. The file needs no network.
package htmlreport

import (
	"bytes"
	_ "embed"
	"encoding/json"
	"html/template"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/cmd/internal/render"
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/internal/repair/summarize"
	"github.com/tikv-repair/tikv-repair/internal/repair/verify"
)

// Page gathers the result of one run. Without --html, a command has a nil Page. The methods that
// add results (Reports, Plan, Problems, Offer, Violations and Loss) then do nothing, so the command
// can always call them. HasReports and Write need a Page that is not nil.
type Page struct {
	Command string   // "recover"
	Args    []string // of the command line
	Version string
	Made    time.Time
	Missing []string // why the map lacks a store
	Output  bytes.Buffer
	Next    hint.Message // the next step that Output names
	// Fit adapts a next step to the command; it may be nil.
	Fit func(hint.Message) hint.Message

	// reports, plan and problems are set by the methods Reports, Plan and Problems, while the
	// command runs. Each may stay nil.
	reports       *report.Input
	plan          *plan.Plan
	problems      []problem.Record
	problemsKnown bool // the command has reported its problems, maybe none
	// Choices are the lines in which check offers several commands.
	Choices []hint.Message
	// Lost are the versions that a rewind deletes, by table.
	Lost []*rewrite.TableTally
	loss *repair.RewindEffect
	// summary is that of SetLossSummary. It counts only without a plan.
	summary *loss.Summary
}

// Reports adds the reports of the stores. The map shows their regions.
func (p *Page) Reports(in *report.Input) {
	if p != nil {
		p.reports = in
	}
}

// HasReports tells whether the page knows the regions of the stores.
func (p *Page) HasReports() bool { return p.reports != nil }

// Plan adds a plan with its problems. It replaces an earlier plan.
func (p *Page) Plan(made *plan.Plan) {
	if p != nil {
		p.plan, p.problems = made, nil
		p.Problems(made.Problems)
	}
}

// SetLossSummary adds the loss summary of a command without a plan of its own. s may be nil.
func (p *Page) SetLossSummary(s *loss.Summary) {
	if p != nil {
		p.summary = s
	}
}

// summarizeLoss returns the loss summary that the page shows; nil if it has none.
func (p *Page) summarizeLoss() *loss.Summary {
	if p.plan == nil {
		return p.summary
	}
	s := *summarize.Plan(p.plan)
	if p.plan.DeletedCommits == nil && p.loss != nil {
		s.Deleted = summarize.Rewind(p.plan.ToTS, p.loss.DeletedCommits(), p.loss.Newest)
	}
	return &s
}

// Offer adds a next step with several commands. The page gives each alternative a line.
func (p *Page) Offer(next hint.Message) {
	if p == nil {
		return
	}
	p.Choices = next.Alternatives()
}

// Problems adds problems. The same problem counts once.
func (p *Page) Problems(more []problem.Record) {
	if p == nil {
		return
	}
	p.problemsKnown = true
	for _, m := range more {
		if !slices.ContainsFunc(p.problems, m.Same) {
			p.problems = append(p.problems, m)
		}
	}
}

// Violations adds the conditions that a verification found broken.
func (p *Page) Violations(vs []verify.Violation) {
	for _, v := range vs {
		details, _ := json.Marshal(v) // plain data
		p.Problems([]problem.Record{{Name: v.Truth, Severity: problem.Error, Where: v.Path,
			What: v.Describe(), Details: details}})
	}
	// Set problemsKnown, even if there is no violation.
	p.Problems(nil)
}

// Loss adds the loss by a rewind.
func (p *Page) Loss(l *repair.RewindEffect) {
	if p != nil && l != nil {
		p.loss, p.Lost = l, render.RewoundTables(&l.Logical)
	}
}

// About returns the word before the figures of Lost if they are estimates, and else "".
func (p *Page) About() string {
	if p.loss != nil && p.loss.Inexact {
		return "about "
	}
	return ""
}

var (
	//go:embed page.html
	pageHTML string
	//go:embed page.css
	pageCSS string
	//go:embed page.js
	pageJS string

	layout = template.Must(template.New("page").Funcs(template.FuncMap{
		"bytes":   func(n int64) string { return humanize.Bytes(uint64(n)) },
		"phrases": phrases,
	}).Parse(pageHTML))
)

// Write writes the page to a file that only its owner can read, because it contains keys of users.
// failed is the error of the run; nil if there is none.
func (p *Page) Write(fs fsys.FS, file string, failed error) error {
	v, err := p.buildView(failed)
	if err != nil {
		return err
	}
	var out bytes.Buffer
	if err := layout.Execute(&out, v); err != nil {
		return err
	}
	return fsys.ReplacePrivate(fs, file, fsys.OutputSuffix, out.Bytes())
}

// argsWithout returns the arguments of the run, without some of them.
func (p *Page) argsWithout(omitted ...string) []string {
	return slices.DeleteFunc(slices.Clone(p.Args),
		func(arg string) bool { return slices.Contains(omitted, arg) })
}

// completeCommands makes the commands of a next step ready to copy. It replaces the placeholder DIR
// by dir, the directory of the store with the problem; "" if that is unknown. It expands a bare
// --force=NAME to the command line of this run with that flag. That line lacks --yes, so that the
// operator can still decline.
func (p *Page) completeCommands(next hint.Message, dir string) hint.Message {
	if p.Fit != nil {
		next = p.Fit(next)
	}
	if dir != "" {
		// Fill in dir only for these commands, which write nothing. If a region is stuck on all
		// stores, a ready tombstone command for each would invite deleting all its replicas.
		next = next.In(dir, "mvcc", "raft-log", "region")
	}
	return next.CompleteFlags(func(flags []hint.Arg) hint.Message {
		if !slices.Contains(hint.FlagNames(flags), "force") {
			return nil
		}
		return term.Line(p.argsWithout("--yes", "-y"), flags...)
	})
}
