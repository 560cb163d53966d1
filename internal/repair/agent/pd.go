package agent

import (
	"context"
	"time"

	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/repair/clean"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// The calls in this file go to a data directory of PD. PD keeps its regions in region-meta, a
// LevelDB, and rejects heartbeats with an older epoch than the stored one. Repaired stores may send
// such epochs. So a repair moves region-meta aside, and PD learns the regions from the heartbeats.

// HasRegionMeta takes a plan id. It tells whether that repair has yet to move region-meta, or to
// finish an interrupted move.
var HasRegionMeta = rpc.New("pd/has-region-meta", (*agent).hasRegionMeta)

func (a *agent) hasRegionMeta(_ context.Context, planID string) (bool, error) {
	return clean.HasRegionMeta(a.fs, a.dir, planID), nil
}

// Stamp identifies a repair in its undo files: the plan, the version of this tool, and the time.
type Stamp struct {
	PlanID, Version string
	Now             time.Time
}

// SetMetaAside moves region-meta into the undo files of a repair. A second call does nothing.
var SetMetaAside = rpc.New("pd/set-aside", (*agent).setMetaAside)

func (a *agent) setMetaAside(_ context.Context, r Stamp) (rpc.Empty, error) {
	return rpc.Empty{}, clean.RegionMetaOf(a.fs, a.dir, r.PlanID, r.Version, r.Now)
}

// Unshare gives a stopped store or PD its own copies of the files that a linked copy shares, and
// that the server writes in place. If there are none, it takes no lock.
var Unshare = rpc.New("store/unshare", (*agent).unshare)

func (a *agent) unshare(context.Context, rpc.Empty) (_ rpc.Empty, err error) {
	if linked, err := engine.FindLinked(a.fs, a.dir, nil); err != nil || linked == nil {
		return rpc.Empty{}, err
	}
	layout, locks, err := commit.LockDir(a.fs, a.dir, a.host.Scan.Overrides, fsys.LockExclusive)
	if err != nil {
		return rpc.Empty{}, err
	}
	defer locks.Close()
	return rpc.Empty{}, engine.Unshare(a.fs, a.dir, layout)
}
