package decide

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file tells where a replica has gaps after its unapplied entries (their result is an
// outcome). If these entries merge another region in, the replica inherits the gaps of that source.
//
// A report describes gaps in three ways. Gaps is their reason as a sentence; "" if the replica is
// intact. Holes returns their keys. Damages returns only the parts that count as a loss, because
// the store could not restore the records from its raft log.

// keptMayLackRecords is why a replica cannot stay beside a kept replica with gaps.
const keptMayLackRecords = "the kept copy may lack records that this one has"

// anyCF stands for all column families, in a plan.Gap and as an argument.
const anyCF = ""

// hasGaps tells whether a replica has gaps after all its unapplied entries.
func (rs *replicaSet) hasGaps(p *plan.PeerReport) bool { return rs.whyGaps(p, rs.follow(p)) != "" }

// whyGaps returns why a replica may lack records among those that it has applied; "" if it is
// intact. o is the outcome of its log: a merge brings in the gaps of its source.
func (rs *replicaSet) whyGaps(p *plan.PeerReport, o outcome) string {
	if p.Gaps != "" {
		return p.Gaps
	}
	for _, s := range o.changes {
		if s.admin == nil || s.admin.Type != raftstate.AdminCommitMerge {
			continue
		}
		if q := rs.group(s.admin.Source.ID).peerOn(p.StoreID); q != nil && q.Gaps != "" {
			return fmt.Sprintf("it merges region %d in: %s", q.RegionID, q.Gaps)
		}
	}
	return ""
}

// isOutlived tells whether an earlier repair has continued the region with b, and without a.
func isOutlived(a, b *plan.PeerReport) bool { return plan.Outlived(a.Region, b.Region) }

// isAsReported tells whether the report and the answers of its store describe the piece x
// completely. They do not if its replica borrows log entries from other stores, has yet to apply a
// snapshot, or has gaps.
func (rs *replicaSet) isAsReported(x *piece) bool {
	return rs.borrowed[x.p] == nil && !x.p.HasSnapshot() && !rs.hasGaps(x.p)
}

// damageOf returns what damaged files have taken from a replica, and from those that it merges in.
func (rs *replicaSet) damageOf(p *plan.PeerReport, o outcome) []plan.Damage {
	all := p.Damages()
	for _, s := range o.changes {
		if s.admin != nil && s.admin.Type == raftstate.AdminCommitMerge {
			if q := rs.group(s.admin.Source.ID).peerOn(p.StoreID); q != nil {
				all = slices.Concat(all, q.Damages())
			}
		}
	}
	return all
}

// gapSpans returns the gaps of the kept replica w within the span in, sorted and without overlaps.
// Only gaps in the column family cf count. With anyCF, all gaps count.
func (rs *replicaSet) gapSpans(w *plan.PeerReport, o outcome, in plan.Span,
	cf string) (out []plan.Span) {
	// An unapplied merge brings in the gaps of its source on the same store.
	all := w.Holes(cf)
	for _, s := range o.changes {
		if s.admin != nil && s.admin.Type == raftstate.AdminCommitMerge {
			if q := rs.group(s.admin.Source.ID).peerOn(w.StoreID); q != nil {
				all = append(all, q.Holes(cf)...)
			}
		}
	}
	slices.SortFunc(all, func(a, b plan.Span) int {
		return cmp.Compare(string(a.Start), string(b.Start))
	})
	// Cut the gaps to the span, and join those that overlap.
	for _, h := range all {
		s, ok := h.Cut(in.Start, in.End)
		if !ok {
			continue
		}
		last := len(out) - 1
		if last < 0 || !plan.StartBeforeEnd(s.Start, out[last].End) {
			out = append(out, s)
		} else if plan.CompareEnds(s.End, out[last].End) > 0 {
			out[last].End = s.End
		}
	}
	return out
}
