package main

import (
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/cmd/preview"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/repair"
)

func (a *app) undoCmd() *cobra.Command {
	var o backupOptions
	cmd := console.Command("undo", func(_ *cobra.Command, dirs []string) error {
		if err := a.OneStore(dirs); err != nil {
			return err
		}
		bo, err := a.backup(&o, "Undo this repair?")
		if err == nil && len(dirs) > 1 {
			err = a.confirmUndo(dirs, bo, o.yes)
			bo.Confirm = nil
		}
		if err != nil {
			return err
		}
		var all []preview.Undone
		var result struct {
			Stores []*repair.Backup `json:"stores"`
		}
		for _, dir := range dirs {
			b, err := repair.Undo(a.FS, dir, bo)
			if err != nil {
				a.ShowDoc(preview.UndoEnd(all))
				return err
			}
			all, result.Stores = append(all, preview.Undone{Dir: dir, Backup: b}),
				append(result.Stores, b)
		}
		if len(dirs) == 1 {
			return a.OutputDoc(result.Stores[0], preview.UndoEnd(all))
		}
		return a.OutputDoc(result, preview.UndoEnd(all))
	})
	o.add(a, cmd)
	return cmd
}

// confirmUndo asks once for several directories. It finds the repair of each before any changes.
func (a *app) confirmUndo(dirs []string, o repair.BackupOptions, yes bool) error {
	var ids []string
	on := map[string]int{}
	o.Confirm = func(b *repair.Backup) (bool, error) {
		if on[b.RepairID]++; on[b.RepairID] == 1 {
			ids = append(ids, b.RepairID)
		}
		return false, nil
	}
	for _, dir := range dirs {
		if _, err := repair.Undo(a.FS, dir, o); err != nil && !errors.Is(err, base.ErrDeclined) {
			return err
		}
	}
	for i, id := range ids {
		ids[i] += " in " + text.Plural(on[id], "directory", "directories")
	}
	ok, err := a.Ask("Undo "+strings.Join(ids, ", and ")+"?", yes || len(ids) == 0)
	if err == nil && !ok {
		err = &base.Error{Class: base.ErrDeclined, Op: "undo",
			Reason: "not confirmed; nothing was written"}
	}
	return err
}
