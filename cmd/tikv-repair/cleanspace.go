package main

import (
	"context"
	"strings"

	"github.com/tikv-repair/tikv-repair/cmd/internal/readcmd"
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/internal/repair/clean"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
)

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
	size := term.Bytes(uint64(res.Bytes))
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
