package main

import (
	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/internal/repair/regionedit"
)

func (a *app) tombstoneCmd() *cobra.Command {
	var o editOptions
	cmd := term.Command("tombstone", func(cmd *cobra.Command, args []string) error {
		return a.editRegions(cmd, args[0], regionedit.Tombstone, regionedit.Args{Regions: o.ids()},
			&o)
	})
	cmd.PreRunE = func(*cobra.Command, []string) error {
		if len(o.regions) == 0 {
			return term.Usagef("missing flag: --regions IDS")
		}
		return nil
	}
	o.add(a, cmd, "`ids` of the regions")
	return cmd
}
