package agent

import (
	"context"

	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows/keptrows"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// KeepRows completes the undo files, so that the rows which the rewind deletes can be read from
// them. It comes between Fence and Commit, while the store is part of a cluster.Cluster.
var KeepRows = rpc.New("store/keep-rows", (*agent).keepRows)

func (a *agent) keepRows(ctx context.Context, r keptrows.Request) (rpc.Empty, error) {
	sc := a.change
	rows, _ := rpc.State[*cluster.Local](a.local) // Prepare has attached it
	from := keptrows.Source{Store: sc.Store, Rows: rows, Tx: sc.Tx, T: sc.plan.ToTS,
		HasRoom: func(context.Context) (bool, error) { return true, nil }}
	if c := sc.Change; c != nil {
		from.HasRoom = c.HasRoom
		if sc.storePlan.Rewind && sc.heal == nil {
			from.Effect = c.Effect
		}
	}
	return rpc.Empty{}, a.explainStop(keptrows.Write(ctx, from, r))
}
