package readcmd

import (
	"strings"

	"github.com/tikv-repair/tikv-repair/cmd/internal/render"
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume/steps"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// This file prints the numbered steps that bring a stopped cluster back to service, such as
// starting PD and removing the lost stores. Package restart computes them.
//
// A term.Doc lowers its level of detail, the "room", from term.Roomy to 0 until it fits the
// screen. A part made with IfRoom(n) appears only while the room is at least n.

// StepsDirs reaches the directories from which the steps are computed.
func (a *App) StepsDirs(dirs []string) (steps.Dirs, error) {
	places, err := a.Reach(dirs)
	return steps.Dirs{FS: a.FS, Temp: a.Temp, Stores: a.AtAll(places)}, err
}

// printPDSteps is inspect --pd-steps. It prints the steps for the given directories of PD and TiKV,
// and the numbers from which they are computed.
func (a *App) printPDSteps(dirs []string) error {
	// Refuse flags such as --raft-dir if they would apply to several stores of a host.
	if err := a.OneStore(dirs); err != nil {
		return err
	}
	from, err := a.StepsDirs(dirs)
	if err != nil {
		return err
	}
	from.Tablets = true // accept stores of partitioned-raft-kv
	if from.Location, err = a.FindLocation(a.Root.Context(), dirs); err != nil {
		return err
	}
	from.URL = a.deployedURL()
	given := a.TryReach(dirs)
	from.Loss = a.State(a.Root.Context(), given).LossSummary
	if err := term.FindMalformedAnswer(given); err != nil {
		return err
	}
	s, err := from.ForPD(a.Root.Context())
	if err != nil {
		return err
	}
	s.Steps = a.withoutRejectedStart(a.Root.Context(), s.Steps, dirs)
	for _, dir := range given { // a check goes on without a host whose link has failed
		if dir.Session != nil && dir.Session.LinkError() != nil {
			return dir.Session.LinkError()
		}
	}
	a.SpellSteps(s.Steps)
	var d term.Doc
	t := d.IfRoom(term.Roomy - 1).Table()
	for _, n := range s.Numbers {
		value := n.Value
		if n.Time != "" {
			value += " = " + n.Time
		}
		t.Add(n.Name, value, n.Source)
	}
	d.Fit(func(d *term.Doc, room int) {
		if room < term.Roomy-1 {
			d.Line("--verbose adds the numbers from which the steps are computed.")
		}
	})
	d.Gap()
	d.Append(RestartDoc(s.Steps))
	return a.OutputDoc(s, &d)
}

// ShortDoc has the steps after a repair for an operator who uses resume: the first manual steps,
// and then the command resume. resume finds the repair by the arguments in repaired.
func ShortDoc(in restart.Input, repaired ...string) *term.Doc {
	d := RestartDoc(restart.Short(in, repaired...))
	d.IfRoom(1).Gap()
	d.IfRoom(1).Line("To do the steps of resume by hand: `inspect --pd-steps PD-DIR… DIR…`")
	return d
}

// SpellSteps prepares steps for --json. It adds the flags for reaching the hosts to each command.
func (a *App) SpellSteps(steps []restart.Step) {
	for i, s := range steps {
		if s.Run != nil {
			steps[i].Commands = []string{a.Spell(s.Run).String()}
		}
	}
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
		render.AddTables(step, p.Tables, tablesShown)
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
		if p.EnablesUnits {
			how.NoteCommand(deploy.Enable)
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
