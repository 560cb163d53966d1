package compare

import (
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Problems returns the problems that the comparison of the replicas has found, in this order:
//   - OldPD: a store has a commit after the last timestamp of the given PD.
//   - Ingests: a replica has yet to receive an entry, and has lost the file that it ingests.
//   - Rewind: only some stores were rewound. That explains differences, so the list ends here.
//   - Forks: two logs differ in an entry that a third replica has yet to receive.
//   - Differences: replicas differ, and known damage does not explain that.
func (r *Examination) Problems() (out []problem.Problem) {
	if r.Replicas != nil && r.Replicas.OldPD != nil {
		out = append(out, r.Replicas.OldPD)
	}
	for _, p := range r.Ingests {
		out = append(out, p)
	}
	if r.Rewind != nil {
		return append(out, r.Rewind)
	}
	for _, f := range r.Forks {
		out = append(out, f.Conflict)
	}
	for _, d := range r.Differences {
		if p := d.Problem(); p != nil {
			out = append(out, p)
		}
	}
	return out
}

// Regions returns the problems of the regions' ranges and peers, as check finds them: on each
// store, and on all stores together.
func (r *Examination) Regions() []problem.Problem {
	var stores []*check.CheckResult
	var out []problem.Problem
	for _, m := range r.members {
		s := checkRegionsOf(m)
		stores, out = append(stores, s), append(out, s.Problems...)
	}
	const failedStores = 0
	return append(out, check.CheckTogether(stores, failedStores).Problems...)
}

// checkRegionsOf checks the region records of one store.
func checkRegionsOf(m *cluster.Member) *check.CheckResult {
	var regions []scan.Region
	// An unapplied entry may be a split. So the check must know the regions with such entries, and
	// the children of splits that were applied only in memory.
	var maybeSplitting []raftstate.Region
	for _, replica := range m.Replicas {
		regions = append(regions, scan.Region{ID: replica.Region.ID,
			State: raftstate.RegionLocalState{State: replica.State, Region: replica.Region}})
		hasUnappliedEntries := replica.Last > replica.Index
		if hasUnappliedEntries {
			maybeSplitting = append(maybeSplitting, replica.Region)
		}
		maybeSplitting = append(maybeSplitting, replica.Children...)
	}
	identity := raftstate.StoreIdent{ClusterID: m.ClusterID, StoreID: m.StoreID}
	return check.OfRegions(m.Dir(), identity, regions, maybeSplitting)
}
