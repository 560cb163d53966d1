package render

import (
	"strings"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// This file prints the next steps, and the numbered steps that bring a stopped cluster back to
// service, such as starting PD and removing the lost stores. Package restart computes them.

// AddAction prints an action: its conditions, its reason and its commands, and then the other ways.
func AddAction(d *term.Doc, next recommend.NextAction) {
	Steps(d, next.Instruction())
	d.Append(RestartDoc(next.Steps))
	Steps(d, next.Alternatives)
}

// Steps prints a next step, each of its alternatives on a line. A command that ends an alternative
// gets a line of its own, so that it can be copied.
func Steps(d *term.Doc, next hint.Message) {
	for _, step := range next.Alternatives() {
		last := len(step) - 1
		if last > 0 && step[last].Command != nil && strings.HasSuffix(step[last-1].Words, ": ") {
			d.Line("%s", step[:last])
			d.Command("%s", step[last:])
		} else {
			d.Line("%s", step)
		}
	}
}

// SomeLines prints the first lines of a list, and all of them with --verbose.
func SomeLines(d *term.Doc, limit int, lines []string) {
	d.List(len(lines), limit, func(d *term.Doc, i int) { d.Line("%s", lines[i]) })
}

// ShortDoc has the steps after a repair, and with --verbose their details.
func ShortDoc(next recommend.NextAction) *term.Doc {
	d := RestartDoc(next.Steps)
	if next.Details != nil {
		d.Verbose().Gap()
		d.Verbose().Line("%s", next.Details)
	}
	return d
}

// RestartDoc has numbered steps for people who type them. A full screen omits their reasons.
func RestartDoc(steps []restart.Step) *term.Doc {
	d := new(term.Doc)
	for i, p := range steps {
		if i > 0 {
			d.IfRoom(term.Roomy).Gap()
		}
		addStepDetails(d.Step(i+1, "%s", p.What), p)
	}
	return d
}

func addStepDetails(d *term.Doc, p restart.Step) {
	const tablesShown = 20
	addTables(d, p.Tables, tablesShown)
	if p.Why != "" {
		d.IfRoom(term.Roomy-2).Line("why: %s", p.Why)
	}
	if p.Run != nil {
		d.Line("$ %s", p.Run)
	} else {
		for _, c := range p.Commands {
			if !restart.IsSQL(c) { // a shell would run the `name` of a table
				c = "$ " + c
			}
			d.Verbatim(c)
		}
	}
	if p.Done != "" {
		d.Line("done when: %s", p.Done)
	}
	addWarnings(d, p.Warnings)
	if p.Later != "" {
		d.Verbatim("later: " + p.Later + ": " + p.LaterCommand)
	}
}

// addWarnings adds those of a step. Commands may follow the first line of a warning.
func addWarnings(d *term.Doc, warnings []string) {
	for _, w := range warnings {
		warning, commands, _ := strings.Cut(w, "\n")
		d.Line("careful: %s", warning)
		d.Verbatim(commands)
	}
}

// addCounterSteps says how to raise the counters of TiDB that are behind the data, or may be.
func addCounterSteps(d *term.Doc, c *restart.Counters) { addSQLSteps(d, c.Steps()) }

func addSQLSteps(d *term.Doc, steps []restart.Step) {
	for _, s := range steps {
		d.Gap()
		d.Verdict(term.Warning, "%s.", s.What)
		lines := d.Indent()
		const roomForReason = 2 // a fuller screen leaves the reason out
		lines.IfRoom(roomForReason).Line("why: %s", s.Why)
		for _, command := range s.Commands {
			lines.Verbatim(command)
		}
		if s.Done != "" {
			lines.Line("done when: %s", s.Done)
		}
		addWarnings(lines, s.Warnings)
	}
}

// AddFollowUps announces the steps that a loss leaves to the operator, for a result or for status.
// resume and inspect --pd-steps print them in full, each at its place. dirs are the stores.
func AddFollowUps(d *term.Doc, s *loss.Summary, dirs []string) {
	in := restart.Input{Loss: s}
	for _, dir := range dirs {
		in.Stores = append(in.Stores, restart.KeptStore{Dir: dir})
	}
	steps := restart.FollowUps(in)
	if len(steps) == 0 {
		return
	}
	d = d.Section("To follow up")
	for _, step := range steps {
		d.Line("- %s", step.What)
		details := d.Indent()
		if !s.ForbidsTiDB() {
			details = details.IfRoom(1)
		}
		addTables(details, step.Tables, namesShown)
		if step.Run != nil {
			details.Line("%s", step.Run)
		} else {
			details.Verbose().Verbatim(strings.Join(step.Commands, "\n"))
		}
	}
}

// addTables lists the tables of a step. Without --verbose, it names most of them, and counts the
// others.
func addTables(d *term.Doc, tables []string, most int) {
	if len(tables) > most+1 {
		d.Brief().Line("%s; --verbose lists all", joinFirst(tables, most))
		d = d.Verbose()
	}
	if len(tables) > 0 {
		d.Line("%s", strings.Join(tables, ", "))
	}
}
