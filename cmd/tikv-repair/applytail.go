package main

import (
	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/internal/repair/regionedit"
)

// applyTailCmd returns the command apply-tail. It applies the committed, unapplied raft log entries
// of one store to its data. With --from, it also takes entries from the logs of other stores.
func (a *app) applyTailCmd() *cobra.Command {
	var o editOptions
	var to uint64
	cmd := term.Command("apply-tail", func(cmd *cobra.Command, args []string) error {
		stores, err := a.Reach(args)
		if err != nil {
			return err
		}
		// PlacesBeside reads --from from the command line, so the flag needs no variable. A path
		// without HOST: is on the store's host, unless it exists on this machine.
		from, err := a.PlacesBeside(stores[0], "from")
		if err != nil {
			return err
		}
		if o.sources, err = a.Reach(from); err != nil {
			return err
		}
		ra := regionedit.Args{Regions: o.ids(), To: to}
		for _, s := range o.sources {
			ra.From = append(ra.From, s.Name)
		}
		return a.editRegions(cmd, args[0], regionedit.ApplyTail, ra, &o)
	})
	o.add(a, cmd, "`ids` of the regions (default all with committed entries)")
	cmd.Flags().Var(new(term.Places), "from",
		"data `directory` of a more complete store; repeat for more")
	cmd.Flags().Uint64Var(&to, "to-index", 0, "apply entries up to this `index`")
	return cmd
}
