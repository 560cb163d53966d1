package repair

import (
	"context"
	"errors"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// region-meta is the database in PD's data directory that has the descriptors of all regions. PD
// rejects a region whose epoch is older than the one stored there. So a repair moves region-meta of
// the given PD directories into undo files, and undo moves it back.
//
// region-meta is only a cache, so a failed move does not fail the repair. resume later finds out
// whether the old descriptors are in the way.

// findMetas finds the directories of PD that have a region-meta. It keeps them in d.pdsWithMeta for
// setMetaAside, and returns their names.
func (d *driver) findMetas(ctx context.Context) (dirs []string, err error) {
	has, err := askEach(ctx, d.options.PDDirs, rpc.InTurn, agent.HasRegionMeta, d.plan.PlanID)
	for i, p := range d.options.PDDirs {
		if has[i] {
			d.pdsWithMeta, dirs = append(d.pdsWithMeta, p), append(dirs, p.Dir())
		}
	}
	return dirs, err
}

// setMetaAside moves region-meta away in each directory that findMetas has found. A failure is only
// a warning, unless the run is interrupted or the host is unreachable.
// Before that, each directory of PD gets its own copies of the files that a linked copy shares.
func (d *driver) setMetaAside(ctx context.Context) error {
	for _, p := range d.options.PDDirs {
		if err := agent.Unshare.Do(ctx, p, rpc.Empty{}); err != nil {
			return err
		}
	}
	for _, p := range d.pdsWithMeta {
		d.options.Step("setting PD's region cache (region-meta) aside: %s", p.Dir())
		err := agent.SetMetaAside.Do(ctx, p,
			agent.Stamp{PlanID: d.plan.PlanID, Version: d.options.Version, Now: d.options.Now})
		if errors.Is(err, errs.ErrInterrupted) || transport.Unreachable(err) || ctx.Err() != nil {
			return err
		}
		if err != nil {
			d.options.Say("warning: region-meta stays: %v. Before you start PD: %s", err,
				hint.Say("`clean %D`", p.Dir()))
		}
	}
	return nil
}
