package main

import (
	"slices"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/remote"
)

// runBeside are the commands that run beside a remote store as a whole, if it is their only
// argument. All other commands call the far ends of their stores.
var runBeside = []string{"raft-log", "scan", "mend", "apply", "verify", "apply-tail", "cut-tail",
	"tombstone", "set-peers"}

// onHosts lets a command take HOST:DIR.
func (a *app) onHosts(cmd *cobra.Command) {
	run := cmd.RunE
	if !slices.Contains(runBeside, cmd.Name()) {
		return
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) != 1 || !remote.Parse(args[0]).Remote() {
			return run(cmd, args)
		}
		stores, err := a.Reach(args)
		if err != nil {
			return err
		}
		err = a.RunBeside(stores[0])
		if dry := cmd.Flag("dry-run"); dry != nil && dry.Value.String() == "false" {
			err = partWay(err)
		}
		return err
	}
}
