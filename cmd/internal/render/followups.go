package render

import (
	"strings"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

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
