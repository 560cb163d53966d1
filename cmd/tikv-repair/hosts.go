package main

import (
	"slices"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/remote"
	"github.com/tikv-repair/tikv-repair/repair/region"
	"github.com/tikv-repair/tikv-repair/repair/remotestore"
)

// runBeside are the commands that run beside a remote store as a whole, if it is their only
// argument. All other commands call the far ends of their stores.
var runBeside = []string{"mend", "apply-tail", "cut-tail", "tombstone", "set-peers"}

// onHosts lets a command take HOST:DIR.
func (a *app) onHosts(cmd *cobra.Command) {
	run := cmd.RunE
	if !slices.Contains(runBeside, cmd.Name()) {
		return
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) != 1 || !remote.Parse(args[0]).Remote() ||
			cmd.Name() == "mend" && !editsKeys(cmd) {
			return run(cmd, args)
		}
		stores, err := a.Reach(args)
		if err != nil {
			return err
		}
		err = a.RunBeside(stores[0])
		if dry := cmd.Flag("dry-run"); dry != nil && dry.Value.String() == "false" &&
			stores[0].Session.Cut() {
			err = partWay(err)
		}
		return err
	}
}

// other is region.Options.Reach for a command that changes the store in dir.
func (a *app) other(dir, place string) (region.Other, error) {
	if place == a.Locate(dir) {
		return region.LocalOther(a.FS, ask.NewLocal(dir), a.Threads, a.Say), nil
	}
	s, err := a.ReachFlag(place)
	if err != nil || s.Session == nil {
		return nil, err
	}
	return remotestore.Other(s.Session, a.FS, a.Temp), nil
}
