package main

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/readcmd"
	"github.com/tikv-repair/tikv-repair/cmd/internal/render"
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/repair/clean"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
)

func (a *app) cleanCmd() *cobra.Command {
	var dryRun, yes, space bool
	checkCount := func(dirs int) error {
		if dirs > 1 && (a.Opener.Keys.Config != "" || a.Opener.Overridden()) {
			return term.Usagef("--config and the flags for directories are for one store: " +
				"clean one store at a time")
		}
		return nil
	}
	cmd := term.Command("clean", func(cmd *cobra.Command, args []string) error {
		if space {
			if a.Opener.Keys.Config != "" {
				return term.Usagef("--space and --config cannot be combined")
			}
			return a.cleanSpace(cmd.Context(), args, dryRun, yes)
		}
		o := a.Opener.CleanOptions(dryRun)
		if err := checkCount(len(args)); err != nil {
			return err
		}
		o.Preview = func(r *clean.Result) { a.ShowDoc(a.screen("clean").Clean(r)) }
		o.Confirm = func() (bool, error) {
			return a.Ask("Move these files to the undo files?", yes)
		}
		place, err := a.FindLocation(cmd.Context(), args) // while last_tikv.toml is still there
		if err != nil {
			return err
		}
		res, err := a.cleanAll(cmd.Context(), args, o)
		return printOutcome(a, res, err, func(r *clean.Result) *term.Doc {
			return warnOfMove(place, render.CleanEnd(r))
		})
	})
	cmd.PreRun = func(*cobra.Command, []string) {
		a.checkBeforeStop = func() error { return checkCount(len(a.deployed.ArgNodes)) }
	}
	f := cmd.Flags()
	f.BoolVar(&space, "space", false, "delete files that nothing needs, if a disk is full")
	f.BoolVarP(&dryRun, "dry-run", "n", false, "show what would change, and write nothing")
	f.BoolVarP(&yes, "yes", "y", false, "do not ask")
	a.StoreFlags(f)
	return cmd
}

// cleanSpace is clean with the flag --space.
func (a *app) cleanSpace(ctx context.Context, dirs []string, dryRun, yes bool) error {
	if err := a.OneStore(dirs); err != nil {
		return err
	}
	o := clean.SpaceOptions{Open: a.Opener.ScanOptions(), DryRun: dryRun,
		Preview: func(r *clean.SpaceResult) {
			for _, s := range r.Stores {
				a.ShowDoc(readcmd.SpaceDoc(s))
			}
		},
		Confirm: func() (bool, error) { return a.Ask("Delete these files permanently?", yes) },
	}
	res, err := a.cleanSpaceAll(ctx, dirs, o)
	if err != nil {
		return err
	}
	size := humanize.Bytes(uint64(res.Bytes))
	var d term.Doc
	switch res.State {
	case commit.StateUnchanged:
		d.Verdict(term.OK, "Nothing to delete in %s.", strings.Join(dirs, ", "))
	case commit.StateDryRun:
		d.Verdict(term.Unmarked, "Dry run, nothing was deleted: %s would become free.", size)
	default:
		d.Verdict(term.OK, "Done: deleted %s.", size)
	}
	return a.OutputDoc(res, &d)
}
