package decide

import (
	"cmp"
	"maps"
	"slices"
	"sort"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/clusterinfo"
	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Input has the reports, the options and the facts of the cluster, from which each step of the
// planner works. PrepareInput makes it, and completeLogs returns a copy with longer logs. The other
// steps only read it.
type Input struct {
	*clusterinfo.Info
	Opt plan.Options
	// Reports are those of the stores, as corrected by PrepareInput: a replica that is proven wrong
	// has gaps here, and one that is proven intact has none.
	Reports report.Input
	// sharedDamage has the regions whose replicas all have gaps and the same rows, with the records
	// that they may all lack.
	sharedDamage map[uint64][]replicastate.Damage
	// GapTables has the tables in which a store has reported gaps, also if a raft log has filled
	// them, or a proof has closed them. ReportsGaps also counts the gaps that GC seems to explain.
	GapTables   gapTables
	ReportsGaps bool
	// comparedInPart has the replicas of which the examination could not compare all rows.
	comparedInPart map[report.RegionStore]bool
	// newestPackedCommit is the newest commit_ts in the unapplied entries of the packed regions.
	newestPackedCommit mvcc.TS
	// settledBounds are the settled regions with recent writes, in key order.
	settledBounds []boundedRegion

	// completeLogs sets these. storeLostEntries has the stores whose raft logs have lost entries.
	// borrowed has the entries that a replica takes from other stores.
	storeLostEntries map[uint64]bool
	borrowed         map[*report.PeerReport]*borrowedLog
	// current has the replicas with gaps that are better than the intact ones of their region,
	// because those lag further than any log reaches.
	current map[*report.PeerReport]bool
}

// PrepareInput corrects the reports before the planner decides anything. A store reports only the
// damage that it can see itself. A comparison with other stores may show that a replica is wrong
// all the same. PrepareInput gives such a replica gaps, so that later steps treat it as damaged.
//
// The notes have the problems, losses and questions that arise here. The input is nil if the
// reports do not belong together. dropped has the keys of dropped tables, as far as they are known.
func PrepareInput(reports report.Input, opt plan.Options, dropped []keyrange.Span) (*Input,
	*Diagnostics) {
	reportsGaps := slices.ContainsFunc(reports.Peers,
		func(p *report.PeerReport) bool { return len(p.GapKeys) > 0 })
	reports = withCollectedValues(withoutUnreachable(reports, opt, dropped))
	withGaps := findGapTables(reports)
	// Give gaps to the replicas that the examination has found wrong. Their regions must be
	// unpacked first.
	reports, differences := withDifferences(unpackNamed(reports, opt), opt)
	facts, clusterProblems := clusterinfo.New(reports, opt)
	if facts == nil {
		return nil, &Diagnostics{Problems: clusterProblems}
	}
	// Mark the replicas with impossible raft records, such as an applied index far beyond all logs.
	reports, disputes := withWrongRecordsMarked(facts, reports, opt)
	// Remove the gaps of replicas that are proven intact.
	reports, proofs := withoutFalseGaps(facts, reports, opt)
	// Give gaps to all replicas of a region if their checksums at T differ.
	reports, sumQuestions := withThinned(facts, reports, opt)
	// Give gaps to a lagging replica whose log would bring back a stale lock that the repair
	// deletes.
	reports = withRelockingMarked(reports)
	// Unpack the regions that the plan cannot simply count as healthy.
	reports, packedCommit, settledBounds := unpackUnsettled(facts, withLateKeys(reports), opt)

	inPart := map[report.RegionStore]bool{}
	for _, at := range opt.Examination.InPart {
		inPart[at] = true
	}
	n := NewDiagnostics()
	n.Problems = slices.Concat(clusterProblems, differences.problems, disputes.problems)
	n.Losses = slices.Concat(differences.undecidedKeys, disputes.undecidedKeys)
	// Ask the stores for the checksums and proofs that are still missing. These questions are
	// optional: the plan can be final without their answers.
	for _, q := range slices.AppendSeq(sumQuestions, maps.Values(proofs.questions)) {
		n.Questions[q.ID], n.Optional[q.ID] = q, true
	}
	return &Input{Info: facts, Opt: opt, Reports: reports, sharedDamage: proofs.sharedDamage,
		ReportsGaps: reportsGaps, GapTables: withGaps, comparedInPart: inPart,
		newestPackedCommit: packedCommit, settledBounds: settledBounds}, n
}

// Unpack returns a copy of the input in which some regions are no longer packed.
func (in *Input) Unpack(regions ...uint64) *Input {
	out := *in
	out.Reports = in.Reports.Unpack(regions)
	return &out
}

// Rewinds tells whether the plan rewinds the stores to a T.
func (in *Input) Rewinds() bool { return in.Opt.ToTS != 0 }

// LastTS returns the newest timestamp that the result keeps.
func (in *Input) LastTS() mvcc.TS { return cmp.Or(in.Opt.ToTS, mvcc.MaxTS) }

// heals tells whether the plan takes damage out of the files of a store.
func (in *Input) heals() bool {
	return slices.ContainsFunc(in.Reports.Stores, func(s *report.StoreReport) bool {
		return s.Damaged
	})
}

// tombstonesOf returns the tombstones of a region.
func (in *Input) tombstonesOf(id uint64) []report.Tombstone {
	return ofRegion(in.Reports.Tombs, id, func(t report.Tombstone) uint64 { return t.RegionID })
}

// ofRegion returns the part of a list that is about one region. all is sorted by region id.
func ofRegion[T any](all []T, id uint64, regionOf func(T) uint64) []T {
	all = all[sort.Search(len(all), func(i int) bool { return regionOf(all[i]) >= id }):]
	n := 0
	for n < len(all) && regionOf(all[n]) == id {
		n++
	}
	return all[:n]
}

// filter returns the elements for which keep is true; nil if there are none.
func filter[T any](all []T, keep func(T) bool) (kept []T) {
	for _, x := range all {
		if keep(x) {
			kept = append(kept, x)
		}
	}
	return kept
}

// isGivenUp tells whether a replica is known to be old: an earlier repair counted its store as
// failed, or PD no longer has its region.
func (in *Input) isGivenUp(p *report.PeerReport) bool {
	return in.Abandoned(p.StoreID) || in.DeletedInPD(p.RegionID)
}

// IsAnswered tells whether every store that a question goes to has answered it.
func (in *Input) IsAnswered(q *report.Request) bool {
	return !slices.ContainsFunc(q.Stores, func(s uint64) bool { return in.Answer(q.ID, s) == nil })
}

// lastRunning returns the newest timestamp on a store. The store was running until then.
func (in *Input) lastRunning(store uint64) mvcc.TS { return in.Store(store).MaxTS }

// mayBeCollected tells whether GC may have deleted the records of a transaction.
func (in *Input) mayBeCollected(commit mvcc.TS) bool { return commit <= in.CollectedUntil() }

// CollectedUntil returns the GC safe point. If that is unknown or out of date, it assumes TiDB's
// shortest GC life time: ten minutes (recoverypoint.Reach) before the newest timestamp of the
// cluster.
func (in *Input) CollectedUntil() mvcc.TS {
	sp, _, known := in.SafePoint()
	if !known || in.HasOldPD() {
		sp = max(sp, recoverypoint.Before(in.MaxTS(), recoverypoint.Reach))
	}
	return sp
}

// HasSystemTables tells whether a TiDB has bootstrapped the cluster.
func (in *Input) HasSystemTables() bool {
	for _, t := range in.Reports.Tables {
		if t.DB == "mysql" {
			return true
		}
	}
	return false
}

// isNamedByHand tells whether --tombstone or --recreate names a replica.
func (in *Input) isNamedByHand(p *report.PeerReport) bool {
	return slices.Contains(in.Opt.Recreate, p.RegionID) ||
		slices.Contains(in.Opt.Tombstones, report.RegionStore{Region: p.RegionID, Store: p.StoreID})
}

// rangeOf describes a region's range.
func (in *Input) rangeOf(r raftstate.Region) plan.Range {
	return plan.Range{Start: r.StartKey, End: r.EndKey,
		StartText: humanize.Key(r.StartKey, in.Layout.Keyspaces),
		EndText:   humanize.Key(r.EndKey, in.Layout.Keyspaces)}
}
