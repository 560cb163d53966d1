package decide

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/loss"
)

// This file names the records that a kept replica with gaps still lacks after it has taken rows
// from the other replicas.

// noteDamage adds the records that the kept replica p lacks in a span, and that no other replica
// brings. t and j are what it takes from others. It returns false if the result lacks nothing.
func (cp *changePlanner) noteDamage(p *plan.PeerReport, o outcome, in plan.Span, t *rowJoin,
	j *plan.JoinRows) bool {
	before := len(cp.notes.losses)
	for _, d := range cp.replicas.damageOf(p, o) {
		span, ok := d.Cut(in.Start, in.End)
		if !ok {
			continue
		}
		left := t.stillMissing(span, d.CF)
		if len(left) == 0 {
			continue
		}
		// The loss is certain only if the others bring less than half of the lost rows.
		brought := rowsIn(j, left)
		if d.Rows -= brought; !anyCovers(left, span) || d.Rows < brought ||
			t != nil && t.waits {
			d.Certain, d.Rows = false, 0
		}
		for _, d.Span = range left {
			cp.notes.losses = append(cp.notes.losses, loss.OfDamage(d))
		}
	}
	return len(cp.notes.losses) > before
}

// stillMissing returns the parts of a span in which no other replica has all records of a column
// family; "": of all.
func (t *rowJoin) stillMissing(s plan.Span, cf string) []plan.Span {
	if cf == "" {
		return plan.Union(slices.Concat(t.stillMissing(s, plan.CFWrite),
			t.stillMissing(s, plan.CFLock)))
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

// joinAndNote returns the rows that the kept replica p of a region takes from others. It adds the
// gaps that remain in the span to the region's loss.
func (cp *changePlanner) joinAndNote(rp *plan.RegionPlan, p *plan.PeerReport, o outcome,
	in plan.Span,
	t *rowJoin) *plan.JoinRows {
	j, l := cp.joinRows(rp.ID, t), &rp.Loss
	if j != nil {
		cp.effects.joins[cp.replicas.group(p.RegionID)] = true
	}
	if cp.noteDamage(p, o, in, t, j) {
		cp.effects.lacking[p.StoreID] = true
		if l.Certainty == plan.LossNone {
			l.Certainty = plan.LossPossible
		}
		l.Notes = append(l.Notes, fmt.Sprintf("the copy of store %d may lack records: %s",
			p.StoreID, cp.replicas.whyGaps(p, o)))
	}
	return j
}
