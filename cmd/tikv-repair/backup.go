package main

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/cmd/preview"
	"github.com/tikv-repair/tikv-repair/internal/deploy"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/repair/backup"
)

type backupOptions struct {
	planID, plan, until string
	yes                 bool
}

func (o *backupOptions) add(a *app, cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&o.planID, "plan-id", "",
		"`id` of the repair, as status prints it (default newest)")
	f.StringVar(&o.plan, "plan", "", "`file` of the plan that made the repair")
	if cmd.Name() == "undo" {
		f.StringVar(&o.until, "until", "", "stop after this `step`: check, fence or restore")
	}
	f.BoolVarP(&o.yes, "yes", "y", false, "do not ask")
	a.StoreFlags(f)
}

// undoneUntil has the last line of undo --until.
var undoneUntil = map[backup.UndoStep]string{
	backup.UndoCheck:   "Checked; nothing was written. When all stores are, use --until fence.",
	backup.UndoFence:   "Fenced: TiKV cannot start. When all stores are, use --until restore.",
	backup.UndoRestore: "Restored, and still fenced. When all stores are, leave --until out.",
}

func (a *app) undoCmd() *cobra.Command {
	return a.backupCmd("undo", "Undo this repair?", backup.UndoAll, preview.UndoEnd)
}

func (a *app) discardCmd() *cobra.Command {
	return a.backupCmd("discard", "Delete this backup for good?", backup.DiscardAll,
		preview.DiscardEnd)
}

// backupCmd returns the command undo or discard. run does its work on all directories, after the
// operator has answered question. describe makes the document of the result.
func (a *app) backupCmd(name, question string,
	run func(context.Context, []ask.Store, backup.Options) ([]*backup.Backup, error),
	describe func([]preview.Undone) *console.Doc) *cobra.Command {
	var o backupOptions
	cmd := console.Command(name, func(cmd *cobra.Command, args []string) (err error) {
		// OneStore refuses flags such as --raft-dir if they would apply to several stores of a
		// host.
		if err := a.OneStore(args); err != nil {
			return err
		}
		bo := backup.Options{RepairID: o.planID, Spell: a.Spell,
			Until: backup.UndoStep(o.until)}
		if o.until != "" && undoneUntil[bo.Until] == "" {
			return console.Usagef("--until is check, fence or restore, not %q", o.until)
		}
		// Let the command reach the other directories that a backup names. An entire deployment
		// needs none of them: each node is given, or left out on purpose.
		if a.deployed == nil || !a.deployed.entireCluster {
			bo.Reach = func(places []string) []ask.Store {
				return a.AtAll(a.TryReach(places))
			}
			bo.Others = func(recorded []string) []ask.Store {
				return a.reachOtherStores(args, recorded)
			}
		}
		bo.Confirm = func(chosen []*backup.Backup) (bool, error) {
			a.sayChosen(chosen)
			return a.Ask(question, o.yes)
		}
		if o.plan != "" && o.planID != "" {
			return console.Usagef("--plan and --plan-id exclude each other")
		} else if o.plan != "" {
			if bo.Plan, err = a.readPlanFile(o.plan); err != nil {
				return err
			}
		}
		stores, err := a.reachOnce(args)
		if err != nil {
			return err
		}
		if name == "discard" {
			// Refuse to discard the backups of a mixed repair: it needs them, to be finished or
			// undone. The backup of another repair may be discarded, to make room. If another run
			// has locked a store (Busy), that lock refuses instead.
			s := a.StateOnAllHosts(cmd.Context(), stores)
			isOtherRepair := o.planID != "" && o.planID != s.RepairID
			if s.Mixed() && len(s.Busy) == 0 && !isOtherRepair {
				return s.Refusal(name)
			}
		}
		dirs := a.AtAll(stores)
		var result finishedBackups
		if result.Stores, err = run(cmd.Context(), dirs, bo); err != nil {
			return err
		}
		var all []preview.Undone
		for i, b := range result.Stores {
			all = append(all, preview.Undone{Dir: dirs[i].Dir(), Backup: b})
		}
		// An undo that --until has stopped says only how far it has come. A finished undo adds the
		// state of the cluster.
		d := describe(all)
		anyChanged := slices.ContainsFunc(all, func(u preview.Undone) bool { return !u.Unchanged })
		if o.until != "" && anyChanged {
			d = new(console.Doc)
			d.Line("%s", undoneUntil[bo.Until])
		} else if name == "undo" {
			s := a.deployed.adviseOnHold(a.StateOnAllHosts(cmd.Context(), stores))
			for _, b := range result.Stores {
				b.SetNext(s.Next)
			}
			addState(d, s)
		}
		if len(dirs) == 1 {
			return a.OutputDoc(result.Stores[0], d)
		}
		return a.OutputDoc(result, d)
	})
	o.add(a, cmd)
	return cmd
}

// reachOtherStores connects to the stores of a repair, also those that the operator has not named.
// given are the arguments of the command, and places the directories that the backup has recorded.
// A store that cannot be reached causes a warning, and is not returned.
func (a *app) reachOtherStores(given, places []string) []ask.Store {
	// If the arguments are nodes of a deployment, use its directories. The recorded ones may be out
	// of date.
	if t := a.deployed; t != nil && len(t.namedByArgs) == len(given) {
		known := t.Nodes.Of(deploy.TiKV).Dirs()
		// If the deployment still has all recorded places, keep to these: its other stores were no
		// part of the repair. Otherwise take all stores that are not left out.
		allRecordedKnown := len(places) > 0 &&
			!slices.ContainsFunc(places, func(p string) bool { return !slices.Contains(known, p) })
		places = slices.DeleteFunc(t.remaining(deploy.TiKV).Dirs(),
			func(dir string) bool { return allRecordedKnown && !slices.Contains(places, dir) })
	}
	return a.AtAll(slices.DeleteFunc(a.TryReach(places), func(s console.Store) bool {
		if s.Err != nil {
			a.Warn("%v", s.Err)
		}
		return s.Err != nil
	}))
}

// sayChosen describes each repair once, with the backups of all its directories.
func (a *app) sayChosen(chosen []*backup.Backup) {
	for i, b := range chosen {
		same := func(other *backup.Backup) bool { return other.RepairID == b.RepairID }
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
		where := ""
		if len(chosen) > 1 {
			where = ", in " + text.Plural(dirs, "directory", "directories")
		}
		a.Say("%s, %s, begun %s, state %s; backup of %s, %s%s", b.RepairID,
			strings.TrimSuffix(b.Command+" to "+b.ToTime, " to "), b.Started,
			strings.Join(slices.Compact(states), " or "), text.Plural(files, "file", "files"),
			console.Bytes(uint64(bytes)), where)
	}
}

// finishedBackups is the JSON form of the result of undo and discard for several stores.
type finishedBackups struct {
	Stores []*backup.Backup `json:"stores"`
}

// Spell implements console.Advised.
func (f finishedBackups) Spell(spell advice.Speller) {
	for _, b := range f.Stores {
		b.Spell(spell)
	}
}
