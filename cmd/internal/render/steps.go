package render

import (
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// This file prints the next steps, and the numbered steps that bring a stopped cluster back to
// service, such as starting PD and removing the lost stores. Package restart computes them.
//
// A term.Doc lowers its level of detail, the "room", from term.Roomy to 0 until it fits the
// screen. A part made with IfRoom(n) appears only while the room is at least n.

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

// ShortDoc has the steps after a repair, and their details if there is room.
func ShortDoc(next recommend.NextAction) *term.Doc {
	d := RestartDoc(next.Steps)
	if next.Details != nil {
		d.IfRoom(1).Gap()
		d.IfRoom(1).Line("%s", next.Details)
	}
	return d
}

// RestartDoc has the steps after a repair, or before a restart, for people who type them.
func RestartDoc(steps []restart.Step) *term.Doc { return stepsDoc(steps, false) }

// ResumeDoc has the steps that resume is about to do. Only --verbose has all of them.
func ResumeDoc(steps []restart.Step) *term.Doc {
	d := new(term.Doc)
	main := slices.DeleteFunc(slices.Clone(steps), func(s restart.Step) bool { return !isMain(s) })
	if len(main) < len(steps) {
		d.Brief().Line("The main steps; --verbose lists all %d, with their requests to PD:",
			len(steps))
	}
	d.Brief().Append(stepsDoc(main, true))
	d.Verbose().Append(stepsDoc(steps, false))
	return d
}

// isMain tells whether the operator must see a step before resume begins: it changes the cluster
// permanently, has a warning, or is for people. The steps that follow resume have its last screen.
func isMain(s restart.Step) bool {
	switch s.Kind {
	case restart.KindMoved, restart.KindIsolate, restart.KindStopClients, restart.KindStopFeeds,
		restart.KindCancelScaleIn, restart.KindTombstone, restart.KindRules, restart.KindReplace:
		return true
	case restart.KindAfter, restart.KindRestore:
		return s.Problems != nil
	}
	return isForPeople(s) || len(s.Warnings) > 0
}

// isForPeople tells whether the operator does a step while resume runs. resume sends the requests
// of an Automatic step, and recognizes its other steps by their Kind.
func isForPeople(s restart.Step) bool {
	return s.Kind == "" && !s.Automatic() || s.Kind == restart.KindCounters ||
		s.Kind == restart.KindJob
}

// stepsDoc prints numbered steps. On a full screen, it leaves out their reasons. If byResume is
// set, the steps that are not for people have only their titles and warnings.
func stepsDoc(steps []restart.Step, byResume bool) *term.Doc {
	d := new(term.Doc)
	for i, p := range steps {
		if i > 0 && !byResume {
			d.IfRoom(term.Roomy).Gap()
		}
		step := d.Step(i+1, "%s", p.What)
		const tablesShown = 20
		AddTables(step, p.Tables, tablesShown)
		how := step
		if byResume && !isForPeople(p) {
			how = step.Verbose()
		}
		if p.Why != "" {
			how.IfRoom(term.Roomy-2).Line("why: %s", p.Why)
		}
		if p.Run != nil {
			how.Line("$ %s", p.Run)
		} else {
			for _, c := range p.Commands {
				how.Verbatim("$ " + c)
			}
		}
		if p.Done != "" {
			how.Line("done when: %s", p.Done)
		}
		for _, w := range p.Warnings {
			warning, commands, _ := strings.Cut(w, "\n")
			step.Line("careful: %s", warning)
			step.Verbatim(commands)
		}
		if p.Later != "" {
			how.Verbatim("later: " + p.Later + ": " + p.LaterCommand)
		}
	}
	return d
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
		for _, w := range s.Warnings {
			lines.Line("careful: %s", w)
		}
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
		AddTables(details, step.Tables, namesShown)
		if step.Run != nil {
			details.Line("%s", step.Run)
		} else {
			details.Verbose().Verbatim(strings.Join(step.Commands, "\n"))
		}
	}
}

// AddTables lists the tables of a step. Without --verbose, it names most of them, and counts the
// others.
func AddTables(d *term.Doc, tables []string, most int) {
	if len(tables) > most+1 {
		d.Brief().Line("%s; --verbose lists all", joinFirst(tables, most))
		d = d.Verbose()
	}
	if len(tables) > 0 {
		d.Line("%s", strings.Join(tables, ", "))
	}
}
