package cluster

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/pdstate"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file finds the problems that concern no single region: reports that are missing or do not
// belong together, and a T that the GC safe point or PD speaks against.

const tombstone = "Tombstone" // the state of a store that PD has removed

// problems returns the problems of the stores, and what PD says against the plan.
func (f *Facts) problems() (out []problem.Problem) {
	rewind := f.options.ToTS != 0
	for _, s := range f.input.Stores {
		if s.Fenced != "" {
			out = append(out, &problem.Fenced{Store: s.StoreID, PlanID: s.Fenced})
		}
		for _, p := range s.Problems {
			out = append(out, p.At(s.StoreID))
		}
		if rewind && (s.RawData || s.APIVersion == "V1TTL") {
			out = append(out, &problem.RawData{Store: s.StoreID, APIVersion: s.APIVersion,
				Beside: s.RawBeside, Dir: s.DataDir})
		}
	}
	if rewind {
		sp, _, known := f.SafePoint()
		// With CutOff, GC may not have reached these stores. The planner then checks their files.
		if p := problem.CheckSafePoint(f.options.ToTS, sp, known); p != nil &&
			!f.CutOff(f.options.ToTS) {
			out = append(out, p)
		}
	}
	for _, p := range f.input.PD {
		for _, s := range p.Stores {
			if s.State == tombstone && f.stores[s.ID] != nil {
				out = append(out, &problem.TombstoneStore{Store: s.ID})
			}
		}
		for _, s := range f.input.Stores {
			if p.IsBehind(s) {
				out = append(out, &problem.PDBehindStore{Store: s.StoreID, Newest: s.NewestCommit,
					TSOFloor: p.TSO, Source: p.TSOSource})
			}
		}
		if above := p.AboveMinResolved(f.options.ToTS); rewind && !f.options.Consistent &&
			above != nil {
			out = append(out, above)
		}
	}
	return out
}

// SafePoint returns the highest GC safe point that the operator, the stores or PD state, and who
// states it. If known is false, sp is only a lower bound: GC may have gone further. known is true
// if the operator or a store states a safe point, or if PD is sure that it has lost no later one.
// If GC never ran, sp is 0, and known is true.
func (f *Facts) SafePoint() (sp mvcc.TS, source string, known bool) {
	note := func(ts mvcc.TS, sure bool, from string) {
		firstSure := source == "" && sure
		if firstSure || ts > sp {
			source = from
		}
		sp, known = max(sp, ts), known || sure
	}
	note(f.options.SafePoint, f.options.SafePoint != 0 ||
		f.options.GCNeverRan, "stated with --safe-point")
	for _, s := range f.input.Stores {
		note(s.SafePoint, s.SafePoint != 0, "stated with --safe-point of collect")
	}
	for _, p := range f.input.PD {
		isLatest := p.SafePoint != 0 && !p.SafePointUnsure
		note(p.SafePoint, p.GCNeverRan || isLatest, p.SafePointSource)
	}
	return sp, source, known
}

// LowestSafePoint returns the lowest GC safe point that the operator, the stores or PD state. No
// reader needs the data of an earlier time. exact is true if it equals the known result of
// SafePoint: then GC has not gone further either.
//
// For PD, it takes LocksResolved, the lowest safe point that is certain. That is 0 in a cluster
// with keyspaces, because a keyspace can have its own GC that never ran.
func (f *Facts) LowestSafePoint() (sp mvcc.TS, exact bool) {
	highest, _, known := f.SafePoint()
	sp = highest
	if f.options.SafePoint != 0 || f.options.GCNeverRan {
		sp = min(sp, f.options.SafePoint)
	}
	for _, s := range f.input.Stores {
		if s.SafePoint != 0 {
			sp = min(sp, s.SafePoint)
		}
	}
	for _, p := range f.input.PD {
		if p.SafePoint != 0 || p.GCNeverRan {
			sp = min(sp, p.LocksResolved)
		}
	}
	return sp, known && sp == highest
}

// CutOff tells whether the files of the stores, and not the GC safe point, must decide if a rewind
// to t is safe. For example, the stores were cut off from their cluster at 10:00, and PD has later
// raised the safe point to 11:00. GC may never have run on them with that safe point.
//
// CutOff is true in two cases:
//   - The safe point is above t, and stores are lost or the planner chooses T (Consistent).
//   - The safe point is unknown, and the planner chooses T.
//
// It is false without a rewind (t is 0), and for reports of older releases.
func (f *Facts) CutOff(t mvcc.TS) bool {
	sp, _, known := f.SafePoint()
	if t == 0 || !f.HasActivity() {
		return false
	}
	if sp > t {
		return f.options.Consistent || len(f.options.FailedStores) > 0
	}
	return !known && f.options.Consistent
}

// MayBeCollected tells whether the GC safe point may be above a time: it is above, it is not known,
// or only an old directory of PD states it.
func (f *Facts) MayBeCollected(t mvcc.TS) bool {
	sp, _, known := f.SafePoint()
	return sp > t || !known || f.HasOldPD()
}

// HasOldPD tells whether the safe point may be out of date. That is so if a store has commits after
// the last timestamp of a PD directory, and the options state no safe point.
func (f *Facts) HasOldPD() bool {
	return f.options.SafePoint == 0 && !f.options.GCNeverRan &&
		slices.ContainsFunc(f.input.PD, func(p *plan.PDReport) bool {
			return slices.ContainsFunc(f.input.Stores, p.IsBehind)
		})
}

// HasActivity tells whether all reports have the evidence for plan.Consistency.
func (f *Facts) HasActivity() bool {
	return !slices.ContainsFunc(f.input.Stores, func(s *plan.StoreReport) bool {
		return !s.HasActivity()
	})
}

// findMissing finds the stores without a report that a region or PD lists. Such a store may have
// newer data. A report is not needed if the store is named as failed, is TiFlash, or was given up
// earlier.
func (f *Facts) findMissing(s *regionSurvey) {
	excused := maps.Clone(f.abandoned)
	for _, id := range slices.Concat(f.options.FailedStores, f.options.TiFlashStores) {
		excused[id] = true
	}
	for _, p := range f.input.PD {
		for _, s := range p.Stores {
			excused[s.ID] = excused[s.ID] || s.TiFlash() || s.State == tombstone
		}
	}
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

// Alone tells whether the plan rewinds one store without its cluster. The operator has to accept
// that the replicas on the other stores then differ.
func (f *Facts) Alone() bool {
	return f.options.ToTS != 0 && len(f.ids) == 1 && len(f.missing) > 0
}

// Shared tells whether a region has a peer on a store that was not given, and the plan rewinds this
// store alone. Then the region must keep its records: the other replicas have them, too.
func (f *Facts) Shared(peers []*plan.PeerReport) bool {
	return f.Alone() && slices.ContainsFunc(f.Latest(peers).Peers, func(p raftstate.Peer) bool {
		return f.missing[p.StoreID] > 0
	})
}

// missingProblems returns a problem for each store whose report is missing.
//
// If the plan rewinds one store alone, it returns a single MultiStore instead. That problem tells
// the operator that the other replicas will differ. Such a plan also leaves the logs of shared
// regions as they are. So each replica whose unapplied entries have an effect (not Inert) gets a
// problem, too.
func (f *Facts) missingProblems() (out []problem.Problem) {
	missing := slices.Sorted(maps.Keys(f.missing))
	if !f.Alone() {
		for _, id := range missing {
			out = append(out, &problem.MissingReport{Store: id, Regions: f.missing[id],
				Address: f.address(id)})
		}
		return out
	}
	all := &problem.MultiStore{Given: f.ids, Missing: missing}
	out = append(out, all)
	for r := range f.input.Regions() {
		if len(r.Live) == 0 || !f.Shared(r.Live) {
			continue
		}
		all.Regions++
		for _, p := range r.Live {
			if !p.Inert() {
				out = append(out, f.unappliedProblem(p))
			}
		}
	}
	return out
}

// unappliedProblem reports the unapplied entries that a rewind of one store alone leaves: TiKV may
// apply them afterwards.
func (f *Facts) unappliedProblem(p *plan.PeerReport) problem.Problem {
	x := &problem.UnappliedData{Store: p.StoreID, Region: p.RegionID, Strategy: "left",
		Applied: p.Applied, Commit: p.Commit, Last: p.Last}
	for _, g := range p.EntriesAbove(p.Applied) {
		if w := g.Write; w != nil && w.MinCommitTS != 0 && w.MinCommitTS <= f.options.ToTS {
			x.Versions += int64(w.Versions)
			x.MinCommitTS, x.MaxCommitTS = w.MinCommitTS, w.MaxCommitTS
		}
		x.Opaque += int64(plan.Btoi(g.Blocked != ""))
	}
	return x
}

// address returns the address of a store from PD; "" if it is unknown.
func (f *Facts) address(id uint64) string {
	for _, p := range f.input.PD {
		for _, s := range p.Stores {
			if s.ID == id {
				return s.Address
			}
		}
	}
	return ""
}

// fillClusterIDs completes the reports of stores that have lost the id of their cluster. It returns
// a problem for each if no other report has the id.
func (f *Facts) fillClusterIDs() (out []problem.Problem) {
	cluster := uint64(0)
	for _, s := range f.input.Stores {
		cluster = cmp.Or(cluster, s.ClusterID)
	}
	for _, p := range f.input.PD {
		cluster = cmp.Or(cluster, p.ClusterID)
	}
	for _, s := range f.input.Stores {
		if s.ClusterID = cmp.Or(s.ClusterID, cluster); s.ClusterID == 0 {
			out = append(out, &problem.LostIdentity{Dir: s.DataDir,
				Candidates: []uint64{s.StoreID}})
		}
	}
	return out
}

// describeDuplicate says that two reports are of the same store, and which one is newer.
func describeDuplicate(a, b *plan.StoreReport) string {
	if a.DataDir == "" || a.DataDir == b.DataDir {
		return "there are two reports of this store"
	}
	if a.NewestCommit < b.NewestCommit {
		a, b = b, a
	}
	what := fmt.Sprintf("%s and %s are two copies of this store", a.DataDir, b.DataDir)
	if a.NewestCommit == b.NewestCommit {
		return what
	}
	return fmt.Sprintf("%s: the first one has writes until %s, the second one until %s", what,
		a.NewestTime, b.NewestTime)
}

// findMismatches returns why the reports do not belong together, so that there can be no plan.
func findMismatches(in plan.Input, opt plan.Options) (out []problem.Problem) {
	report := func(store uint64, format string, args ...any) {
		out = append(out,
			&problem.ReportMismatch{Store: store, Reason: fmt.Sprintf(format, args...)})
	}
	otherCluster := func(store uint64, format string, args ...any) {
		out = append(out, &problem.ReportMismatch{Store: store, OtherCluster: true,
			Reason: fmt.Sprintf(format, args...)})
	}
	const noStore = 0
	if len(in.Stores) == 0 {
		report(noStore, "there is no report of a store")
		return out
	}
	first := in.Stores[0]
	stores := map[uint64]*plan.StoreReport{}
	for _, s := range in.Stores {
		// The T of a report decides which locks it has. A report without a T is enough only if it,
		// or the plan, is for --to-ts consistent.
		servesAnyT := s.ToTS == 0 && (opt.Consistent || s.Consistent)
		switch {
		case s.ClusterID != first.ClusterID:
			otherCluster(s.StoreID, "it belongs to cluster %d, store %d belongs to cluster %d",
				s.ClusterID, first.StoreID, first.ClusterID)
		case s.StoreID == 0:
			report(noStore, "a report has no store id")
		case stores[s.StoreID] != nil:
			report(s.StoreID, "%s", describeDuplicate(stores[s.StoreID], s))
		case slices.Contains(opt.FailedStores, s.StoreID):
			report(s.StoreID,
				"--failed-stores names this store as lost, but its data directory or "+
					"report was given: leave out one of the two")
		case slices.Contains(opt.TiFlashStores, s.StoreID):
			report(s.StoreID, "the store is named as TiFlash, but there is a report of a "+
				"TiKV store with this id")
		case s.Engine != plan.EngineV1:
			out = append(out, &problem.Unsupported{Store: s.StoreID, Feature: "engine " + s.Engine,
				Reason:  "a plan cannot change a store of partitioned-raft-kv",
				Instead: problem.Step(problem.OnlineRecovery)})
		case opt.Consistent && !s.HasActivity():
			report(s.StoreID, "an older version made its report, which is not enough for --to-ts "+
				"consistent: run collect again")
		case opt.Mend == nil && s.ToTS != opt.ToTS && !servesAnyT:
			report(s.StoreID, "its report was made for T %s, but the plan is for %s: run collect "+
				"again with the same --to-ts", tsText(s.ToTS), tsText(opt.ToTS))
		}
		stores[s.StoreID] = s
	}
	for _, p := range in.PD {
		for _, id := range pdstate.TiFlashIDs(p.Stores) {
			if s := stores[id]; s != nil && s.ClusterID == p.ClusterID {
				out = append(out, &problem.TiFlashStore{Store: id, Dir: s.DataDir})
			}
		}
		if p.ClusterID != first.ClusterID && p.Left != nil && p.Left.New {
			out = append(out, &problem.PDNew{Dir: p.DataDir, ClusterID: first.ClusterID})
		} else if p.ClusterID != first.ClusterID {
			otherCluster(first.StoreID, "it belongs to cluster %d, PD belongs to cluster %d",
				first.ClusterID, p.ClusterID)
		}
	}
	for _, p := range in.Peers {
		if stores[p.StoreID] == nil {
			report(p.StoreID, "region %d is reported without the first line of the store's report",
				p.RegionID)
			break
		}
		if p.RegionID != p.Region.ID {
			report(p.StoreID, "the record of region %d holds the descriptor of region %d",
				p.RegionID, p.Region.ID)
		}
	}
	for _, a := range in.Answers {
		// If a store has changed since its answer, the answer is no longer valid.
		if s := stores[a.StoreID]; s == nil || s.Fingerprint != a.Fingerprint {
			report(a.StoreID, "the store has changed between its report and its answer: run "+
				"collect again, then collect --answer")
		}
	}
	return out
}

func tsText(ts mvcc.TS) string {
	if ts == 0 {
		return "none"
	}
	return ts.String()
}
