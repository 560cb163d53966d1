package main

import (
	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/internal/repair/regionedit"
)

func (a *app) cutTailCmd() *cobra.Command {
	var o editOptions
	var keep bool
	cmd := term.Command("cut-tail", func(cmd *cobra.Command, args []string) error {
		return a.editRegions(cmd, args[0], regionedit.CutTail,
			regionedit.Args{Regions: o.ids(), KeepHistory: keep}, &o)
	})
	cmd.PreRunE = func(*cobra.Command, []string) error {
		if o.all == (len(o.regions) > 0) { // both flags, or neither
			return term.Usagef("missing flag: --regions IDS, or --all")
		}
		return nil
	}
	o.add(a, cmd, "`ids` of the regions")
	cmd.Flags().BoolVar(&o.all, "all", false, "all regions with unapplied entries")
	cmd.Flags().BoolVar(&keep, "keep-history", false, "keep applied entries for other replicas")
	return cmd
}
