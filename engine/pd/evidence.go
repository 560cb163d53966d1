package pd

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Evidence is what the directories of one stopped PD prove, for the decisions of a repair. It
// combines several members: for values that only grow, it has the largest one.
type Evidence struct {
	pdstate.ClusterState

	// SafePoint is the highest safe point that GC may have used. SafePointKnown is false if a
	// higher one may be lost, or if none was found although GC may have run. SafePointWhy gives the
	// reason in each case.
	SafePoint         Timestamp
	SafePointKnown    bool
	SafePointWhy      string
	ServiceSafePoints []ServiceSafePoint
	// LocksResolved is the lowest certain safe point: GC has resolved all locks with an earlier
	// start_ts. 0: none is certain.
	LocksResolved mvcc.TS

	// TSOFloor is larger than every timestamp that PD gave out; 0: unknown.
	TSOFloor       mvcc.TS
	TSOFloorSource Source

	// Regions has the newest descriptor of each region, by start key, with the highest conf_ver and
	// version of all its records: one member can know the higher conf_ver, another one the higher
	// version. PD may have missed newer epochs.
	Regions []raftstate.Region

	// MinResolvedTS is the min-resolved-ts of the cluster; nil: unknown. PD does not save the
	// values of single stores.
	MinResolvedTS *Timestamp
	// ConsistentTS is the latest timestamp at which one site alone is proven to be consistent. It
	// is MinResolvedTS, or an earlier value of it if PD had switched to async. Nil: there is no
	// proof for any timestamp. ConsistentWhy gives the reason in both cases.
	ConsistentTS  *Timestamp
	ConsistentWhy string
	// DR is the replication state with the highest id; nil if DR Auto-Sync was never on.
	DR     *DRRecord
	DRMode string
}

// Join compares and combines members. The error has class ErrUsage if they belong to different
// clusters.
func Join(ks []*MemberState) (Comparison, *Evidence, error) {
	for _, k := range ks {
		if k.ClusterID.Value != ks[0].ClusterID.Value {
			return Comparison{}, nil, &errs.Error{Class: errs.ErrUsage, Op: "read PD", Path: k.Dir,
				Reason: fmt.Sprintf("this is a PD of cluster %d, %s one of cluster %d",
					k.ClusterID.Value, ks[0].Dir, ks[0].ClusterID.Value),
				Advice: hint.Words("pass directories of one cluster")}
		}
	}
	c := compare(ks)
	newest := c.newestOf(ks)
	e := &Evidence{ClusterState: c.summary(ks), SafePoint: newest.GC.SafePoint,
		SafePointKnown: newest.GC.Known, SafePointWhy: newest.GC.Reason,
		ServiceSafePoints: newest.GC.Services, MinResolvedTS: newest.MinResolvedTS,
		DR: newest.DR.Last, DRMode: newest.DR.Mode}
	// Use only the newest member: revisions are in order within one log only.
	e.ConsistentTS, e.ConsistentWhy = newest.ConsistentTS()
	// For the other values, take the highest that any member has.
	var records []raftstate.Region
	for _, k := range ks {
		if k.GC.SafePoint.TS > e.SafePoint.TS {
			e.SafePoint = k.GC.SafePoint
		}
		e.LocksResolved = max(e.LocksResolved, k.locksResolved())
		if k.MinResolvedTS != nil && (e.MinResolvedTS == nil ||
			k.MinResolvedTS.TS > e.MinResolvedTS.TS) {
			e.MinResolvedTS = k.MinResolvedTS
		}
		if floor, from := k.TSOFloor(); floor > e.TSOFloor {
			e.TSOFloor, e.TSOFloorSource = floor, from
		}
		if k.DR.Last != nil && (e.DR == nil || k.DR.Last.StateID > e.DR.StateID) {
			e.DR = k.DR.Last
		}
		records = append(records, k.Regions()...)
	}
	e.Regions = newestRegions(records)
	e.GCSafePoint = e.SafePoint.TS
	return c, e, nil
}

// newestRegions merges the descriptors of all members into Evidence.Regions: one for each region.
func newestRegions(records []raftstate.Region) []raftstate.Region {
	newest, epochs := map[uint64]raftstate.Region{}, map[uint64]raftstate.Epoch{}
	for _, r := range records {
		h := epochs[r.ID]
		epochs[r.ID] = raftstate.Epoch{ConfVer: max(h.ConfVer, r.Epoch.ConfVer),
			Version: max(h.Version, r.Epoch.Version)}
		best, seen := newest[r.ID]
		order := cmp.Or(cmp.Compare(r.Epoch.Version, best.Epoch.Version),
			cmp.Compare(r.Epoch.ConfVer, best.Epoch.ConfVer))
		if !seen || order > 0 {
			newest[r.ID] = r
		}
	}
	out := slices.SortedFunc(maps.Values(newest), func(a, b raftstate.Region) int {
		return cmp.Or(bytes.Compare(a.StartKey, b.StartKey), cmp.Compare(a.ID, b.ID))
	})
	for i := range out {
		out[i].Epoch = epochs[out[i].ID]
	}
	return out
}

// Reserve returns a caveat for the operator: why PD may have had a later replication state than DR.
// The caveat is empty if DR is nil or is the last state.
func (e *Evidence) Reserve() string {
	if e.DR == nil {
		return ""
	}
	var parts []string
	if e.DR.Source.Certainty == Copied {
		parts = append(parts, "the newest record is the file DR_STATE, which PD writes without "+
			"fsync and as best effort")
	}
	if e.Split != nil {
		parts = append(parts, e.Split.String())
	} else if !e.Majority() {
		parts = append(parts, fmt.Sprintf("%d of %d voting PD members were specified: a later "+
			"switch may not have reached them", e.Given, e.Voters))
	}
	if e.Damaged != "" {
		parts = append(parts, "etcd's database is damaged: a later switch may be lost")
	}
	if len(parts) == 0 {
		return ""
	}
	return fmt.Sprintf("state id %d may not be the last state: %s", e.DR.StateID,
		strings.Join(parts, "; "))
}
