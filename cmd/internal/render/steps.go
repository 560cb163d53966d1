package render

import (
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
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
	for len(next) > 0 {
		n := slices.IndexFunc(next, func(p hint.Part) bool { return p.Words == hint.Or })
		if n < 0 {
			n = len(next)
		}
		switch step := next[:n]; {
		case n > 1 && step[n-1].Command != nil && strings.HasSuffix(step[n-2].Words, ": "):
			d.Line("%s", step[:n-1])
			d.Command("%s", step[n-1:])
		case n > 0:
			d.Line("%s", step)
		}
		next = next[min(n+1, len(next)):]
	}
}

// SomeLines prints the first lines of a list, and all of them with --verbose.
func SomeLines(d *term.Doc, limit int, lines []string) {
	d.List(len(lines), limit, func(d *term.Doc, i int) { d.Line("%s", lines[i]) })
}

// ShortDoc has the steps after a repair for an operator who uses resume: the first manual steps,
// and then the command resume. resume finds the repair by the arguments in repaired.
func ShortDoc(in restart.Input, repaired ...string) *term.Doc {
	d := RestartDoc(restart.Short(in, repaired...))
	d.IfRoom(1).Gap()
	d.IfRoom(1).Line("To do the steps of resume by hand: `inspect --pd-steps PD-DIR… DIR…`")
	return d
}

// RestartDoc has the steps after a repair, or before a restart, for people who type them.
func RestartDoc(steps []restart.Step) *term.Doc { return stepsDoc(steps, false) }

// ResumeDoc has the steps that resume is about to do. It leaves out their commands if the screen is
// full. resume sends the requests itself, and prints the other commands again when they are due.
func ResumeDoc(steps []restart.Step) *term.Doc {
	d := stepsDoc(steps, true)
	d.Fit(func(d *term.Doc, room int) {
		if room < term.Roomy {
			d.Line("--verbose adds the commands, and the requests to PD.")
		}
	})
	return d
}

// stepsDoc prints numbered steps. On a full screen, it leaves out their reasons. If byResume is
// set, it first leaves out the commands of the steps that resume does.
func stepsDoc(steps []restart.Step, byResume bool) *term.Doc {
	d := new(term.Doc)
	for i, p := range steps {
		if i > 0 {
			d.IfRoom(term.Roomy).Gap()
		}
		step := d.Step(i+1, "%s", p.What)
		const tablesShown = 20
		AddTables(step, p.Tables, tablesShown)
		if p.Why != "" {
			step.IfRoom(term.Roomy-2).Line("why: %s", p.Why)
		}
		how := step
		// resume sends the requests of an Automatic step, and recognizes other steps by their Kind.
		// The operator does the remaining steps, before TiKV starts.
		isForPeople := !p.Automatic() && p.Kind == ""
		if byResume && !isForPeople {
			how = step.IfRoom(term.Roomy)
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
	d.Fit(func(d *term.Doc, room int) {
		if room == 0 && !s.ForbidsTiDB() {
			d.Section("To follow up: %s; see status --verbose",
				humanize.Plural(len(steps), "step", "steps"))
		} else {
			addSteps(d.Section("To follow up"), steps)
		}
	})
}

func addSteps(d *term.Doc, steps []restart.Step) {
	for _, step := range steps {
		d.Line("- %s", step.What)
		details := d.Indent()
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
