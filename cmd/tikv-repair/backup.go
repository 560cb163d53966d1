package main

import (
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
		var d console.Doc
		if b.Unchanged {
			d.Line("Nothing to do: %s has no backup of %s.", args[0], b.RepairID)
			return a.OutputDoc(b, &d)
		}
		d.Line("Deleted the backup of %s: %s, %s.", b.RepairID,
			text.Plural(b.SavedFiles, "file", "files"), console.Bytes(uint64(b.SavedBytes)))
		for _, note := range b.Notes {
			d.Line("%s", note)
		}
		return a.OutputDoc(b, &d)
	})
	o.add(a, cmd)
	return cmd
}
