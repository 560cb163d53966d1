package ops

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/nodestate"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// A command for one store depends on the rest of the cluster. This file leads to that rest.

// OtherStores returns the stores beside the only one of a command. It is nil if c is nil, or if the
// command's directory is no node of the cluster.
func (c *Cluster) OtherStores() repair.Others {
	if c == nil || len(c.ArgNodes) != 1 {
		return nil
	}
	return otherStores{c}
}

// listOtherStores includes the stores outside of a hold: they serve while one pod is repaired. It
// omits those that have yet to join the cluster.
func (c *Cluster) listOtherStores() deploy.Nodes {
	leftOut := c.LeftOut.Without(c.States.In(nodestate.OutsideRepair).Without(c.lostAtLastRepair()))
	knowsIDs := slices.ContainsFunc(c.Nodes, func(n deploy.Node) bool { return n.StoreID != 0 })
	unjoined := c.Nodes.Without(c.State().Running).Where(
		func(n deploy.Node) bool { return n.New || knowsIDs && n.StoreID == 0 })
	return c.Nodes.Of(deploy.TiKV).Without(slices.Concat(c.ArgNodes, leftOut, unjoined))
}

// FindStoppedOthers returns the other stores on which TiKV is not known to run. It omits
// those that are leaving the cluster.
func (c *Cluster) FindStoppedOthers(ctx context.Context) deploy.Nodes {
	others := c.listOtherStores().Where(func(n deploy.Node) bool { return !n.Offline })
	if c.systemd == nil {
		return others.Without(c.State().Running)
	}
	// The lock of a store also shows a TiKV that was started by hand.
	c.systemd.AskUnits(ctx, others)
	others = others.Without(c.State().Running)
	c.look(ctx, others, openStore)
	return others.Where(func(n deploy.Node) bool { return !c.Sight(n).Runs })
}

// otherStores implements repair.Others.
type otherStores struct{ c *Cluster }

func (o otherStores) Connect() []rpc.Client {
	stores, _ := o.c.env.Connect(o.c.listOtherStores().Dirs())
	return stores
}

func (o otherStores) ReadPD(ctx context.Context) pdstate.ClusterState {
	return o.c.ReadPDSummary(ctx)
}
