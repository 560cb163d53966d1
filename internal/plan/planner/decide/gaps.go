package decide

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file tells where a replica will have gaps once its unapplied entries are applied. For
// example, region 8 is intact, but an unapplied CommitMerge merges region 7 into it. If the replica
// of region 7 on the same store has gaps, region 8 inherits them.
//
// rs.follow(p) predicts the effect of these entries, as an outcome. outcome.changes are the entries
// that change the descriptor, and so include the merges.
//
// The report of a replica describes its own gaps in three ways:
//   - Gaps is their reason as a sentence; "" if the replica is intact.
//   - Holes returns their keys.
//   - Damages returns only the real losses: the parts that the raft log could not restore.

// keptMayLackRecords is why a replica cannot stay beside a kept replica with gaps.
const keptMayLackRecords = "the kept copy may be missing records that this one has"

// anyCF stands for all column families, in a replicastate.Gap and as an argument.
const anyCF = ""

// HasGaps tells whether a replica has gaps after all its unapplied entries.
func (rs *replicaSet) HasGaps(p *report.PeerReport) bool {
	return rs.whyGaps(p, rs.follow(p)) != ""
}

// whyGaps returns why a replica may lack records among those that it has applied; "" if it is
// intact. o is the outcome of its log: a merge brings in the gaps of its source.
func (rs *replicaSet) whyGaps(p *report.PeerReport, o outcome) string {
	if p.Gaps != "" {
		return p.Gaps
	}
	for _, source := range rs.mergedSources(p, o) {
		if source.Gaps != "" {
			return fmt.Sprintf("it merges region %d in: %s", source.RegionID, source.Gaps)
		}
	}
	return ""
}

// missedRepairOf tells whether an earlier repair has continued the region with the replica kept,
// and without the replica left.
func missedRepairOf(left, kept *report.PeerReport) bool {
	return report.Outlived(left.Region, kept.Region)
}

// isAsReported tells whether the report and the answers of a store completely describe the range x.
// They do not if its replica takes log entries from other stores (borrowed), has yet to apply a
// snapshot, or has gaps.
func (rs *replicaSet) isAsReported(x *AssignedRange) bool {
	return rs.borrowed[x.Replica] == nil && !x.Replica.HasSnapshot() && !rs.HasGaps(x.Replica)
}

// damageOf returns what damaged files have taken from a replica, and from those that it merges in.
func (rs *replicaSet) damageOf(p *report.PeerReport, o outcome) []replicastate.Damage {
	all := p.Damages()
	for _, source := range rs.mergedSources(p, o) {
		all = slices.Concat(all, source.Damages())
	}
	return all
}

// gapSpans returns the gaps of the kept replica within bounds, sorted and without overlaps.
// Only gaps in the column family cf count. With anyCF, all gaps count.
func (rs *replicaSet) gapSpans(kept *report.PeerReport, o outcome, bounds keyrange.Span,
	cf string) (out []keyrange.Span) {
	// An unapplied merge brings in the gaps of its source on the same store.
	all := kept.Holes(cf)
	for _, source := range rs.mergedSources(kept, o) {
		all = append(all, source.Holes(cf)...)
	}
	slices.SortFunc(all, func(a, b keyrange.Span) int {
		return cmp.Compare(string(a.Start), string(b.Start))
	})
	// Cut the gaps to the span, and join those that overlap.
	for _, h := range all {
		s, ok := h.Cut(bounds.Start, bounds.End)
		if !ok {
			continue
		}
		last := len(out) - 1
		if last < 0 || !keyrange.StartBeforeEnd(s.Start, out[last].End) {
			out = append(out, s)
		} else if keyrange.CompareEnds(s.End, out[last].End) > 0 {
			out[last].End = s.End
		}
	}
	return out
}

// mergedSources returns the replicas on the store of p that its unapplied entries merge into it.
func (rs *replicaSet) mergedSources(p *report.PeerReport, o outcome) (out []*report.PeerReport) {
	for _, change := range o.changes {
		if change.admin != nil && change.admin.Type == raftstate.AdminCommitMerge {
			if source := rs.survivorsOf(change.admin.Source.ID).PeerOn(p.StoreID); source != nil {
				out = append(out, source)
			}
		}
	}
	return out
}
