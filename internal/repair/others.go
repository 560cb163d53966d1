package repair

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/losscheck"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// A command for one store, such as tombstone or mend, relies on the other stores to have the rows
// that it deletes. This file opens these stores for the loss check. A store that does not open is
// left out, so the loss check reports the rows that only this store could have as not compared.
//
// The changed store is locked before any other is read, and a store that another run has locked
// does not open. So two commands at the same time cannot rely on each other's replicas.

// Others are the remaining stores of a deployment, for a command that changes one store. They may
// be running. A run asks for them only if it deletes a replica, because hosts may be slow to reach.
type Others interface {
	// Connect returns the stores. Each question to a store fails if its host does not answer.
	Connect() []rpc.Client
	// ReadPD returns the state of the running or stopped PD; empty if it cannot be read.
	ReadPD(context.Context) pdstate.ClusterState
}

// witnesses are the opened other stores.
type witnesses []rpc.Client

// openWitnesses opens the other stores of a cluster, except those that the command has
// opened itself. The caller must close the result. It fails only if it is interrupted.
func openWitnesses(ctx context.Context, others Others, clusterID, ownID uint64,
	opened []losscheck.Member) (w witnesses, _ error) {
	stores, seen := others.Connect(), map[uint64]bool{ownID: true}
	for _, s := range opened {
		stores = slices.DeleteFunc(stores,
			func(o rpc.Client) bool { return o.Dir() == s.Store.Dir() })
	}
	for _, o := range agent.OpenWitness.Try(ctx, stores, rpc.Empty{}) {
		switch {
		case o.Err != nil:
		case o.Answer.ClusterID != clusterID:
			o.Err = fmt.Errorf("it belongs to cluster %d", o.Answer.ClusterID)
		case seen[o.Answer.StoreID]:
			o.Err = fmt.Errorf("it is a copy of store %d", o.Answer.StoreID)
		default:
			w, seen[o.Answer.StoreID] = append(w, o.Client), true
			continue
		}
		witnesses{o.Client}.close()
		rpc.Say(ctx, "cannot compare rows with %s: %s", o.Dir(), errs.Reason(o.Err))
	}
	return w, errs.Interrupted(ctx)
}

// close ignores errors: the stores were only read.
func (w witnesses) close() { agent.Close.Try(context.Background(), w, rpc.Empty{}) }

func (w witnesses) members() (all []losscheck.Member) {
	for _, s := range w {
		all = append(all, losscheck.Member{Store: s})
	}
	return all
}

// findForgottenPeers is for a mend that gives up replicas whose region records are lost. It asks
// the other stores for their descriptors, and plans again, so that these replicas get tombstones.
func (d *driver) findForgottenPeers(ctx context.Context) error {
	m, own := d.options.Plan.Mend, d.stores[0]
	if d.options.Others == nil || !d.mode.isMend || !m.Alone || m.Others != plan.OthersIntact {
		return nil
	}
	if recordsLost, _ := d.findLostRecords(own.StoreID); !recordsLost {
		return nil
	}
	// The loss check opens the same stores later, and then names those that fail.
	quiet := rpc.WithSay(ctx, nil)
	w, err := openWitnesses(quiet, d.options.Others, own.ClusterID, own.StoreID, nil)
	defer w.close()
	if err != nil {
		return err
	}
	live := make([][]raftstate.Region, len(w))
	for i, s := range w {
		if live[i], err = agent.Regions.Of(ctx, s, rpc.Empty{}); err != nil {
			return err
		}
	}
	m.Known = slices.SortedFunc(maps.Values(newestByID(live...)),
		func(a, b raftstate.Region) int { return cmp.Compare(a.ID, b.ID) })
	return d.decide(ctx, d.options.Plan)
}
