package losscheck

import (
	"iter"
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// This file finds out which store may lose rows in which span. It reads no rows. A store can
// lose rows in three ways:
//   - The repair deletes its replica, or its stray rows, which belong to no replica.
//   - The store keeps its replica, but the repair erases rows inside it.
//   - The store has lost some region records, and the repair gives up these replicas (Forgets).
//     Their ranges are unknown, so any span may be affected.
//
// findRows walks the comparisons twice: to build its queries, and to match the answers. In between,
// it sets member.strayDigests. So only the second walk knows which stores have stray rows.

// comparisons divides the key space at the borders of all replicas. It yields one comparison for
// each span and each store that may lose rows there, in key order.
//
// The slice comparison.replicas is reused, so a caller that keeps it must copy it.
func (g *checker) comparisons() iter.Seq[comparison] {
	return func(yield func(comparison) bool) {
		forgets := slices.ContainsFunc(g.members, func(s *member) bool { return s.Forgets })
		yielded := map[*replica]bool{} // the serving replicas that have their comparison
		var candidates []*member
		for span, replicas := range spans(g.replicas) {
			changed := slices.ContainsFunc(replicas, (*replica).isChanged)
			if !changed && !forgets {
				continue
			}
			serving := keepers(replicas)
			candidates = g.appendCandidates(candidates[:0], replicas)
			for _, s := range candidates {
				own := replicaOn(serving, s.StoreID, afterRepair)
				c := comparison{span: span, from: s, replicas: replicas, serving: serving,
					deleted: replicaOn(replicas, s.StoreID, beforeRepair), keepsReplica: own != nil}
				if !c.mayLoseRows(own, changed) || yielded[own] || g.equalsKeepers(&c) ||
					g.Quick && c.staysAsLearner() {
					continue
				}
				// A replica may cover several spans, but one comparison handles all its erased
				// rows.
				if own != nil {
					yielded[own] = true
				}
				if !yield(c) {
					return
				}
			}
		}
	}
}

// mayLoseRows tells whether the store c.from may lose rows in the span. own is its replica that
// serves the span afterwards, or nil. spanChanged is true if the repair changes any replica there.
func (c *comparison) mayLoseRows(own *replica, spanChanged bool) bool {
	if own != nil {
		// The repair may empty the replica, or take the records of other replicas in a join.
		return own.mayErase()
	}
	regionRecordMayBeLost := c.from.Forgets && c.deleted == nil
	rowsDeleted := spanChanged && losesRows(c.from.StoreID, c.replicas, c.serving)
	return regionRecordMayBeLost || rowsDeleted
}

// equalsKeepers tells whether the examination has shown already that the keepers have each row of a
// deleted replica. Its result holds only if the deleted replica has committed nothing beyond the
// compared index, and the keepers have applied that index on disk, and keep their rows.
func (g *checker) equalsKeepers(c *comparison) bool {
	// The checksums of transactional data leave RawKV pairs out.
	if c.deleted == nil || c.keepsReplica || len(c.serving) == 0 || g.raw == report.RawStray {
		return false
	}
	equal := g.Equal[c.deleted.ID]
	wasCompared := func(r *replica) bool {
		return r.ID == c.deleted.ID && slices.Contains(equal.Stores, r.store) &&
			r.described != nil && r.described.Region.Epoch.Version == equal.Version
	}
	for _, k := range c.serving {
		if !wasCompared(k) || k.appliedIndex() != equal.Index || k.mayLoseRecords() {
			return false
		}
	}
	return wasCompared(c.deleted) && c.deleted.commitIndex() <= equal.Index
}

// staysAsLearner tells whether the store keeps its replica as it is, beside one keeper whose log
// has all entries that it lacks. That leader has no cause to replace it by a snapshot, so no row is
// deleted.
func (c *comparison) staysAsLearner() bool {
	learner := replicaOn(c.replicas, c.from.StoreID, afterRepair)
	if c.keepsReplica || learner == nil || len(c.serving) != 1 {
		return false
	}
	keepsRows := func(r *replica) bool {
		return r.described != nil && r.isWritten() && r.action.Apply == nil && !r.mayErase()
	}
	leader := c.serving[0]
	if !keepsRows(learner) || !keepsRows(leader) || learner.ID != leader.ID {
		return false
	}
	own, its := learner.action.New, leader.action.New
	hasSameEnd := own.Last == its.Last && own.LastTerm == its.LastTerm
	isPrefix := own.Last < its.Last && own.LastTerm <= its.LastTerm
	return (hasSameEnd || isPrefix) && own.Applied >= its.Truncated.Index
}

// appendCandidates appends the stores to consider for the span that has these replicas.
//
// A store without a replica in the span can still have stray rows there. All such stores get the
// same query, so the first walk needs only one of them to put the span into that query. The second
// walk also gets each store that has answered with stray rows.
func (g *checker) appendCandidates(stores []*member, replicas []*replica) []*member {
	straysCovered := false
	for _, s := range g.members {
		switch {
		case s.needsOwnComparison(replicas):
			stores = append(stores, s)
		case !straysCovered:
			stores, straysCovered = append(stores, s), true
		}
	}
	return stores
}

func (s *member) needsOwnComparison(replicas []*replica) bool {
	return s.Forgets || len(s.strayDigests) > 0 ||
		slices.ContainsFunc(replicas, func(r *replica) bool { return r.store == s.StoreID })
}

func (r *replica) isChanged() bool { return r.action != nil }
