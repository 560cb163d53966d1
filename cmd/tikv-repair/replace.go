package main

import (
	"context"
	"math"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
)

// A repair resolves the locks that prove partial transactions, and a rewind deletes the newest
// rows. A second rewind on top would see neither. So if TiKV has not run, a rewind undoes the
// earlier repair, takes over its decisions, and plans from the original stores.

// prepareOnOriginalStores is prepareRun after that undo. replaced is the id of the oldest repair
// that it has undone, or that of the newest one that a dry run would undo; "": there is none.
func (a *app) prepareOnOriginalStores(cmd *cobra.Command, dirs []string,
	o *planOptions) (run *clusterRun, replaced string, err error) {
	ctx := cmd.Context()
	for {
		if run, err = a.prepareRun(cmd, dirs, o); err != nil {
			return nil, "", err
		}
		earlier := run.last.FindReplaced(run.options.Plan)
		if earlier == nil || o.out != "" {
			return run, replaced, nil
		}
		flags := undoOptions{planID: earlier.RepairID, yes: o.yes}
		undoFiles, err := a.resolveUndoFlags(dirs, flags,
			"Undo this repair, and plan the rewind from the original stores?")
		if err != nil || !a.canReplace(ctx, run, undoFiles) {
			return run, replaced, err
		}
		replaced = earlier.RepairID
		if o.dryRun {
			return run, replaced, nil
		}
		if _, err := undo.UndoAll(ctx, a.AtAll(run.stores), undoFiles); err != nil {
			return nil, "", err
		}
		a.Say("undone: %s", replaced)
		if err := a.inherit(cmd, o, earlier); err != nil {
			return nil, "", err
		}
	}
}

// canReplace tells whether the undo is possible, and the rewind would follow it. A mistyped T must
// not cost a finished repair. If the answer is no, the run itself shows the reason.
func (a *app) canReplace(ctx context.Context, run *clusterRun, undoFiles undo.Options) bool {
	undoFiles.Until = undo.UndoCheck
	if _, err := undo.UndoAll(ctx, a.AtAll(run.stores), undoFiles); err != nil {
		return false
	}
	o := run.options
	o.DryRun, o.Quick, o.Say, o.Step = true, true, nil, nil
	o.Silent = &repair.Silent{Patience: math.MaxInt64}
	res, err := repair.Cluster(ctx, a.AtAll(run.stores), o)
	return err == nil && res.State == commit.StateDryRun && res.Plan.ToTS != 0
}

// inherit adds the decisions of an undone repair to the flags. A typed flag with a single value
// wins.
func (a *app) inherit(cmd *cobra.Command, o *planOptions, earlier *undo.Replaced) error {
	o.quick = o.quick && earlier.IsQuick // the old data may have damage that the repair had mended
	for _, f := range earlier.Flags {
		if undo.IsSingle(f) && cmd.Flags().Changed(f.Name) || slices.Contains(a.Typed(), f) {
			continue
		}
		value := f.Value
		if value == "" {
			value = "true"
		}
		if err := cmd.Flags().Set(f.Name, value); err != nil {
			return err
		}
		o.inherited = append(o.inherited, f)
	}
	if len(o.inherited) > 0 {
		a.Say("%s", hint.Say("its flags still hold: `%s`", hint.FlagArgs(o.inherited...)))
	}
	return a.Disconnect() // the hosts get --look-in when they are reached
}
