package report

import (
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// PDReport holds the facts from a PD directory or from PD's API.
type PDReport struct {
	Kind   string `json:"kind"` // LinePD
	Format int    `json:"format"`
	Tool   string `json:"tool"`

	ClusterID uint64 `json:"cluster_id"`
	// SafePoint is the highest GC safe point found; 0: none. SafePointUnsure is true if a higher
	// one may be lost. GCNeverRan is true if there never was a safe point, so that GC has deleted
	// nothing. SafePointSource says where these facts come from.
	//
	// Invariant: GCNeverRan ⇒ SafePoint = 0 and not SafePointUnsure.
	SafePoint       mvcc.TS `json:"safe_point,omitempty"`
	SafePointUnsure bool    `json:"safe_point_unsure,omitempty"`
	GCNeverRan      bool    `json:"gc_never_ran,omitempty"`
	SafePointSource string  `json:"safe_point_source,omitempty"`
	// LocksResolved is the lowest certain safe point: GC has resolved all locks with an earlier
	// start_ts. 0: none is certain.
	LocksResolved mvcc.TS `json:"locks_resolved_ts,omitempty"`
	// MinResolvedTS is the last min-resolved-ts of the cluster. ConsistentTS is the last
	// min-resolved-ts up to which the data are proven to be complete: after a switch to async, an
	// earlier one. 0: nothing is proven. ConsistentWhy gives the reason in both cases.
	MinResolvedTS mvcc.TS `json:"min_resolved_ts,omitempty"`
	ConsistentTS  mvcc.TS `json:"consistent_ts,omitempty"`
	ConsistentWhy string  `json:"consistent_reason,omitempty"`
	TSO           mvcc.TS `json:"tso,omitempty"` // PD allocated no timestamp above it
	TSOSource     string  `json:"tso_source,omitempty"`
	AllocID       uint64  `json:"alloc_id,omitempty"` // PD allocated no id above it

	ServiceSafePoints []ServiceSafePoint `json:"service_safe_points,omitempty"`
	Stores            []pdstate.Store    `json:"stores,omitempty"`
	// Regions are the descriptors with the highest known epoch, by id.
	Regions []raftstate.Region `json:"regions,omitempty"`
	// DRState is the state of DR Auto-Sync: sync, async_wait, async or sync_recover. unknown: DR
	// Auto-Sync is on, but its state is lost. "": it is not in use.
	DRState   string `json:"dr_state,omitempty"`
	DRStateID uint64 `json:"dr_state_id,omitempty"`
	// DRReserve says why a later state may be lost; "": DRState is the last state.
	DRReserve string `json:"dr_state_reserve,omitempty"`
	DataDir   string `json:"data_dir,omitempty"` // one for each member, separated by commas

	// LowSpaceRatio is PD's setting; 0: unknown.
	LowSpaceRatio float64 `json:"low_space_ratio,omitempty"`

	// Left holds what the steps after a repair need; nil: unknown.
	Left *pdstate.ClusterState `json:"left,omitempty"`
}

// ServiceSafePoint is one entry of PD's list.
type ServiceSafePoint struct {
	Service   string  `json:"service_id"`
	SafePoint mvcc.TS `json:"safe_point"`
	Expires   int64   `json:"expired_at,omitempty"` // Unix seconds
}

// AboveMinResolved returns a problem if PD does not prove that the data are complete at t. It
// returns nil if PD proves it, or if ConsistentTS is 0 and DR Auto-Sync is not in use.
func (p *PDReport) AboveMinResolved(t mvcc.TS) *problem.AboveMinResolved {
	switch {
	case p.ConsistentTS != 0 && t > p.ConsistentTS:
		return &problem.AboveMinResolved{T: t, MinResolved: p.ConsistentTS, Source: p.ConsistentWhy}
	case p.ConsistentTS == 0 && p.DRState != "":
		return &problem.AboveMinResolved{T: t, Source: p.ConsistentWhy}
	}
	return nil
}
