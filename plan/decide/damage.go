package decide

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/loss"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// damageOf returns what damaged files have taken from a replica, and from those that it merges in.
func (pl *planner) damageOf(p *plan.PeerReport, o outcome) []plan.Damage {
	all := p.Damages()
	for _, s := range o.steps {
		if s.admin != nil && s.admin.Type == raftstate.AdminCommitMerge {
			if q := pl.group(s.admin.Source.ID).peerOn(p.StoreID); q != nil {
				all = slices.Concat(all, q.Damages())
			}
		}
	}
	return all
}

// noteDamage adds the records that the kept replica p lacks in a span, and that no other replica
// brings. t and j are what it takes from others. It returns false if the result lacks nothing.
func (pl *planner) noteDamage(p *plan.PeerReport, o outcome, in plan.Span, t *taking,
	j *plan.JoinRows) bool {
	before := len(pl.found)
	for _, d := range pl.damageOf(p, o) {
		span, ok := d.Cut(in.Start, in.End)
		if !ok {
			continue
		}
		left := t.uncured(span, d.CF)
		if len(left) == 0 {
			continue
		}
		// The loss is certain only if the others bring less than half of the lost rows.
		brought := rowsIn(j, left)
		if d.Rows -= brought; !has(left, span) || d.Rows < brought ||
			t != nil && t.waits {
			d.Certain, d.Rows = false, 0
		}
		for _, d.Span = range left {
			pl.found = append(pl.found, loss.OfDamage(d))
		}
	}
	return len(pl.found) > before
}

// uncured returns the parts of a span in which no other replica has all records of a column family;
// "": of all.
func (t *taking) uncured(s plan.Span, cf string) []plan.Span {
	if cf == "" {
		return plan.Union(slices.Concat(t.uncured(s, plan.CFWrite), t.uncured(s, plan.CFLock)))
	}
	left := []plan.Span{s}
	for i := 0; t != nil && i < len(t.current); i++ {
		var holes []plan.Span
		for _, d := range t.from[i].Damages() {
			if d.CF == "" || d.CF == cf {
				holes = append(holes, d.Span)
			}
		}
		left = plan.Outside(left, plan.Outside(t.current[i], holes))
	}
	return left
}

// rowsIn counts the rows in sorted spans of which a join has records.
func rowsIn(j *plan.JoinRows, spans []plan.Span) int64 {
	rows := map[string]bool{}
	for i := 0; j != nil && i < len(j.Rows); i++ {
		if r := j.Rows[i]; plan.Overlaps(r.Start, r.End, spans[0].Start, spans[len(spans)-1].End) {
			for _, x := range r.Records {
				if row, _, ok := mvcc.SplitKey(x.Key); ok && plan.HasKey(spans, row[1:]) {
					rows[string(row)] = true
				}
			}
		}
	}
	return int64(len(rows))
}
