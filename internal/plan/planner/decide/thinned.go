package decide

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/clusterinfo"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file handles a rewind to a T that may be below the GC safe point. Each store runs GC by
// itself. So store 1 may have deleted a version of T that store 2 still has. The replica of store 1
// is then thinned, and the two would differ after the rewind.
//
// Normally, the examination finds such replicas. A plan from report files has no examination
// (Unexamined). It asks each replica for one sum of its rows at T instead.

// withThinned compares the sums at T of each region's replicas. Different sums do not show which
// replica lacks versions, so it marks all of them as thinned. The planner then keeps one, and fills
// it with the rows of the others.
//
// It returns a copy of the reports with the marks, and the questions for the sums that are still
// missing.
func withThinned(f *clusterinfo.Info, reports report.Input, opt plan.Options) (_ report.Input,
	open []*report.Request) {
	if !comparesAtT(f, opt) {
		return reports, nil
	}
	reports = reports.UnpackAll()
	peers := slices.Clone(reports.Peers)
	for r := range reports.Regions() {
		replicas := slices.DeleteFunc(slices.Clone(r.Live),
			func(p *report.PeerReport) bool { return !p.Usable || f.Abandoned(p.StoreID) })
		if len(replicas) < 2 {
			continue
		}
		differ, q := compareAtT(f, replicas, opt)
		if q != nil {
			open = append(open, q)
		}
		if !differ {
			continue
		}
		for _, p := range replicas {
			replica := report.RegionStore{Region: r.ID, Store: p.StoreID}
			markThinned(editPeer(peers, replica)) // editPeer puts a copy of the report into peers
		}
	}
	reports.Peers = peers
	return reports, open
}

// comparesAtT tells whether the planner must ask the replicas for their sums at T. That is so for a
// rewind without an examination, if GC may have passed T. The rewind of one store without its
// cluster (Alone) has nothing to compare.
func comparesAtT(f *clusterinfo.Info, opt plan.Options) bool {
	return opt.Unexamined && opt.ToTS != 0 && !f.Alone() && f.MayBeCollected(opt.ToTS)
}

// compareAtT tells whether the replicas of a region have different rows at T. If answers are
// missing, it returns the question.
func compareAtT(f *clusterinfo.Info, replicas []*report.PeerReport,
	opt plan.Options) (differ bool, open *report.Request) {
	region := replicas[0].RegionID
	keys := spanOf(f.Latest(replicas))
	// A later run of the planner computes the same id, and finds the answers of the stores by it.
	id := fmt.Sprintf("rows-at-%s-%d-%s", opt.ToTS, region,
		replicastate.FingerprintOf(keys.Start, keys.End))
	var missing []uint64
	sums := map[replicastate.Fingerprint]bool{}
	for _, p := range replicas {
		a := report.AskReplicaSum.Value(f.Answer(id, p.StoreID))
		if a == nil {
			missing = append(missing, p.StoreID)
		} else if len(a.Sums) > 0 {
			sums[a.Sums[0].Sum] = true
		}
	}
	if len(missing) == 0 {
		return len(sums) > 1 || hasUnappliedCommit(replicas, opt.ToTS), nil
	}
	return false, report.AskReplicaSum.Pose(id, missing, "whether GC has left the same rows of T",
		report.ReplicaQuery{RegionID: region, Spans: []keyrange.Span{keys}, SafePoint: opt.ToTS,
			Until: opt.ToTS, NoValues: true})
}

// hasUnappliedCommit tells whether one replica has applied a commit up to t, and another one has
// not. Equal sums then prove nothing. GC may have deleted the version on the first replica, and the
// sum of the second omits unapplied entries. Once it applies them, the two differ.
func hasUnappliedCommit(replicas []*report.PeerReport, t mvcc.TS) bool {
	applied := uint64(0)
	for _, p := range replicas {
		applied = max(applied, p.Applied)
	}
	commitsByT := func(g report.LogGroup) bool {
		return g.First <= applied && g.Write != nil && g.Write.MinCommitTS != 0 &&
			g.Write.MinCommitTS <= t
	}
	return slices.ContainsFunc(replicas, func(p *report.PeerReport) bool {
		return p.Applied < applied && slices.ContainsFunc(p.EntriesAbove(p.Applied), commitsByT)
	})
}
