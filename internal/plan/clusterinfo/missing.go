package clusterinfo

import (
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// A store without a report may have newer data than all others. This file finds such stores, and
// normally makes a problem of each.
//
// The exception is a rewind of a single store without its cluster (Alone). Its problems say instead
// that the replicas will differ, and which unapplied entries stay in the logs.

// findMissing fills f.missing with the stores that a region or PD lists, and that owe a report.
func (f *Info) findMissing(s *regionSurvey) {
	excused := f.excusedStores()
	need := func(store uint64, regions int) {
		if f.stores[store] == nil && !excused[store] {
			f.missing[store] += regions
		}
	}
	// A store that PD knows is missing even if no region lists it.
	for _, p := range f.input.PD {
		for _, s := range p.Stores {
			need(s.ID, 0)
		}
	}
	for store, regions := range s.listed {
		need(store, regions)
	}
	// Add the regions that only PD knows. s.inPD has those of its regions that a report has, too.
	for _, r := range f.pdRegions {
		if !s.inPD[r.ID] {
			for _, p := range r.Peers {
				need(p.StoreID, 1)
			}
		}
	}
}

// excusedStores returns the stores that need no report: they are named as failed, are TiFlash, or
// were given up earlier.
func (f *Info) excusedStores() map[uint64]bool {
	excused := maps.Clone(f.abandoned)
	for _, id := range slices.Concat(f.options.FailedStores, f.options.TiFlashStores) {
		excused[id] = true
	}
	for _, p := range f.input.PD {
		for _, s := range p.Stores {
			excused[s.ID] = excused[s.ID] || s.TiFlash() || s.State == pdstate.StoreTombstone
		}
	}
	return excused
}

// Alone tells whether the plan rewinds one store without its cluster. The operator has to accept
// that the replicas on the other stores then differ.
func (f *Info) Alone() bool {
	oneStoreReported := len(f.ids) == 1
	return f.options.ToTS != 0 && oneStoreReported && len(f.missing) > 0
}

// Shared tells whether a region has a peer on a store that was not given, and the plan rewinds this
// store alone. Then the region must keep its records: the other replicas have them, too.
func (f *Info) Shared(peers []*report.PeerReport) bool {
	return f.Alone() && slices.ContainsFunc(f.Latest(peers).Peers, func(p raftstate.Peer) bool {
		return f.missing[p.StoreID] > 0
	})
}

// missingProblems returns the problems of the stores whose reports are missing.
func (f *Info) missingProblems() (out []problem.Problem) {
	missing := slices.Sorted(maps.Keys(f.missing))
	if f.Alone() {
		return f.loneRewindProblems(missing)
	}
	for _, id := range missing {
		out = append(out, &problem.MissingReport{Store: id, Regions: f.missing[id],
			Address: f.address(id)})
	}
	return out
}

// loneRewindProblems tells the operator that the replicas on the missing stores will differ. The
// rewind of one store also leaves the logs of shared regions as they are. So each replica whose
// unapplied entries have an effect (not Inert) gets a problem, too.
func (f *Info) loneRewindProblems(missing []uint64) (out []problem.Problem) {
	multiStore := &problem.MultiStore{Given: f.ids, Missing: missing}
	out = append(out, multiStore)
	for r := range f.input.Regions() {
		if len(r.Live) == 0 || !f.Shared(r.Live) {
			continue
		}
		multiStore.Regions++
		for _, p := range r.Live {
			if !p.Inert() {
				out = append(out, f.unappliedProblem(p))
			}
		}
	}
	return out
}

// unappliedProblem reports the unapplied entries that a rewind of one store alone leaves in the
// log (strategy "left"). TiKV may apply them afterwards.
//
// Versions counts data that belong to the state at T, but are not applied yet. The report only has
// sums for runs of entries, so an entire run counts if its oldest commit is at or before T.
func (f *Info) unappliedProblem(p *report.PeerReport) problem.Problem {
	x := &problem.UnappliedData{Store: p.StoreID, Region: p.RegionID, Strategy: "left",
		Applied: p.Applied, Commit: p.Commit, Last: p.Last}
	for _, run := range p.EntriesAbove(p.Applied) {
		if w := run.Write; w != nil && w.MinCommitTS != 0 && w.MinCommitTS <= f.options.ToTS {
			x.Versions += int64(w.Versions)
			mvcc.Widen(&x.MinCommitTS, &x.MaxCommitTS, w.MinCommitTS)
			mvcc.Widen(&x.MinCommitTS, &x.MaxCommitTS, w.MaxCommitTS)
		}
		// Blocked says why an entry cannot be applied offline. Such an entry is a run of its own.
		x.Opaque += int64(replicastate.Btoi(run.Blocked != ""))
	}
	return x
}

// address returns the address of a store from PD; "" if it is unknown.
func (f *Info) address(id uint64) string {
	for _, p := range f.input.PD {
		for _, s := range p.Stores {
			if s.ID == id {
				return s.Address
			}
		}
	}
	return ""
}
