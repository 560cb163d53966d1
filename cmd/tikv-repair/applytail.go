package main

import (
	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/repair/region"
)

func (a *app) applyTailCmd() *cobra.Command {
	var o handOptions
	var from []string
	var to uint64
	cmd := console.Command("apply-tail", func(cmd *cobra.Command, args []string) error {
		return a.hand(cmd, args[0], region.ApplyTail,
			region.Args{Regions: o.ids(), From: from, To: to}, &o)
	})
	o.add(a, cmd, "`ids` of the regions (default all with committed entries)")
	cmd.Flags().Var((*console.Places)(&from), "from",
		"data `directory` of a more complete store; repeat for more")
	cmd.Flags().Uint64Var(&to, "to-index", 0, "apply entries up to this `index`")
	return cmd
}
