package main

import (
	"context"
	"encoding/hex"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/regionedit"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// allKeys is the value of --key for all keys of the store.
const allKeys = "all"

// mendOptions are the flags of mend.
type mendOptions struct {
	editOptions
	raftLost           bool
	others, pd         string
	storeID, clusterID uint64
	// keys are the values of --key, which parse turns into hex. stores are those of --other-store.
	keys, stores []string
}

// mendCmd returns the command mend, which repairs one stopped store while the others may run. With
// --key=KEY, it only deletes the broken records of the given keys. Without --key, or with
// --key=all, it repairs the entire store.
func (a *app) mendCmd() *cobra.Command {
	var o mendOptions
	cmd := term.Command("mend", func(cmd *cobra.Command, args []string) error {
		if editsKeys(cmd) {
			return a.mendKeys(cmd, args[0], &o)
		}
		return a.mendStore(cmd.Context(), args[0], &o)
	})
	cmd.PreRunE = func(*cobra.Command, []string) error {
		a.checkBeforeStop = func() error { return a.checkNotMixed(cmd) }
		return o.parse()
	}
	f := cmd.Flags()
	o.addCommon(a, f)
	a.LookInFlag(f)
	f.StringVar(&o.others, "other-replicas", "",
		"`state` of the other stores' replicas: whole (intact) or lost")
	f.Var((*term.Places)(&o.stores), "other-store",
		"look in this `directory` or report for intact replicas")
	f.StringArrayVar(&o.keys, "key", nil, "drop the broken records of this `key`; all: everywhere")
	f.Var((*term.OnePlace)(&o.pd), "pd", "data `directory` of the stopped PD, for lost records")
	f.Uint64Var(&o.storeID, "store-id", 0, "`id` of this store, if its identity is lost")
	f.Uint64Var(&o.clusterID, "cluster-id", 0, "`id` of the cluster, if that is lost, too")
	f.BoolVar(&o.raftLost, "raft-lost", false, "the raft logs are permanently lost: make new ones")
	return cmd
}

// editsKeys tells whether a mend changes nothing but the records of given keys.
func editsKeys(mend *cobra.Command) bool {
	keys, _ := mend.Flags().GetStringArray("key")
	return len(keys) > 0 && !slices.Contains(keys, allKeys)
}

// parse checks the flags, and turns o.keys into hex. It keeps the two special values: "all", and
// "raw" for all RawKV keys beside transactional data.
func (o *mendOptions) parse() error {
	switch plan.OtherReplicas(o.others) {
	case "", plan.OthersIntact:
	case plan.OthersLost:
		if len(o.stores) > 0 {
			return term.Usagef("--other-store is for surviving stores: omit " +
				"--other-replicas=lost")
		}
	default:
		return term.Usagef("--other-replicas is whole or lost, not %q", o.others)
	}
	for i, k := range o.keys {
		if k != allKeys && k != regionedit.RawKeys {
			user, err := describe.ParseUserKey(k)
			if err != nil {
				return term.Usagef("--key=%s: %v", k, err)
			}
			o.keys[i] = humanize.Hex(user)
		}
	}
	return nil
}

// mendKeys repairs the records of single keys. The stores of --other-store decide their locks.
func (a *app) mendKeys(cmd *cobra.Command, dir string, o *mendOptions) error {
	for _, key := range o.keys {
		if user, err := hex.DecodeString(key); err == nil { // not "raw"
			a.Say("--key is read as %s", describe.DescribeInput(user))
		}
	}
	stores, err := a.Reach(append([]string{dir}, o.stores...))
	if err != nil {
		return err
	}
	// A loop over all stores may name this one, too.
	places := slices.DeleteFunc(stores[1:],
		func(s term.Store) bool { return s.Name == stores[0].Name })
	return a.Consult(cmd.Context(), places, func(others []rpc.Client) error {
		o.consulted = others
		return a.editRegions(cmd, dir, regionedit.Mend, regionedit.KeyArgs{Keys: o.keys},
			&o.editOptions)
	})
}

// mendStore repairs the files and the replicas of one store.
// That store, dir, becomes stores[0]. The stores of --other-store follow, and are only read.
func (a *app) mendStore(ctx context.Context, dir string, o *mendOptions) error {
	flags := planOptions{writeFlags: o.writeFlags}
	if o.pd != "" {
		flags.pd = []string{o.pd}
	}
	stores, err := a.Reach(append([]string{dir}, o.stores...))
	if err != nil {
		return err
	}
	po, pd, err := a.buildPlanOptions(agent.CommandMend, &flags)
	if err != nil {
		return err
	}
	_, addAdvice, err := a.checkBeforeRepair(ctx, agent.CommandMend, stores[:1])
	if err != nil {
		return err
	}
	if o.storeID+o.clusterID == 0 && o.pd == "" {
		o.storeID, o.clusterID = a.deployed.FindLostIdentity(ctx)
	}
	// Records deletes all broken records. If there are keys here, "all" is among them.
	m := plan.Mend{Others: plan.OtherReplicas(o.others), Records: len(o.keys) > 0,
		Raw: slices.Contains(o.keys, regionedit.RawKeys)}
	options := repair.ClusterOptions{Plan: po, PD: pd, DryRun: o.dryRun, Now: a.Now(),
		Threads: a.Threads, Memory: int64(a.Memory), Version: a.Version, Say: a.Say,
		RaftLost: o.raftLost, StoreID: o.storeID, ClusterID: o.clusterID,
		Others: a.deployed.OtherStores(), Typed: undo.Repeatable(a.Typed())}
	screen := a.screen(agent.CommandMend, po.Forced)
	// Keep the problems of the preview, so that the error of a refusal can cover all of them.
	var shown []problem.Record
	options.Show = func(s *repair.Overview) {
		for _, r := range s.Stores {
			shown = r.Problems
			a.ShowDoc(screen.Store(r, dir))
		}
	}
	options.Confirm = func(*repair.Overview) (bool, error) {
		return a.Ask("Change this store?", o.yes)
	}
	a.Track(stores)
	res, err := repair.Mend(ctx, a.At(stores[0]), a.AtAll(stores[1:]), m, options)
	err = a.explainRefusal(screen, shown, addAdvice(err))
	if err == nil && res.State == commit.StateUnchanged {
		err = a.checkUnmended(ctx, dir, po.Forced)
	}
	addLossSummary(res, nil, po.Forced)
	return printOutcome(a, res, err,
		func(r *agent.Result) *term.Doc { return a.afterStoreRepairDoc(screen, r, dir) })
}

// checkUnmended fails if check wants a repair of a store in which mend has found nothing to do.
func (a *app) checkUnmended(ctx context.Context, dir string, forced []string) error {
	v, err := a.JudgeQuickly(ctx, []string{dir})
	if err != nil {
		return err
	}
	return v.RefuseNothingToDo(agent.CommandMend, nil, forced)
}
