package check

import (
	"bytes"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file finds three problems by comparing the stores with the data of PD: orphaned replicas,
// new stores that PD has not accepted, and a GC that does not advance.
//
// In a pd.Evidence, Unknown selects the store ids that PD does not know. Damaged is a
// description of PD's damage, or "". TSOFloor lies above all timestamps that PD has given out, and
// serves as the present time.

// findOrphans reports the replicas whose other peers are all on stores that PD does not know. No
// peer can tell such a replica that it was removed.
//
// It reports nothing if PD is damaged, or does not know one of the given stores. PD may then have
// lost records.
func findOrphans(e *pd.Evidence, stores []*CheckResult) (out []problem.Problem) {
	for _, s := range stores {
		if s.ClusterID != e.ClusterID {
			continue
		}
		if e.Damaged != "" || len(e.Unknown([]uint64{s.StoreID})) > 0 {
			return nil
		}
		out = append(out, findOrphansOn(e, s)...)
	}
	return out
}

// findOrphansOn is findOrphans for one store. Replicas in the same situation share a problem.
func findOrphansOn(e *pd.Evidence, s *CheckResult) (out []problem.Problem) {
	var all []*problem.OrphanRegion // one for each set of other stores
	for _, r := range s.regions {
		d := r.State.Region
		others := slices.Sorted(slices.Values(d.OtherStores(s.StoreID)))
		if !r.Live() || len(others) == 0 || len(e.Unknown(others)) < len(others) {
			continue
		}
		superseded := isSuperseded(e.Regions, d, s.StoreID)
		i := slices.IndexFunc(all, func(p *problem.OrphanRegion) bool {
			return p.Superseded == superseded && slices.Equal(p.Unknown, others)
		})
		if i < 0 {
			p := &problem.OrphanRegion{Store: s.StoreID, Dir: s.Dir, Unknown: others,
				Superseded: superseded}
			i = len(all)
			all = append(all, p)
			out = append(out, p)
		}
		all[i].Regions = append(all[i].Regions, r.ID)
	}
	return out
}

// findNewStores returns a problem for each store that has no region, and that an intact PD does not
// know. TiKV creates such a store when it starts on an empty directory. PD refuses the new store as
// long as an old one has the same address.
func findNewStores(e *pd.Evidence, stores []*CheckResult) (out []problem.Problem) {
	for _, s := range stores {
		if s.ClusterID == e.ClusterID && e.Damaged == "" && s.regionsRead && len(s.regions) == 0 &&
			len(e.Unknown([]uint64{s.StoreID})) > 0 {
			out = append(out, describeNewStore(e, s))
		}
	}
	return out
}

// describeNewStore also looks for an old store at the address of s.
func describeNewStore(e *pd.Evidence, s *CheckResult) *problem.NewStore {
	p := &problem.NewStore{Store: s.StoreID, Dir: s.Dir, Address: s.Address}
	for _, old := range e.ClusterState.Stores {
		if old.Address == s.Address && old.State != pdstate.StoreTombstone {
			p.OldStore = old.ID
		}
	}
	return p
}

// isSuperseded tells whether PD has newer regions for all keys of the replica old, which is on the
// given store. known are the regions of PD, sorted by start key.
func isSuperseded(known []raftstate.Region, old raftstate.Region, store uint64) bool {
	from := old.StartKey // newer regions have all keys of the replica before this one
	for _, r := range known {
		_, here := r.PeerOn(store)
		// Either another region has a higher version, or the same region has since left the store.
		replaced := r.ID != old.ID && r.Epoch.Version > old.Epoch.Version
		movedAway := r.ID == old.ID && !here && replicastate.CompareEpoch(r.Epoch, old.Epoch) > 0
		newer := replaced || movedAway
		containsFrom := bytes.Compare(r.StartKey, from) <= 0 &&
			keyrange.StartBeforeEnd(from, r.EndKey)
		if !newer || !containsFrom {
			continue
		}
		if keyrange.CompareEnds(r.EndKey, old.EndKey) >= 0 {
			return true
		}
		from = r.EndKey
	}
	return false
}

// maxGCLag is how far the GC safe point may lag before StalledGC reports it. TiDB's default is ten
// minutes.
const maxGCLag = 24 * time.Hour

// StalledGC returns a problem if the GC safe point is a day or more behind the last timestamp of
// PD. It also does if the safe point is 0: GC has never run. It returns nil otherwise, and if the
// safe point is not known.
func StalledGC(e *pd.Evidence) *problem.GCStalled {
	p := &problem.GCStalled{SafePoint: e.SafePoint.TS}
	ranRecently := p.SafePoint != 0 && e.TSOFloor.Time().Sub(p.SafePoint.Time()) < maxGCLag
	if !e.SafePointKnown || ranRecently {
		return nil
	}
	// Name the services that hold GC back: their own safe point is at most one tick above that of
	// GC. gc_worker is GC itself.
	for _, s := range e.ServiceSafePoints {
		if s.ServiceID != "gc_worker" && p.SafePoint != 0 && s.TS <= p.SafePoint+1 {
			p.Services = append(p.Services, s.ServiceID)
		}
	}
	return p
}

// stalledGCProblems returns the problem of StalledGC, with two exceptions. In a cluster that is
// known to be younger than a day, GC may not have run yet. And stores without write records have no
// versions to collect.
func stalledGCProblems(e *pd.Evidence, k *pd.MemberState, stores []*CheckResult) []problem.Problem {
	born, err := time.Parse(time.RFC3339, k.BootstrapTime)
	knownYoung := err == nil && e.TSOFloor.Time().Sub(born) < maxGCLag
	hasWrites := slices.ContainsFunc(stores, func(s *CheckResult) bool {
		return s.Counts.Writes > 0
	})
	p := StalledGC(e)
	if p == nil || knownYoung || !hasWrites {
		return nil
	}
	return []problem.Problem{p}
}
