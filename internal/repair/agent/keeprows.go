package agent

import (
	"context"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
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
		from.HasRoom, from.Plan = c.HasRoom, sc.kept
	}
	return rpc.Empty{}, a.explainStop(keptrows.Write(ctx, from, r))
}

// planKeeping decides how the undo files keep the rows of the rewind. Commit makes the links, so a
// run that continues a repair makes them, too.
func (sc *storeChange) planKeeping() error {
	plan := func(mustCopy bool) keptrows.Plan {
		mustCopy = mustCopy || sc.heal != nil
		return keptrows.NewPlan(sc.Store, sc.Change.Effect, sc.entryBytes, mustCopy)
	}
	sc.kept = plan(sc.copiesRows)
	if sc.Tx != nil { // the first run may have had other flags
		sc.kept.Links = plan(false).Links
	}
	links, err := fsys.Existing(sc.Store.FS, sc.kept.Links) // a blob file may be missing
	sc.Change.Save = append(sc.Change.Save, links...)
	return err
}
