package decide

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file tells what damage has taken from a replica, as it will be after its unapplied entries.

// keptMayLackRecords is why a replica cannot stay beside a kept replica with gaps.
const keptMayLackRecords = "the kept copy may lack records that this one has"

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

// isOutlived tells whether the replica a is from before an earlier repair that b has gone through.
func isOutlived(a, b *plan.PeerReport) bool { return plan.Outlived(a.Region, b.Region) }

// isAsReported tells whether the result has exactly the records that the store of a piece knows of.
func (rs *replicaSet) isAsReported(x *piece) bool {
	return rs.borrowed[x.p] == nil && !x.p.HasSnapshot() && rs.whyGaps(x.p, rs.follow(x.p)) == ""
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

// gapSpans returns the parts of a span in which a kept replica has gaps in a column family; "": in
// any.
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
		if n := len(out); ok && n > 0 && plan.StartBeforeEnd(s.Start, out[n-1].End) {
			if plan.CompareEnds(s.End, out[n-1].End) > 0 {
				out[n-1].End = s.End
			}
		} else if ok {
			out = append(out, s)
		}
	}
	return out
}
