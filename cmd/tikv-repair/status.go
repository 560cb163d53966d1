package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/render"
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/ops/closing"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

func (a *app) statusCmd() *cobra.Command {
	// DirArgs rewrites the paths in args. The JSON result also needs them as they were typed.
	var typed []string
	cmd := term.Command("status", func(cmd *cobra.Command, args []string) error {
		return a.printStatus(cmd.Context(), args, typed)
	})
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		typed = slices.Clone(args)
		const many = true
		return term.DirArgs(many)(cmd, args)
	}
	return cmd
}

// statuses is the JSON form of the result of status, by directory.
type statuses map[string][]*undo.Repair

// Spell implements term.Advised.
func (all statuses) Spell(spell hint.Speller) {
	for _, repairs := range all {
		for _, b := range repairs {
			b.Spell(spell)
		}
	}
}

// printStatus shows the repairs of all directories that it can read, and then fails if one could
// not be read. typed are args as the operator has typed them.
func (a *app) printStatus(ctx context.Context, args, typed []string) error {
	// dirs begins with the given directories. The other stores of their repairs follow.
	dirs, all := a.Survey(ctx, a.TryReach(args), undo.Detail(a.JSON || a.Verbose)), statuses{}
	for _, s := range dirs[:len(args)] {
		if s.Absent && a.deployed == nil { // a lost node of a deployment may have no directory
			s.Err = &errs.Error{Class: errs.ErrNotStore, Op: "status", Path: s.Dir,
				Reason: "there is no such directory",
				Advice: hint.Words("correct the path, or mount its volume")}
		}
	}
	unsaved := undo.LookAtRows(a.FS, dirs, undo.QuickLook) // Survey has dropped the reasons
	place := a.findLocationOrWarn(args)
	state := undo.StateAt(dirs, place)
	state.Stopped = state.Phase == undo.InService && a.deployed.HasOnlyStoppedStores(ctx)
	last := a.withResume(state, dirs)
	state, next := last.State, a.NextAfter(ctx, last)
	var startSQL []restart.Step
	if state.Phase == undo.InService && !state.Resuming && !state.Stopped {
		startSQL = a.deployed.FindSQLOutage(ctx)
		state.NoSQL = startSQL != nil
	}
	rereads := a.findRereads(state)
	for _, step := range rereads {
		state.OpenReads = append(state.OpenReads, a.Spell(step.Run).String())
	}
	var failures []error
	for i, s := range dirs[:len(args)] {
		switch {
		case errs.IsInterrupted(s.Err):
			return s.Err
		case transport.Parse(s.Dir).Remote() &&
			slices.ContainsFunc(dirs[:i], func(t *undo.DirStatus) bool { return t.Dir == s.Dir }):
			return term.Usagef("%s is specified twice", s.Dir)
		case s.Err != nil:
			failures = append(failures, s.Err)
		default:
			// Programs look a store up by its absolute path, or by the argument as they gave it.
			all[args[i]], all[typed[i]] = s.Repairs, s.Repairs
		}
		for _, b := range s.Repairs {
			b.Cluster = &state
			b.SetNext(next.CommandFirst())
			if b.RepairID != state.RepairID && !state.Mixed() {
				b.SetNext(recommend.AfterRepair(s.StateOfRepair(b.RepairID)).CommandFirst())
			}
		}
	}
	if len(failures) < len(args) {
		a.noteSteps(startSQL)
		found := a.findOpenSteps(ctx, state, place, args, dirs)
		if state.Phase == undo.InService && !state.Resuming && !state.Stopped {
			found.Steps, rereads = append(found.Steps, rereads...), nil
		}
		open := a.describeOpen(startSQL, found)
		open.later = a.spellClosing(rereads)
		d := warnOfMove(place, statusDoc(dirs, state, next, open, unsaved))
		if err := a.OutputDoc(all, d); err != nil {
			return err
		}
	}
	return a.FirstError(failures)
}

// withResume adds to s whether a resume has begun and not finished. The stores do not record that.
// On Kubernetes the hold does, and elsewhere a file in this user's cache. The methods of a.deployed
// work on nil, which means that there is no deployment.
func (a *app) withResume(s undo.State, dirs []*undo.DirStatus) recommend.Repair {
	r := recommend.Repair{State: s}
	switch {
	case s.Mixed():
	case a.deployed.Capabilities().HoldsServers:
		r.Resuming = len(s.Busy) == 0 && a.deployed.HasUnfinishedResume()
	default:
		r.UnfinishedResume = resume.FindUnfinished(a.FS, a.CacheDir, s, listStores(dirs))
		r.Resuming = r.UnfinishedResume != nil
	}
	return r
}

// Without --verbose, status prints this much.
const (
	repairsShown = 10
	closedShown  = 3
	reasonsShown = 3 // why a repair has stopped, or TiKV does not start
)

func statusDoc(all []*undo.DirStatus, state undo.State, next recommend.NextAction,
	open openSteps, unsaved []*problem.RowsNotSaved) *term.Doc {
	d := new(term.Doc)
	var lines []string
	if state.Rejected != "" {
		lines = append(lines, "The result must not be used: "+state.Rejected)
	}
	for _, s := range all {
		if s.Err != nil {
			d.Line("%s: could not be read", s.Dir)
		}
		for _, b := range s.Repairs {
			if b.RepairID == state.RepairID && b.Error != "" {
				lines = append(lines, fmt.Sprintf("%s: the repair has stopped: %s", s.Dir, b.Error))
			}
		}
		if s.Mark != "" {
			lines = append(lines, s.Dir+": "+s.Mark)
		}
	}
	render.SomeLines(d, reasonsShown, lines)
	d.Gap()
	addRepairTable(d, all)
	for _, s := range all {
		for _, b := range s.Repairs {
			if b.RepairID == state.RepairID && len(b.Operations) > 0 {
				addOperationTable(d.Verbose().Section("Operations of %s on %s", b.RepairID, s.Dir),
					b)
			}
		}
	}
	addLoss(d, all, state)
	// The open steps have the follow-ups, too. A mixed repair must first be finished, or undone.
	if state.LossSummary != nil && !state.Mixed() && len(open.unseen) == 0 {
		render.AddFollowUps(d, state.LossSummary, listStores(all))
	}
	if !state.Mixed() {
		addUnsavedRows(d, unsaved, listStores(all))
	}
	addState(d, state, next, open)
	return d
}

// addLoss adds the loss summary of the repairs that are in place. If there is none, it adds the
// losses of the last closed repairs.
func addLoss(d *term.Doc, all []*undo.DirStatus, state undo.State) {
	if state.LossSummary == nil {
		closed := undo.ListClosed(all)
		for _, c := range closed[:min(len(closed), closedShown)] {
			render.AddLoss(d, render.LossHeading+" of the closed repair "+c.RepairID,
				c.LossSummary)
		}
		return
	}
	render.AddLoss(d, render.LossHeading, state.LossSummary)
}

// addUnsavedRows names the data that discard would lose, and the command that saves the rows.
func addUnsavedRows(d *term.Doc, unsaved []*problem.RowsNotSaved, stores []string) {
	if len(unsaved) == 0 {
		return
	}
	section := d.Section("Deleted rows")
	for _, p := range unsaved {
		section.Line("Not saved: %s.", problem.What(p))
	}
	if slices.ContainsFunc(unsaved, func(p *problem.RowsNotSaved) bool {
		return p.Rows && !p.Unreadable
	}) {
		render.AddSaveRows(section, stores)
	}
}

// listStores returns the directories of the stores that have answered.
func listStores(dirs []*undo.DirStatus) (stores []string) {
	for _, d := range dirs {
		if !d.PD && d.Err == nil {
			stores = append(stores, d.Dir)
		}
	}
	return stores
}

// openSteps are the steps that status prints.
type openSteps struct {
	closing.Open
	// unseen are the numbers of those steps that may be done already.
	unseen []int
	// later are the steps that wait until TiKV serves.
	later []restart.Step
}

// describeOpen puts the start of TiDB before the closing steps, and makes these ready to paste.
func (a *app) describeOpen(startSQL []restart.Step, found closing.Open) openSteps {
	open := openSteps{Open: found}
	open.Steps = append(startSQL, a.spellClosing(found.Steps)...)
	for i, s := range open.Steps {
		// The steps that spellClosing adds have a Run. The notes keep only Commands.
		if i >= len(startSQL) && s.Run == nil && closing.IsUnseen(s) {
			open.unseen = append(open.unseen, i+1)
		}
	}
	return open
}

// addState ends a result with the open closing steps, the next command, and the state.
func addState(d *term.Doc, s undo.State, next recommend.NextAction, open openSteps) {
	title := "Next"
	if open.Replicas != "" {
		d.Gap()
		d.Line("%s", open.Replicas)
	}
	if len(open.Steps) > 0 {
		d.Gap()
		d.Title("Still open:")
		d.Append(render.RestartDoc(open.Steps))
		title = "After that"
	}
	if n := len(open.unseen); n > 0 {
		d.Gap()
		d.Line("status cannot see whether you have done %s %s. It lists %s until you run discard.",
			humanize.Noun(n, "step", "steps"), humanize.List(open.unseen, n),
			humanize.Noun(n, "it", "them"))
	}
	render.AddAction(d.Section("%s", title), next)
	if len(open.later) > 0 {
		d.Gap()
		d.Title("Still open, when TiKV serves:")
		d.Append(render.RestartDoc(open.later))
	}
	d.Gap()
	mark, verdict := verdictOf(s)
	switch {
	case mark == term.OK && len(open.later) > 0:
		mark, verdict = term.Warning, verdict+". Old data is still unread"
	case mark != term.OK || len(open.Steps) == 0:
	case restart.Has(open.Steps, restart.KindComplete):
		mark, verdict = term.Warning, verdict+". Replicas are missing"
	case len(open.Steps) == len(open.unseen):
		mark, verdict = term.Warning, verdict+". Steps after resume may still be open"
	default:
		mark, verdict = term.Warning, verdict+". Steps after resume are still open"
	}
	d.Verdict(mark, "Result: %s.", verdict)
}

// verdictOf returns the state in sentences, with the stores that it does not cover.
func verdictOf(s undo.State) (term.Mark, string) {
	// Each later rule overrides or extends the verdict of the earlier ones.
	mark, verdict := term.OK, s.String()
	if s.Phase != undo.Untouched {
		of := humanize.Plural(s.Stores, "store", "stores")
		if s.Stores == 0 {
			of = "PD"
		}
		verdict = fmt.Sprintf("the repair of %s is %s", of, s.Phase)
	}
	if s.Phase == undo.Done && s.UndoneLater != "" {
		verdict = fmt.Sprintf("%s is undone, and the earlier %s stays", s.UndoneLater, s.RepairID)
	}
	if s.NoSQL {
		mark, verdict = term.Warning, "TiKV has started, but SQL is NOT available: "+
			"no TiDB is running"
	}
	if s.Stopped {
		mark, verdict = term.Warning, "TiKV has run since the repair, but is STOPPED now"
	}
	if s.Resuming {
		mark, verdict = term.Warning, "the stores are ready, but resume is unfinished"
	}
	if len(s.Busy) > 0 {
		return term.Warning, fmt.Sprintf("another tikv-repair process is working on %s. Do "+
			"not start TiKV", recommend.SomeDirs(s.Busy))
	}
	// NotGiven counts stores of the repair that were not asked. NotReached were asked in vain.
	if s.NotGiven > 0 {
		mark, verdict = term.Warning, verdict+". Not specified: "+s.Missing()
	}
	if len(s.NotReached) > 0 {
		verdict += ". Not reached: " + recommend.SomeDirs(s.NotReached)
	}
	// Marked are the stores with a panic_mark_file that is no fence of a repair.
	if len(s.Marked) > 0 {
		marked := "panic_mark_file prevents TiKV from starting on " +
			recommend.Share(len(s.Marked), s.Stores, "this store", "stores")
		mark, verdict = term.Failed, verdict+". "+marked
		if s.Phase == undo.Untouched {
			verdict = marked
		}
	}
	// A store that was not reached may hide an unfinished repair, unless TiKV has run since.
	mayHideRepair := len(s.NotReached) > 0 && s.Phase != undo.InService
	if s.Mixed() || mayHideRepair {
		return term.Failed, verdict + ". Do not start TiKV"
	}
	return mark, verdict
}

// addRepairTable prints a row for each repair and state, the newest repair of a store first.
func addRepairTable(d *term.Doc, all []*undo.DirStatus) {
	type key struct{ id, state string }
	type row struct {
		dirs  []string
		bytes int64
	}
	var order []key
	rows := map[key]*row{}
	toTimes := map[string]string{} // by repair; the undo files of PD do not have T
	for _, s := range all {
		for _, b := range slices.Backward(s.Repairs) {
			toTimes[b.RepairID] = cmp.Or(toTimes[b.RepairID], b.ToTime)
			k := key{b.RepairID, cmp.Or(b.State, "never begun")}
			if b.Fenced {
				k.state += ", fenced"
			}
			if b.Discarded {
				k.state += ", discarded"
			}
			if rows[k] == nil {
				order, rows[k] = append(order, k), new(row)
			}
			rows[k].dirs, rows[k].bytes = append(rows[k].dirs, s.Dir), rows[k].bytes+b.SavedBytes
		}
	}
	t := d.Table("repair", "commits deleted after", "state", "undo files", "directories").Right(3)
	t.Limit = repairsShown
	for _, k := range order {
		r := rows[k]
		t.Add(k.id, cmp.Or(toTimes[k.id], "-"), k.state, humanize.Bytes(uint64(r.bytes)),
			recommend.SomeDirs(r.dirs))
	}
}

func addOperationTable(d *term.Doc, b *undo.Repair) {
	d.Line("%s, begun %s, ended %s; %s kept for undo", b.Command, cmp.Or(b.Started, "never"),
		cmp.Or(b.Ended, "never"), humanize.Plural(b.SavedFiles, "file", "files"))
	t := d.Table("id", "region", "kind")
	for _, o := range b.Operations {
		region := "all"
		if o.Region != 0 {
			region = fmt.Sprint(o.Region)
		}
		t.Add(o.ID, region, o.Kind)
	}
}
