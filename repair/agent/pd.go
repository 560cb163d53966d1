package agent

import (
	"context"
	"time"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/repair/clean"
)

// The calls in this file go to a data directory of PD. PD keeps its regions in region-meta, a
// LevelDB, and rejects heartbeats with an older epoch than the stored one. Repaired stores may send
// such epochs. So a repair moves region-meta aside, and PD learns the regions from the heartbeats.

// HasRegionMeta takes a plan id. It tells whether that repair has yet to move region-meta, or to
// finish an interrupted move.
var HasRegionMeta = ask.New("pd/has-region-meta", (*agent).hasRegionMeta)

func (a *agent) hasRegionMeta(_ context.Context, planID string) (bool, error) {
	return clean.HasRegionMeta(a.fs, a.dir, planID), nil
}

// Stamp identifies a repair in its backup: the plan, the version of this tool, and the time.
type Stamp struct {
	PlanID, Version string
	Now             time.Time
}

// SetMetaAside moves region-meta into the backup of a repair. A second call does nothing.
var SetMetaAside = ask.New("pd/set-aside", (*agent).setMetaAside)

func (a *agent) setMetaAside(_ context.Context, r Stamp) (ask.None, error) {
	return ask.None{}, clean.RegionMetaOf(a.fs, a.dir, r.PlanID, r.Version, r.Now)
}
