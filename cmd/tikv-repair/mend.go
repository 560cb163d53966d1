package main

import (
	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/plan/text"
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
