package agent

import (
	"context"
	"time"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/repair/clean"
)

// HasRegionMeta tells whether SetMetaAside has work to do for the plan with an id.
var HasRegionMeta = ask.New("pd/has-region-meta", (*agent).hasRegionMeta)

func (a *agent) hasRegionMeta(_ context.Context, planID string) (bool, error) {
	return clean.HasRegionMeta(a.fs, a.dir, planID), nil
}

// Stamp names a repair.
type Stamp struct {
	PlanID, Version string
	Now             time.Time
}

// SetMetaAside moves region-meta into the backup of a repair. A second call does nothing.
var SetMetaAside = ask.New("pd/set-aside", (*agent).setMetaAside)

func (a *agent) setMetaAside(_ context.Context, r Stamp) (ask.None, error) {
	return ask.None{}, clean.RegionMetaOf(a.fs, a.dir, r.PlanID, r.Version, r.Now)
}
