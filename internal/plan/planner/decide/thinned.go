package decide

import (
	"bytes"
	"fmt"
	"maps"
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

// withThinned compares the sums at T of any two replicas that share keys. They belong to different
// regions if one store has missed a split or a merge. Different sums do not show which replica
// lacks versions, so it marks both as thinned. The planner then keeps one, and fills it with the
// rows of the others.
//
// It returns a copy of the reports with the marks, and the questions for the sums that are still
// missing.
func withThinned(f *clusterinfo.Info, reports report.Input, opt plan.Options) (_ report.Input,
	open []*report.Request) {
	if !comparesAtT(f, opt) {
		return reports, nil
	}
	reports = reports.UnpackAll()
	var replicas []*report.PeerReport
	for r := range reports.Regions() {
		replicas = append(replicas, filter(r.Live,
			func(p *report.PeerReport) bool { return p.Usable && !f.Abandoned(p.StoreID) })...)
	}
	slices.SortStableFunc(replicas, func(a, b *report.PeerReport) int {
		return bytes.Compare(a.Region.StartKey, b.Region.StartKey)
	})
	sums := sumsAtT{Info: f, t: opt.ToTS, open: map[string]*report.Request{}}
	isMarked := map[*report.PeerReport]bool{}
	for i, a := range replicas {
		for _, b := range replicas[i+1:] {
			if !keyrange.StartBeforeEnd(b.Region.StartKey, a.Region.EndKey) {
				break
			}
			if a.StoreID != b.StoreID && sums.mayDiffer(a, b) {
				isMarked[a], isMarked[b] = true, true
			}
		}
	}
	reports.Peers = slices.Clone(reports.Peers)
	for p := range isMarked {
		replica := report.RegionStore{Region: p.RegionID, Store: p.StoreID}
		markThinned(editPeer(reports.Peers, replica)) // editPeer puts a copy of the report there
	}
	return reports, slices.Collect(maps.Values(sums.open))
}

// comparesAtT tells whether the planner must ask the replicas for their sums at T. That is so for a
// rewind without an examination, if GC may have passed T. The rewind of one store without its
// cluster (Alone) has nothing to compare.
func comparesAtT(f *clusterinfo.Info, opt plan.Options) bool {
	return opt.Unexamined && opt.ToTS != 0 && !f.Alone() && f.MayBeCollected(opt.ToTS)
}

// sumsAtT reads the sums from the answers. open has the questions for the missing ones, by id.
type sumsAtT struct {
	*clusterinfo.Info
	t    mvcc.TS
	open map[string]*report.Request
}

// mayDiffer tells whether two replicas may have different rows at T, in the keys that they share.
// It is false while an answer is missing.
func (s sumsAtT) mayDiffer(a, b *report.PeerReport) bool {
	keys := spanOf(a.Region).Within(spanOf(b.Region))
	x, y := s.find(a, keys), s.find(b, keys)
	if x == nil || y == nil {
		return false
	}
	differ := len(x.Sums) > 0 && len(y.Sums) > 0 && x.Sums[0].Sum != y.Sums[0].Sum
	return differ || hasUnappliedCommit(a, b, s.t) || hasUnappliedCommit(b, a, s.t)
}

// find returns the sum of some keys of a replica. If its store has not answered, it returns nil,
// and notes the question.
func (s sumsAtT) find(p *report.PeerReport, keys keyrange.Span) *report.RowSums {
	// A later run of the planner computes the same id, and finds the answers of the stores by it.
	id := fmt.Sprintf("rows-at-%s-%d-%s", s.t, p.RegionID,
		replicastate.FingerprintOf(keys.Start, keys.End))
	if answer := report.AskReplicaSum.Value(s.Answer(id, p.StoreID)); answer != nil {
		return answer
	}
	if s.open[id] == nil {
		s.open[id] = report.AskReplicaSum.Pose(id, nil, "whether GC has left the same rows of T",
			report.ReplicaQuery{RegionID: p.RegionID, Spans: []keyrange.Span{keys}, SafePoint: s.t,
				Until: s.t, NoValues: true})
	}
	if q := s.open[id]; !slices.Contains(q.Stores, p.StoreID) {
		q.Stores = append(q.Stores, p.StoreID)
	}
	return nil
}

// hasUnappliedCommit tells whether p has yet to apply a commit up to t that another replica may
// have applied. Equal sums then prove nothing. GC may have deleted the version on the other
// replica, and the sum of p omits unapplied entries. Once p applies them, the two differ.
func hasUnappliedCommit(p, other *report.PeerReport, t mvcc.TS) bool {
	return slices.ContainsFunc(p.EntriesAbove(p.Applied), func(g report.LogGroup) bool {
		commits := g.Write != nil && g.Write.MinCommitTS != 0 && g.Write.MinCommitTS <= t
		return commits &&
			(p.RegionID != other.RegionID || max(g.First, p.Applied+1) <= other.Applied)
	})
}
