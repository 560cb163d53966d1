package losscheck

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// This file is the first round of the loss check: the stores send digests of the rows that they
// lose. A comparison c names such a store (c.from) and a span. Most spans have no such rows. The
// store loses a replica there (c.deleted), or rows inside a replica that it keeps (c.keepsReplica),
// or stray rows. A rowSet holds the digests that the later rounds must look for on other stores.
//
// Each store gets two queries. The first is about its own replicas. The second is about stray rows,
// which any store can have in a span of which it has no replica. All stores share that query: a
// list for each would grow with the product of stores and regions.

// findRows returns the comparisons in which a store has rows to lose, and their row sets: one for
// the transactional rows, and one for the RawKV pairs.
func (g *checker) findRows(ctx context.Context) ([]*comparison, []*rowSet, error) {
	replicaRanges, strayRanges := g.listRanges()
	// Send both queries, even if the first one fails: a plan file must get all open questions.
	replicasErr := g.fetchDigests(ctx, replicaRanges)
	straysErr := g.fetchStrayDigests(ctx, strayRanges)
	if err := cmp.Or(replicasErr, straysErr); err != nil {
		return nil, nil, err
	}
	comparisons, sets := g.matchAnswers(strayRanges)
	return comparisons, sets, nil
}

// listRanges returns the ranges of the two queries, in the order of g.comparisons.
func (g *checker) listRanges() (replicaRanges round, strayRanges []report.RowRange) {
	replicaRanges = round{} // a list of ranges for each store
	for c := range g.comparisons() {
		if !c.isStray() {
			replicaRanges[c.from] = append(replicaRanges[c.from], c.ranges(g.raw)...)
			continue
		}
		// The comparisons come in key order, so only the last span can repeat.
		n := len(strayRanges)
		if n == 0 || !bytes.Equal(strayRanges[n-1].Start, c.span.Start) {
			strayRanges = append(strayRanges, c.ranges(g.raw)...)
		}
	}
	return replicaRanges, strayRanges
}

func (g *checker) fetchStrayDigests(ctx context.Context, ranges []report.RowRange) error {
	query := g.query(ranges)
	query.Strays = true
	return forEachInParallel(g.members, func(s *member) (err error) {
		s.strayDigests, err = s.askDigests(ctx, query)
		return err
	})
}

// matchAnswers returns the comparisons for which a store has sent digests, and their row sets. An
// answer names its range by its index in the query. So matchAnswers walks the comparisons in the
// same order as listRanges, and counts along.
func (g *checker) matchAnswers(strayRanges []report.RowRange) (found []*comparison, out []*rowSet) {
	replicaIndex := map[*member]int{} // where the ranges of c begin in the query of its store
	strayIndex := 0                   // where they begin in strayRanges
	for c := range g.comparisons() {
		var sets []*rowSet
		switch {
		case !c.isStray():
			sets = g.newRowSets(c, c.from.digests, replicaIndex[c.from])
			replicaIndex[c.from] += len(c.ranges(g.raw))
		case len(c.from.strayDigests) > 0:
			for !bytes.Equal(strayRanges[strayIndex].Start, c.span.Start) {
				strayIndex++
			}
			sets = g.newRowSets(c, c.from.strayDigests, strayIndex)
		}
		if len(sets) > 0 {
			found, out = append(found, sets[0].comparison), append(out, sets...)
		}
	}
	return found, out
}

// newRowSets returns a row set for each range of c that has digests. The row sets share one
// comparison. The ranges of c begin at firstIndex in the answer.
func (g *checker) newRowSets(c comparison, answer map[int][]report.RowDigest,
	firstIndex int) (out []*rowSet) {
	var begun *comparison
	for i, rowRange := range c.ranges(g.raw) {
		digests := answer[firstIndex+i]
		if len(digests) == 0 {
			continue
		}
		if begun == nil {
			begun = g.beginComparison(c)
		}
		out = append(out, &rowSet{comparison: begun, rowRange: rowRange, unsettled: digests})
	}
	return out
}

// beginComparison prepares a comparison in whose span the store has rows.
func (g *checker) beginComparison(c comparison) *comparison {
	c.replicas = slices.Clone(c.replicas) // g.comparisons reuses the slice
	c.spaces = map[space]*tally{}         // will count the missing rows of each table and index
	c.keepers = g.findKeepers(&c)
	if len(c.keepers) > 0 {
		c.bystanders = c.findBystanders()
	}
	c.demoteLaggingKeepers()
	return &c
}

// findKeepers returns the replicas on which to look for the rows: those that serve the span after
// the repair, and that the loss check can read. There are none to ask if the region begins empty,
// or if the repair has deleted the rows from a serving replica.
func (g *checker) findKeepers(c *comparison) (found []*keeper) {
	if beginsEmpty(c.serving) || c.keepsReplica {
		return nil
	}
	for _, r := range c.serving {
		if g.memberByID[r.store] != nil && !r.isStuck() {
			found = append(found, newKeeper(r, c.replicas))
		}
	}
	return found
}

// findBystanders returns the old replicas of other stores that do not serve the span afterwards.
// They save no row, but are evidence of who is right if a keeper differs.
func (c *comparison) findBystanders() (found []*replica) {
	for _, r := range c.replicas {
		readable := r.described != nil
		if !readable || r.store == c.from.StoreID {
			continue
		}
		isOld := r == replicaOn(c.replicas, r.store, beforeRepair)
		if isOld && replicaOn(c.serving, r.store, afterRepair) == nil {
			found = append(found, r)
		}
	}
	return found
}

// isStray tells whether the store's rows in the span belong to no replica. That is not known if the
// store gives up replicas whose region records are lost (Forgets).
func (c *comparison) isStray() bool {
	return c.deleted == nil && !c.keepsReplica && !c.from.Forgets
}

// ranges selects the rows that the store loses. With c.keepsReplica, the store keeps its replica,
// and loses only the rows that the repair has deleted from it.
func (c *comparison) ranges(form report.RawForm) (out []report.RowRange) {
	if c.keepsReplica {
		return []report.RowRange{{Erased: true,
			RegionID: replicaOn(c.serving, c.from.StoreID, afterRepair).ID}}
	}
	for _, raw := range rawFlags(form) {
		out = append(out, committedRows(c.deleted, c.span, raw))
	}
	return out
}

// committedRows selects the rows of a span, with the committed entries of a replica; r may be nil.
func committedRows(r *replica, span keyrange.Span, raw bool) report.RowRange {
	rows := report.RowRange{Span: span, Raw: raw}
	if r != nil && r.commitIndex() > r.appliedIndex() {
		rows.RegionID, rows.Applied, rows.Last = r.ID, r.appliedIndex(), r.commitIndex()
	}
	return rows
}
