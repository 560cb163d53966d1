package readcmd

import (
	"context"
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/ops"
	"github.com/tikv-repair/tikv-repair/internal/ops/pdclient"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume/steps"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// resume holds GC until the rows of a rewind are saved. This file leads the later commands to that
// service safe point.

// AskHold sends a query to the PD of some stores: that of their deployment, or the one that a
// running TiKV uses, or the one that resume has used for these directories. None of these ways
// leads from a copy to the PD of its original.
func (a *App) AskHold(ctx context.Context, dirs []string, q pdclient.HoldQuery) (expires int64,
	err error) {
	if t := a.Nodes.Cluster; t != nil && containsAll(slices.Concat(a.Nodes.Stores, a.Nodes.PDs),
		dirs) {
		return t.AskHold(ctx, q)
	}
	err = errors.New("no running store tells its address")
	if running := a.listRunning(ctx, dirs); len(running) > 0 {
		if expires, err = ops.AskHoldOfStore.Of(ctx, running[0], q); err == nil {
			return expires, nil
		}
	}
	if way := resume.FindPD(a.FS, a.CacheDir, a.names(dirs)); way.URL != "" {
		return ops.AskHoldAt(ctx, a.FS, q, way)
	}
	return 0, err
}

// listRunning returns the stores among dirs on which TiKV runs.
func (a *App) listRunning(ctx context.Context, dirs []string) []rpc.Client {
	stores := a.AtAll(a.TryReach(dirs))
	seen := steps.Dirs{Stores: stores}.Glance(ctx)
	return slices.DeleteFunc(stores, func(s rpc.Client) bool { return !seen[s.Dir()].Runs })
}

// ReleaseGC deletes the service safe point of a rewind, if PD has one. A failure is no error,
// because that point expires. Before resume, it is even usual that PD does not answer.
func (a *App) ReleaseGC(ctx context.Context, dirs []string, repairID string) {
	expires, err := a.AskHold(ctx, dirs, pdclient.HoldQuery{RepairID: repairID, Release: true})
	if err == nil && expires != 0 {
		a.Say("GC no longer waits for the deleted rows of %s", repairID)
	} else if err != nil && len(a.listRunning(ctx, dirs)) > 0 {
		a.Warn("cannot ask PD whether GC still waits for the deleted rows: %s. Such a wait ends "+
			"within a day, or by: curl -X DELETE PD-URL/pd/api/v1/gc/safepoint/%s", errs.Reason(err),
			restart.HoldID(repairID))
	}
}
