package decide

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/lossranges"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// If no replica of a region is intact, the plan keeps a damaged one, and fills its gaps with rows
// from the others: a join. This file adds the records that are still missing to the loss statement.
//
// For example, the kept replica has lost the rows a to f, and another replica d to k. The join
// brings a to c, so only d to f are a loss.

// noteDamage adds a loss for each damaged range of the kept replica p that the join does not
// repair. It looks only at the given keys, and returns true if it has added a loss.
//
// o is the state of p after its unapplied entries. sources names the other replicas, and joined has
// the records that they give. Both may be nil.
func (cp *changePlanner) noteDamage(p *report.PeerReport, o outcome, keys keyrange.Span,
	sources *rowJoin,
	joined *report.JoinRows) bool {
	before := len(cp.notes.Losses)
	for _, d := range cp.replicas.damageOf(p, o) {
		span, ok := d.Cut(keys.Start, keys.End)
		if !ok {
			continue
		}
		missing := sources.stillMissing(span, d.CF, anyDamage)
		if len(missing) == 0 {
			continue
		}
		// d.Rows is only an estimate of the lost rows. Subtract the rows that the join brings. The
		// loss is then no longer certain in five cases:
		//   - The join repairs a part of the span, and all lost rows may have been there.
		//   - The join brings more than half of the estimate, which may be all that was lost.
		//   - The other replicas may be complete there: their own damage is not certain.
		//   - Stores have yet to send their rows.
		//   - The gap goes on in the next region, whose other replicas may have all lost rows.
		brought := rowsIn(joined, missing)
		d.Rows -= brought
		partlyRepaired := !anyCovers(missing, span)
		mostlyBrought := d.Rows < brought
		othersMayHaveAll := len(sources.stillMissing(span, d.CF, certainDamage)) == 0
		waits := sources != nil && sources.awaitsAnswers
		goesOn := sources != nil &&
			bytes.Equal(d.Start, p.Region.StartKey) != bytes.Equal(d.End, p.Region.EndKey)
		if partlyRepaired || mostlyBrought || othersMayHaveAll || waits || goesOn {
			d.Certain, d.Rows = false, 0
		}
		for _, part := range missing {
			d.Span = part
			cp.notes.Losses = append(cp.notes.Losses, lossranges.OfDamage(d))
		}
	}
	return len(cp.notes.Losses) > before
}

// These select the damage of the other replicas that stillMissing counts.
func anyDamage(replicastate.Damage) bool       { return true }
func certainDamage(d replicastate.Damage) bool { return d.Certain }

// stillMissing returns the parts of s that no other replica can repair, in the column family cf.
// With anyCF, it looks at both the write records and the locks. If join is nil, it returns all of
// s.
//
// The replica join.sources[i] repairs the keys at which it has all log entries
// (join.upToDateSpans[i]), and no damage of its own that counts.
func (join *rowJoin) stillMissing(s keyrange.Span, cf string,
	counts func(replicastate.Damage) bool) []keyrange.Span {
	if cf == anyCF {
		return keyrange.Union(slices.Concat(join.stillMissing(s, report.CFWrite, counts),
			join.stillMissing(s, report.CFLock, counts)))
	}
	missing := []keyrange.Span{s}
	if join == nil {
		return missing
	}
	for i := range join.upToDateSpans {
		var damaged []keyrange.Span
		for _, d := range join.sources[i].Damages() {
			if (d.CF == anyCF || d.CF == cf) && counts(d) {
				damaged = append(damaged, d.Span)
			}
		}
		repaired := keyrange.Outside(join.upToDateSpans[i], damaged)
		missing = keyrange.Outside(missing, repaired)
	}
	return missing
}

// rowsIn counts the rows to which the join j brings a record, within spans. spans must be sorted,
// and not empty. j may be nil.
func rowsIn(j *report.JoinRows, spans []keyrange.Span) int64 {
	if j == nil {
		return 0
	}
	rows := map[string]bool{}
	for _, r := range j.Rows {
		if !keyrange.Overlaps(r.Start, r.End, spans[0].Start, spans[len(spans)-1].End) {
			continue
		}
		for _, x := range r.Records {
			// Keys in the database begin with "z", and the borders of spans do not.
			if row, _, ok := mvcc.SplitKey(x.Key); ok && keyrange.HasKey(spans, row[len("z"):]) {
				rows[string(row)] = true
			}
		}
	}
	return int64(len(rows))
}

// joinAndNote returns the records that the kept replica p takes from the sources; nil if
// there are none. If p still lacks records in the span afterwards, joinAndNote notes that loss: in
// the loss statement, for the store of p, and in the region's plan rp.
func (cp *changePlanner) joinAndNote(rp *plan.RegionPlan, p *report.PeerReport, o outcome,
	keys keyrange.Span,
	sources *rowJoin) *report.JoinRows {
	j, l := cp.joinRows(rp.ID, sources), &rp.Loss
	if j != nil {
		cp.effects.Joins[cp.replicas.survivorsOf(p.RegionID)] = true
	}
	stillLacks := cp.noteDamage(p, o, keys, sources, j)
	if stillLacks {
		cp.effects.StoreLacksRecords[p.StoreID] = true
		if l.Certainty == loss.None {
			l.Certainty = loss.Possible
		}
		l.Notes = append(l.Notes, fmt.Sprintf("the copy of store %d may be missing records: %s",
			p.StoreID, cp.replicas.whyGaps(p, o)))
	}
	return j
}
