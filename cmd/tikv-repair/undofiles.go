package main

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/render"
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// A repair keeps the old files of each directory in undo files. The command undo puts them back,
// and discard deletes them. Both choose the repair with the same flags.

func (a *app) undoFilesCmd(name, question string,
	run func(context.Context, []term.Store, undo.Options) error) *cobra.Command {
	var flags undoOptions
	cmd := term.Command(name, func(cmd *cobra.Command, args []string) error {
		// Refuse flags such as --raft-dir if they would apply to several stores of a host.
		if err := a.OneStore(args); err != nil {
			return err
		}
		options, err := a.resolveUndoFlags(args, flags, question)
		if err != nil {
			return err
		}
		stores, err := a.reachOnce(args)
		if err != nil {
			return err
		}
		return run(cmd.Context(), stores, options)
	})
	cmd.PreRunE = func(*cobra.Command, []string) error {
		if flags.until != "" && undoneUntil[undo.UndoStep(flags.until)] == "" {
			return term.Usagef("--until is check, fence or restore, not %q", flags.until)
		}
		if flags.plan != "" && flags.planID != "" {
			return term.Usagef("--plan and --plan-id exclude each other")
		}
		if flags.plan != "" {
			a.checkBeforeStop = func() error { return a.checkPlanFile(flags.plan) }
		}
		return nil
	}
	flags.add(a, cmd)
	return cmd
}

func (a *app) runUndo(ctx context.Context, stores []term.Store, options undo.Options) error {
	// A rewind that was killed while it saved its rows has left nothing else to undo.
	for _, dir := range a.OutputDirs {
		if options.Until != undo.UndoCheck {
			fsys.RemoveAbandoned(a.FS, dir)
		}
	}
	dirs := a.AtAll(stores)
	repairs, err := undo.UndoAll(ctx, dirs, options)
	if err != nil {
		return err
	}
	results := pairWithDirs(repairs, dirs)
	anyChanged := slices.ContainsFunc(results, func(u render.Undone) bool { return !u.Unchanged })
	last := recommend.Repair{State: a.StateOnAllHosts(ctx, stores)}
	if options.Until != "" && anyChanged { // say only how far the undo has come
		d := new(term.Doc)
		d.Line("%s", undoneUntil[options.Until])
		return a.outputRepairs(repairs, dirs, last.Next(), d)
	}
	last.Resuming = !last.Mixed() && a.deployed.HasUnfinishedResume()
	d, next := render.UndoEnd(results), a.NextAfter(ctx, last)
	addState(d, last.State, next, openSteps{})
	return a.outputRepairs(repairs, dirs, next, d)
}

func (a *app) runDiscard(ctx context.Context, stores []term.Store, options undo.Options) error {
	state := a.StateOnAllHosts(ctx, stores)
	if forbidsDiscard(state, options.RepairID) {
		return recommend.RefuseMixed("discard", state)
	}
	if err := a.ClosingNotes().RefuseDiscard(state.Unread, options); err != nil {
		return err
	}
	dirs := a.AtAll(stores)
	repairs, err := undo.DiscardAll(ctx, dirs, options)
	if err != nil {
		return err
	}
	var next recommend.NextAction
	if a.JSON { // the screen does not need the state again
		next = recommend.AfterRepair(a.StateOnAllHosts(ctx, stores))
	}
	return a.outputRepairs(repairs, dirs, next, render.DiscardEnd(pairWithDirs(repairs, dirs)))
}

// forbidsDiscard tells whether a mixed repair still needs the undo files, to be finished or undone.
func forbidsDiscard(state undo.State, repairID string) bool {
	isOtherRepair := repairID != "" && repairID != state.RepairID // it may be deleted, to make room
	// If another run has locked a store, discard fails at that lock anyway.
	lockedByOtherRun := len(state.Busy) > 0
	return state.Mixed() && !lockedByOtherRun && !isOtherRepair
}

type undoOptions struct {
	planID, plan, until string
	yes                 bool
	force               term.List
}

func (o *undoOptions) add(a *app, cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&o.planID, "plan-id", "",
		"`id` of the repair, as status prints it (default newest)")
	f.StringVar(&o.plan, "plan", "", "`file` of the plan that made the repair")
	if cmd.Name() == "undo" {
		f.StringVar(&o.until, "until", "", "stop after this `step`: check, fence or restore")
	} else {
		f.Var(&o.force, "force", "accept this `problem`, and delete anyway")
	}
	f.BoolVarP(&o.yes, "yes", "y", false, "do not ask")
	a.StoreFlags(f)
}

// undoneUntil has the last line of undo --until. The operator takes all stores through one step
// before the next.
var undoneUntil = map[undo.UndoStep]string{
	undo.UndoCheck: "Checked; nothing was written. When all stores are checked, " +
		"use --until fence.",
	undo.UndoFence: "Fenced: TiKV cannot start. When all stores are fenced, use --until restore.",
	undo.UndoRestore: "Restored, and still fenced. When all stores are restored, repeat " +
		"without --until.",
}

// resolveUndoFlags turns the flags into options. The operator has to answer question before
// anything changes.
func (a *app) resolveUndoFlags(args []string, flags undoOptions,
	question string) (undo.Options, error) {
	o := undo.Options{RepairID: flags.planID, Spell: a.Spell, Until: undo.UndoStep(flags.until),
		ControlFS: a.FS, Detail: undo.Detail(a.JSON)}
	var err error
	if o.Force, err = parseForce(flags.force); err != nil {
		return o, err
	}
	if flags.plan != "" {
		p, err := a.readPlanFile(flags.plan)
		if err != nil {
			return o, err
		}
		o.Plan = p
	}
	// Let the command reach the other directories that undo files name. An entire deployment needs
	// none of them: each node is given, or left out on purpose.
	if a.deployed == nil || !a.deployed.IsEntire() {
		o.Reach = func(pdDirs []string) []rpc.Client { return a.AtAll(a.TryReach(pdDirs)) }
		o.Others = func(storeDirs []string) []rpc.Client {
			return a.reachOrWarn(a.currentStoreDirs(args, storeDirs))
		}
	}
	o.Confirm = func(chosen []*undo.Repair) (bool, error) {
		a.sayChosen(chosen)
		return a.Ask(question, flags.yes)
	}
	return o, nil
}

// currentStoreDirs returns the directories of all stores of a repair. Those that the undo files
// have recorded may be out of date, so it prefers those of a deployment.
func (a *app) currentStoreDirs(args, recorded []string) []string {
	t := a.deployed
	argsAreNodes := t != nil && len(t.Named()) == len(args)
	if !argsAreNodes {
		return recorded
	}
	known, remaining := t.Nodes.Of(deploy.TiKV).Dirs(), t.Remaining(deploy.TiKV).Dirs()
	isOutOfDate := func(dir string) bool { return !slices.Contains(known, dir) }
	if len(recorded) == 0 || slices.ContainsFunc(recorded, isOutOfDate) {
		return remaining
	}
	// The record is up to date, so the stores that it lacks were no part of the repair.
	return slices.DeleteFunc(remaining,
		func(dir string) bool { return !slices.Contains(recorded, dir) })
}

// reachOrWarn returns the stores that it can connect to, and warns of the others.
func (a *app) reachOrWarn(places []string) []rpc.Client {
	return a.AtAll(slices.DeleteFunc(a.TryReach(places), func(s term.Store) bool {
		if s.Err != nil {
			a.Warn("%v", s.Err)
		}
		return s.Err != nil
	}))
}

// sayChosen describes each repair once, with the undo files of all its directories.
func (a *app) sayChosen(chosen []*undo.Repair) {
	for i, b := range chosen {
		same := func(other *undo.Repair) bool { return other.RepairID == b.RepairID }
		if slices.IndexFunc(chosen, same) < i { // this repair is described already
			continue
		}
		var states []string
		var dirs, files int
		var bytes int64
		for _, other := range chosen {
			if same(other) {
				dirs, files, bytes = dirs+1, files+other.SavedFiles, bytes+other.SavedBytes
				states = append(states, other.State)
				// PD records its share of a repair as a clean. Prefer the command of a store.
				if b.Command == "clean" {
					b = other
				}
			}
		}
		slices.Sort(states)
		command, where := b.Command, ""
		if b.ToTime != "" {
			command += " to " + b.ToTime
		}
		if len(chosen) > 1 {
			where = ", in " + humanize.Plural(dirs, "directory", "directories")
		}
		a.Say("%s, %s, begun %s, state %s; %s kept for undo, %s%s", b.RepairID, command, b.Started,
			strings.Join(slices.Compact(states), " or "), humanize.Plural(files, "file", "files"),
			humanize.Bytes(uint64(bytes)), where)
		if b.RowsSavedIn != "" {
			a.Say("Its deleted rows are in %s, which is intact.", b.RowsSavedIn)
		}
	}
}

func pairWithDirs(repairs []*undo.Repair, dirs []rpc.Client) (results []render.Undone) {
	for i, b := range repairs {
		results = append(results, render.Undone{Dir: dirs[i].Dir(), Repair: b})
	}
	return results
}

// outputRepairs prints d or, with --json, the undo files and the next action.
func (a *app) outputRepairs(repairs []*undo.Repair, dirs []rpc.Client, next recommend.NextAction,
	d *term.Doc) error {
	for _, b := range repairs {
		b.SetNext(next.CommandFirst())
	}
	if len(dirs) == 1 {
		return a.OutputDoc(repairs[0], d)
	}
	return a.OutputDoc(finishedRepairs{Stores: repairs}, d)
}

// finishedRepairs is the JSON form of the result of undo and discard for several stores.
type finishedRepairs struct {
	Stores []*undo.Repair `json:"stores"`
}

// Spell implements term.Advised.
func (f finishedRepairs) Spell(spell hint.Speller) {
	for _, b := range f.Stores {
		b.Spell(spell)
	}
}
