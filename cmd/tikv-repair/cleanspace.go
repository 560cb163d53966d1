package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/cmd/look"
	"github.com/tikv-repair/tikv-repair/repair/clean"
	"github.com/tikv-repair/tikv-repair/repair/commit"
)

// cleanSpace is clean with the flag --space.
func (a *app) cleanSpace(ctx context.Context, dirs []string, dryRun, yes bool) error {
	if err := a.OneStore(dirs); err != nil {
		return err
	}
	o := clean.SpaceOptions{Open: a.ScanOptions(), DryRun: dryRun,
		Preview: func(r *clean.SpaceResult) {
			for _, s := range r.Stores {
				a.Show(look.SpaceText(s))
			}
		},
		Confirm: func() (bool, error) { return a.Ask("Delete these files for good?", yes) },
	}
	res, err := a.cleanSpaceAll(ctx, dirs, o)
	if err != nil {
		return err
	}
	size := console.Bytes(uint64(res.Bytes))
	text := "Done: deleted " + size
	switch res.State {
	case commit.StateUnchanged:
		text = "Nothing to delete in " + strings.Join(dirs, ", ")
	case commit.StateDryRun:
		text = fmt.Sprintf("Dry run, nothing was deleted: %s would become free", size)
	}
	return a.Output(res, text+".\n")
}
