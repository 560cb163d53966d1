package collect

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// drAutoSync is PD's replication mode for two sites.
const drAutoSync = "dr-auto-sync"

// FromPD returns the report of a PD for the planner. e is the joined evidence of all directories of
// the PD cluster; tool is the version of tikv-repair.
func FromPD(e *pd.Evidence, tool string) *report.PDReport {
	p := &report.PDReport{
		Kind: report.LinePD, Format: report.ReportFormat, Tool: tool, ClusterID: e.ClusterID,
		SafePoint: e.SafePoint.TS, SafePointUnsure: !e.SafePointKnown,
		GCNeverRan:      e.SafePointKnown && e.SafePoint.TS == 0,
		SafePointSource: fmt.Sprintf("from PD: %s; %s", e.SafePointWhy, e.SafePoint.Source),
		ConsistentWhy:   e.ConsistentWhy, TSO: e.TSOFloor, AllocID: e.AllocID.Value,
		DataDir: strings.Join(e.Dirs, ","), Left: &e.ClusterState,
		Stores: slices.Clone(e.Stores), LocksResolved: e.LocksResolved,
		LowSpaceRatio: e.LowSpaceRatio,
	}
	if e.TSOFloor != 0 {
		p.TSOSource = e.TSOFloorSource.String()
	}
	if t := e.MinResolvedTS; t != nil {
		p.MinResolvedTS = t.TS
	}
	if t := e.ConsistentTS; t != nil {
		p.ConsistentTS = t.TS
	}
	if e.DRMode == drAutoSync {
		p.DRState = "unknown"
		if e.DR != nil {
			p.DRState, p.DRStateID, p.DRReserve = e.DR.State, e.DR.StateID, e.Reserve()
		}
	}
	for _, s := range e.ServiceSafePoints {
		p.ServiceSafePoints = append(p.ServiceSafePoints,
			report.ServiceSafePoint{Service: s.ServiceID, SafePoint: s.TS, Expires: s.ExpiredAt})
	}
	for _, r := range e.Regions {
		r.Peers = slices.Clone(r.Peers)
		p.Regions = append(p.Regions, r)
	}
	slices.SortFunc(p.Stores, func(a, b pdstate.Store) int { return cmp.Compare(a.ID, b.ID) })
	return p
}
