// Package admission foretells which stores and regions PD would refuse, from its records and from
// the disks. docs/start.md has the rules, and docs/limits.md what they cannot see.
//
// The rules are those of tikv/pd v8.5.7: server/grpc_service.go PutStore, server/cluster/cluster.go
// putStoreImpl and checkStores, and pkg/core/region.go PreCheckPutRegion. The package is pure.
package admission

import (
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Store is a data directory, and how TiKV would register it.
type Store struct {
	Dir           string
	ID, ClusterID uint64
	Address       string // "": unknown
	Labels        map[string]string
	// Replicas are its live replicas. Ahead are the descriptors that they get from their unapplied
	// entries.
	Replicas, Ahead []*raftstate.Region
	// LastIndexes has the end of each raft log, by region.
	LastIndexes map[uint64]uint64
	// Survivors are the stores that its last recover has kept; nil if there was none.
	Survivors []uint64
}

func (s Store) hasGivenUp(store uint64) bool {
	return len(s.Survivors) > 0 && !slices.Contains(s.Survivors, store)
}

// Facts are the input of Check.
type Facts struct {
	PD *pdstate.ClusterState
	// Regions are those that PD remembers. They count only with KnowsRegions.
	Regions      []raftstate.Region
	KnowsRegions bool
	// Served are those that have a leader while TiKV runs. Its files may lag behind them.
	Served map[uint64]bool
	// Stores have the cluster id of PD, and Foreign have another one.
	Stores, Foreign []Store
	// AllGiven: no store is missing. Current: the stores have each committed log entry, because
	// they are a quorum of each region, and are not damaged.
	AllGiven, Current bool
	// AwaitsResume: a repair is done. resume will deal with the marker and with tombstones.
	AwaitsResume bool
}

// Result has the refusals, and their cures.
type Result struct {
	Problems []problem.Problem
	// Unmoved are the stores that must start once under the marker, to take the cluster id of PD.
	// If there are any, all other cures have to wait.
	Unmoved []Store
	// Forget are the stores whose records PD must lose. They then register anew. Returning are
	// those among them that PD has removed.
	Forget, Returning []uint64
	// Removed are the directories of the stores that PD has removed, and that must stay down.
	Removed []string
	// DeleteMarker and AcceptAnyLabels are changes of PD.
	DeleteMarker, AcceptAnyLabels bool
	// Older is set if PD would reject the heartbeats of regions. It must then lose its regions.
	Older *problem.StoresBehindPD
}

// Marker is set by BR's restore of volume snapshots. A TiKV that starts under it takes the cluster
// id of PD, and holds no election (tikv/tikv v8.5.7 components/snap_recovery/src/init_cluster.rs).
const Marker = "snapshot-recovering"

// Check applies PD's rules.
func Check(f Facts) (r Result) {
	if !f.AwaitsResume {
		r.checkMarker(f)
		if len(r.Unmoved) > 0 {
			return r
		}
		r.checkRemovals(f)
		r.checkEpochs(f)
	}
	starting := slices.DeleteFunc(slices.Clone(f.Stores),
		func(s Store) bool { return slices.Contains(r.Removed, s.Dir) })
	for _, s := range starting {
		r.checkAddress(f, s, starting)
	}
	for _, s := range starting {
		r.checkLabels(f.PD, s)
	}
	return r
}

func (r *Result) checkMarker(f Facts) {
	if !slices.Contains(f.PD.Markers, Marker) {
		return
	}
	p := new(problem.PDRecovering)
	for _, s := range f.Foreign {
		if isOfSameCluster(s, f.Stores) {
			r.Unmoved, p.Dirs = append(r.Unmoved, s), append(p.Dirs, s.Dir)
		}
	}
	r.Problems, r.DeleteMarker = append(r.Problems, p), len(r.Unmoved) == 0
}

// isOfSameCluster tells whether s belongs to the other stores despite its cluster id: it is none of
// them, and has a replica with exactly the descriptor of one of theirs.
func isOfSameCluster(s Store, others []Store) (same bool) {
	if hasStore(others, s.ID) {
		return false
	}
	eachOverlap(replicasOf(s), replicasOf(others...),
		func(a, b replica) { same = same || a.Equal(*b.Region) })
	return same
}

func hasStore(stores []Store, id uint64) bool {
	return slices.ContainsFunc(stores, func(s Store) bool { return s.ID == id })
}

// findRecord returns PD's record of a store; zero if it has none.
func findRecord(pd *pdstate.ClusterState, id uint64) pdstate.Store {
	if i := slices.IndexFunc(pd.Stores, func(s pdstate.Store) bool { return s.ID == id }); i >= 0 {
		return pd.Stores[i]
	}
	return pdstate.Store{}
}

// checkAddress finds another store that PD knows at the address of s. If that one starts at a new
// address, PD can forget its old one. A missing store keeps its record: PD has to replace its
// replicas.
func (r *Result) checkAddress(f Facts, s Store, starting []Store) {
	for _, holder := range f.PD.Stores {
		resumeRemovesIt := f.AwaitsResume && s.hasGivenUp(holder.ID)
		isFree := holder.State == pdstate.StoreTombstone || holder.Destroyed || resumeRemovesIt
		if s.Address == "" || holder.Address != s.Address || holder.ID == s.ID || isFree {
			continue
		}
		r.Problems = append(r.Problems, &problem.AddressTaken{Store: s.ID, Dir: s.Dir,
			Address: s.Address, OldAddress: findRecord(f.PD, s.ID).Address, Holder: holder.ID})
		hasMoved := func(o Store) bool { return o.ID == holder.ID && o.Address != s.Address }
		if slices.ContainsFunc(starting, hasMoved) && !slices.Contains(r.Forget, holder.ID) {
			r.Forget = append(r.Forget, holder.ID)
		}
	}
}

// checkLabels applies strictly-match-label. PD merges the labels of a store into its record.
func (r *Result) checkLabels(pd *pdstate.ClusterState, s Store) {
	labels := map[string]string{}
	if !slices.Contains(r.Forget, s.ID) {
		maps.Copy(labels, findRecord(pd, s.ID).Labels)
	}
	maps.Copy(labels, s.Labels)
	if !pd.StrictLabels || labels[restart.LostLabel] != "" { // resume bars that store on purpose
		return
	}
	p := &problem.StoreLabels{Store: s.ID, Dir: s.Dir}
	for _, key := range pd.LocationLabels {
		if labels[key] == "" {
			p.Missing = append(p.Missing, key)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		if key != "engine" && !slices.Contains(pd.LocationLabels, key) {
			p.Unknown = append(p.Unknown, key)
		}
	}
	if len(p.Missing)+len(p.Unknown) > 0 {
		r.Problems, r.AcceptAnyLabels = append(r.Problems, p), true
	}
}
