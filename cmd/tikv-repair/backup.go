package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/repair"
)

type backupOptions struct {
	planID, plan string
	yes          bool
}

func (o *backupOptions) add(a *app, cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&o.planID, "plan-id", "",
		"`id` of the repair, as status prints it (default newest)")
	f.StringVar(&o.plan, "plan", "", "`file` of the plan that made the repair")
	f.BoolVarP(&o.yes, "yes", "y", false, "do not ask")
	a.StoreFlags(f)
}

func (a *app) backup(o *backupOptions, question string) (repair.BackupOptions, error) {
	bo := repair.BackupOptions{Overrides: a.ScanOptions().Overrides, RepairID: o.planID,
		Memory: int64(a.Memory), TempDir: a.Temp}
	bo.Confirm = func(b *repair.Backup) (bool, error) {
		a.Say("%s, %s, begun %s, state %s; backup of %s, %s", b.RepairID,
			strings.TrimSuffix(b.Command+" to "+b.ToTime, " to "), b.Started, b.State,
			text.Plural(b.SavedFiles, "file", "files"), console.Bytes(uint64(b.SavedBytes)))
		return a.Ask(question, o.yes)
	}
	if o.plan == "" {
		return bo, nil
	}
	if o.planID != "" {
		return bo, console.Usagef("--plan and --plan-id exclude each other")
	}
	var err error
	bo.Plan, err = a.planFile(o.plan)
	return bo, err
}

func (a *app) backupResult(b *repair.Backup, text string) error {
	return a.Output(b, text+"\n")
}

func (a *app) undoCmd() *cobra.Command {
	var o backupOptions
	cmd := console.Command("undo", func(cmd *cobra.Command, args []string) error {
		bo, err := a.backup(&o, "Undo this repair?")
		if err != nil {
			return err
		}
		b, err := repair.Undo(a.FS, args[0], bo)
		if err != nil {
			return err
		}
		if b.Unchanged && b.State == "" {
			return a.backupResult(b, fmt.Sprintf("Nothing to do: %s has changed nothing on %s.",
				b.RepairID, args[0]))
		}
		if b.Unchanged {
			return a.backupResult(b, "Nothing to do: "+b.RepairID+" was undone before.")
		}
		text := fmt.Sprintf("Undone and verified: %s is as it was before %s.", args[0], b.RepairID)
		if others := repair.OthersToUndo(b); others != nil {
			text += "\nNext: " + others.String()
		}
		if b.Earlier != "" {
			text += fmt.Sprintf("\nAn earlier repair, %s, is still in place. To undo "+
				"it, too: tikv-repair undo %s", b.Earlier, args[0])
		}
		for _, p := range b.WrittenAgain {
			text += "\nTiKV wrote this file again before the fence stopped it; " +
				"kept until discard: " + p
		}
		return a.backupResult(b, strings.Join(append([]string{text}, b.Notes...), "\n"))
	})
	o.add(a, cmd)
	return cmd
}

func (a *app) discardCmd() *cobra.Command {
	var o backupOptions
	cmd := console.Command("discard", func(cmd *cobra.Command, args []string) error {
		bo, err := a.backup(&o, "Delete this backup for good?")
		if err != nil {
			return err
		}
		b, err := repair.Discard(a.FS, args[0], bo)
		if err != nil {
			return err
		}
		if b.Unchanged {
			return a.backupResult(b, fmt.Sprintf("Nothing to do: %s has no backup of %s.",
				args[0], b.RepairID))
		}
		deleted := fmt.Sprintf("Deleted the backup of %s: %s, %s.", b.RepairID,
			text.Plural(b.SavedFiles, "file", "files"), console.Bytes(uint64(b.SavedBytes)))
		return a.backupResult(b, strings.Join(append([]string{deleted}, b.Notes...), "\n"))
	})
	o.add(a, cmd)
	return cmd
}

func (a *app) statusCmd() *cobra.Command {
	var typed []string // the keys of the JSON document
	cmd := console.Command("status", func(_ *cobra.Command, args []string) error {
		all := map[string][]*repair.Backup{}
		for i, dir := range args {
			bs, err := repair.Status(a.FS, dir)
			if err != nil {
				return err
			}
			all[typed[i]] = bs
		}
		if a.JSON {
			return a.PrintJSON(all)
		}
		for i, dir := range args {
			out := statusText(dir, all[typed[i]])
			if len(all[typed[i]]) == 0 {
				mark, err := repair.MarkText(a.FS, dir)
				if err != nil {
					return err
				}
				if mark != "" {
					out += mark + "\nnext: read TiKV's log, and: tikv-repair check " + dir + "\n"
				}
			}
			if err := a.Print(out); err != nil {
				return err
			}
		}
		return nil
	})
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		typed = slices.Clone(args)
		return console.DirArgs(true)(cmd, args)
	}
	return cmd
}

// maxOperationLines bounds the operations that status prints; --json has all.
const maxOperationLines = 40

// statusText lists the repairs of a directory, and the operations of the newest one.
func statusText(dir string, bs []*repair.Backup) string {
	if len(bs) == 0 {
		return dir + ": no repair was done here, or its backup has been discarded\n"
	}
	var t console.Table
	t.Add("plan", "command", "to", "begun", "state", "fence", "backup")
	last := bs[len(bs)-1]
	for _, b := range bs {
		if b.CanUndo || b.Fenced {
			last = b
		}
		fence := "-"
		if b.Fenced {
			fence = "up"
		}
		t.Add(b.RepairID, b.Command, cmp.Or(b.ToTime, "-"), cmp.Or(b.Started, "-"),
			cmp.Or(b.State, "never begun"), fence,
			fmt.Sprintf("%d files, %s", b.SavedFiles, console.Bytes(uint64(b.SavedBytes))))
	}
	return dir + "\n" + t.String() + operationTable(last) + "next: " + last.Next + "\n"
}

func operationTable(b *repair.Backup) string {
	if len(b.Operations) == 0 {
		return ""
	}
	var t console.Table
	t.Add("  id", "region", "kind", "store", "state", "start", "end", "error")
	for i, o := range b.Operations {
		if i == maxOperationLines {
			break
		}
		region, store := "all", "-"
		if o.Region != 0 {
			region = fmt.Sprint(o.Region)
		}
		if o.Store != 0 {
			store = fmt.Sprint(o.Store)
		}
		t.Add(fmt.Sprintf("  %d", o.ID), region, o.Kind, store, o.State, cmp.Or(o.Started, "-"),
			cmp.Or(o.Ended, "-"), cmp.Or(o.Error, "-"))
	}
	text := "operations of " + b.RepairID + "\n" + t.String()
	if n := len(b.Operations) - maxOperationLines; n > 0 {
		text += fmt.Sprintf("  and %d more; --json lists them all\n", n)
	}
	return text
}
