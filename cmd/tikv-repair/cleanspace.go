package main

import (
	"context"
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
				a.ShowDoc(look.SpaceDoc(s))
			}
		},
		Confirm: func() (bool, error) { return a.Ask("Delete these files permanently?", yes) },
	}
	res, err := a.cleanSpaceAll(ctx, dirs, o)
	if err != nil {
		return err
	}
	size := console.Bytes(uint64(res.Bytes))
	var d console.Doc
	switch res.State {
	case commit.StateUnchanged:
		d.Verdict(console.OK, "Nothing to delete in %s.", strings.Join(dirs, ", "))
	case commit.StateDryRun:
		d.Verdict(console.Unmarked, "Dry run, nothing was deleted: %s would become free.", size)
	default:
		d.Verdict(console.OK, "Done: deleted %s.", size)
	}
	return a.OutputDoc(res, &d)
}
