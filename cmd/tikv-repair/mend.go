package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/repair"
	"github.com/tikv-repair/tikv-repair/repair/mend"
	"github.com/tikv-repair/tikv-repair/scan/show"
)

func (a *app) mendCmd() *cobra.Command {
	var o handOptions
	var others, pd string
	var store, cluster uint64
	var keys, stores []string
	cmd := console.Command("mend", func(cmd *cobra.Command, args []string) error {
		switch mend.Others(others) {
		case "", mend.OthersWhole, mend.OthersLost:
		default:
			return console.Usagef("--other-replicas is whole or lost, not %q", others)
		}
		ra := mend.Args{Others: mend.Others(others), PD: pd, StoreID: store,
			ClusterID: cluster, Stores: stores}
		if len(stores) > 0 && ra.Others == mend.OthersLost {
			return console.Usagef("--other-store is for stores that are left: leave " +
				"--other-replicas=lost out")
		}
		for _, k := range keys {
			if k != mend.AllKeys && k != mend.RawKeys {
				user, err := show.ParseUserKey(k)
				if err != nil {
					return console.Usagef("--key=%s: %v", k, err)
				}
				k = text.Hex(user)
			}
			ra.Keys = append(ra.Keys, k)
		}
		return a.hand(cmd, args[0], mend.Command, ra, &o)
	})
	o.addCommon(a, cmd.Flags())
	a.LookInFlag(cmd.Flags())
	cmd.Flags().StringVar(&others, "other-replicas", "",
		"`state` of the replicas on other stores: whole or lost")
	cmd.Flags().Var((*console.Places)(&stores), "other-store",
		"look in this `directory` or report for whole replicas")
	cmd.Flags().StringArrayVar(&keys, "key", nil,
		"drop the broken records of this `key`; all: everywhere")
	cmd.Flags().Var((*console.OnePlace)(&pd), "pd",
		"data `directory` of the stopped PD, for lost records")
	cmd.Flags().Uint64Var(&store, "store-id", 0, "`id` of this store, if its identity is lost")
	cmd.Flags().Uint64Var(&cluster, "cluster-id", 0, "`id` of the cluster, if that is lost, too")
	cmd.Flags().BoolVar(&o.raftLost, "raft-lost", false,
		"the raft logs are lost for good: make new ones")
	return cmd
}

// mendPreview says what is lost, and what happens to the regions. Regions with the same fate share
// one line.
func mendPreview(r *repair.Result) string {
	var b strings.Builder
	for _, p := range r.Lost {
		word := "lost"
		if p.Name == (*problem.DamagedFile)(nil).Name() { // CURRENT and MANIFEST hold no rows
			word = "damaged"
		} else if problem.Restores(p.Name) {
			word = "taken back"
		}
		fmt.Fprintf(&b, "%-15s %s: %s\n", word, p.Where, p.What)
	}
	if r.Restored > 0 {
		fmt.Fprintf(&b, "restored        %s from the raft logs\n",
			text.Plural(r.Restored, "record", "records"))
	}
	if r.MayLack != "" {
		fmt.Fprintf(&b, "may be lost     rows in: %s\n", r.MayLack)
	}
	if r.Locks > 0 {
		fmt.Fprintf(&b, "locks           %s removed\n",
			text.Plural(r.Locks, "lock is", "locks are"))
	}
	same := map[string][]uint64{}
	for _, l := range r.Lines {
		same[l.Action] = append(same[l.Action], l.Region)
	}
	for _, action := range slices.Sorted(maps.Keys(same)) {
		ids := same[action]
		fmt.Fprintf(&b, "%-15s %s\n                %s\n",
			text.Plural(len(ids), "region", "regions"), action, text.IDs(ids))
	}
	if len(r.Unseen) > 0 {
		fmt.Fprintf(&b, "not looked at   %s: if a replica there is damaged, too, its rows are "+
			"lost. To look: --other-store DIR\n", text.Stores(r.Unseen))
	}
	return b.String()
}

// mendText says what comes after mend.
func mendText(r *repair.Result) string {
	var b strings.Builder
	if slices.ContainsFunc(r.Lines, func(l repair.Line) bool { return l.Replaced }) {
		b.WriteString("Until the new replicas are there, do not mend another store with " +
			"--other-replicas=whole:\nthat could delete the last replicas.\n")
	}
	if r.Kept {
		b.WriteString("\nThe regions of this store have lost data. When all stores are mended:\n" +
			"  tikv-repair recover --pd PD-DIR DIR…\n")
	}
	return b.String()
}
