package render

import (
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// ResumePreview has the steps that resume is about to do, apart from those of the operator.
func ResumePreview(steps []restart.Step) *term.Doc {
	d := new(term.Doc)
	d.Verbose().Append(RestartDoc(steps))
	brief := d.Brief()
	if manual := keep(steps, isManual); len(manual) > 0 {
		for i, s := range manual {
			if s.Kind == restart.KindAfter { // the last screen has its commands
				manual[i] = restart.Step{What: s.What, Tables: s.Tables, Warnings: s.Warnings}
			}
		}
		brief.Title("For you:")
		brief.Append(RestartDoc(manual))
	}
	if own := keep(steps, isAnnounced); len(own) > 0 {
		list := brief.Section("resume does these steps itself; --verbose lists all %d:", len(steps))
		for _, s := range own {
			list.Item(term.Bullet, "%s", s.What)
			addWarnings(list.Indent(), s.Warnings)
		}
	} else if slices.ContainsFunc(steps, restart.Step.Automatic) {
		brief.Gap()
		brief.Line("resume prepares PD itself; --verbose lists each step.")
	}
	return d
}

// isManual tells whether the operator must know a step of their own before resume begins. The
// other steps that follow resume have its last screen.
func isManual(s restart.Step) bool {
	switch s.Kind {
	case restart.KindMoved, restart.KindByHand, restart.KindStopClients, restart.KindCounters,
		restart.KindJob:
		return true
	case restart.KindAfter, restart.KindRestore:
		return s.Problems != nil
	}
	return s.Kind == "" && !s.Automatic() && !s.ByResume
}

// isAnnounced tells whether the operator must see a step of resume before it begins: it changes the
// cluster permanently, or has a warning.
func isAnnounced(s restart.Step) bool {
	switch s.Kind {
	case restart.KindIsolate, restart.KindStopTasks, restart.KindCancelScaleIn,
		restart.KindTombstone, restart.KindRules, restart.KindReplace:
		return true
	case restart.KindAfter, restart.KindRestore:
		return false
	}
	return !isManual(s) && (s.ByResume || len(s.Warnings) > 0)
}

// ResumeEnd is the result of resume. status is the command that lists the remaining steps in full;
// nil if none does.
func ResumeEnd(r *resume.Result, status hint.Message) *term.Doc {
	d := &term.Doc{Short: status != nil && !r.NoSQL && !slices.ContainsFunc(r.Left, isUrgent)}
	if r.LossSummary != nil {
		AddLoss(d, LossHeading, r.LossSummary)
		d.Gap()
	}
	switch {
	case r.State == resume.StateDryRun:
		d.Verdict(term.Unmarked,
			"Dry run, nothing was sent. To apply, repeat without --dry-run.")
		return d
	case r.NoSQL:
		d.Result(term.Warning, "Done with PD and TiKV, but SQL is NOT available: "+
			"no TiDB is running.")
	case r.LossSummary.ForbidsTiDB():
		d.Result(term.Warning, "Done with PD and TiKV. TiDB must never start on this cluster.")
	case r.State == resume.StateBefore:
		d.Result(term.OK, "Nothing to do: resume has already finished (%s).", r.File)
	case r.State == resume.StateReleased:
		d.Result(term.OK, "Done: the servers can start again.")
	default:
		d.Result(term.OK, "Done: all regions have a leader.")
	}
	for _, s := range r.Steps {
		if s.Rewind != nil && !s.SavesRows {
			d.Line("The deleted rows are saved in %s", s.Rewind.File)
			d.Gap()
		}
	}
	addChangedSettings(d, r)
	if len(r.Left) == 0 {
		return d
	}
	d.Title("Left for you:")
	if d.Short && len(r.Left) > 1 {
		addOutline(d.Brief(), r.Left, status)
		d.Verbose().Append(RestartDoc(r.Left))
	} else {
		d.Append(RestartDoc(r.Left))
	}
	return d
}

// isUrgent tells whether a step cannot wait until the operator has run status. Servers wait for it,
// GC deletes its rows, or it follows from an accepted problem.
func isUrgent(s restart.Step) bool {
	return s.Kind == restart.KindStartClients || s.Kind == restart.KindCounters ||
		s.Kind == restart.KindJob || s.RunsResume || s.SavesRows || s.Problems != nil
}

// addOutline names as many steps as the screen has room for, and the risks of all.
func addOutline(d *term.Doc, steps []restart.Step, status hint.Message) {
	d.Indent().Fit(func(d *term.Doc, room int) {
		shown := len(steps)
		if room < term.Roomy {
			shown = min(shown, 2*room)
		}
		for _, s := range steps[:shown] {
			d.Item(term.Bullet, "%s", s.What)
			addWarnings(d.Indent(), s.Risks())
		}
		if more := len(steps) - shown; shown > 0 && more > 0 {
			d.Line("and %d more", more)
		}
		for _, s := range steps[shown:] {
			addWarnings(d, s.Risks())
		}
	})
	d.Gap()
	d.Line("Next, list the %s with their commands:", humanize.Count(len(steps), "step", "steps"))
	d.Command("%s", status)
}

// addChangedSettings says which settings of PD differ from before the repair, and how to get them
// back.
func addChangedSettings(d *term.Doc, r *resume.Result) {
	isLeft := func(command string) bool {
		return slices.ContainsFunc(r.Left,
			func(s restart.Step) bool { return slices.Contains(s.Commands, command) })
	}
	settings := strings.Join(r.Changed.Settings, ", ")
	switch rest := slices.DeleteFunc(slices.Clone(r.Changed.Restore), isLeft); {
	case len(rest) > 0:
		d.Section("These PD settings differ from before the repair: %s. To restore them later:",
			settings).Verbatim(strings.Join(rest, "\n"))
	case settings != "":
		d.IfRoom(term.Roomy).Line("These PD settings differ from before the repair: %s. "+
			"The steps below restore them.", settings)
	case r.State == resume.StateDone:
		d.IfRoom(term.Roomy).Line("PD's original settings are restored.")
	}
}
