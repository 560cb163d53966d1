package decide

import (
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/cluster"
	"github.com/tikv-repair/tikv-repair/plan/problem"
)

// A record that no reader can reach is no loss. GC even leaves such records incomplete in healthy
// stores, because it deletes long values before their versions. A store cannot tell that from
// damage: it knows neither the safe point nor the entire schema. So this file takes two kinds of
// gaps out of the reports:
//   - A version that a newer one had replaced at the safe point.
//   - Keys of a table that was dropped before the safe point. FLASHBACK TABLE cannot bring it back.

// withoutUnreachable returns the reports without the gaps that no reader can reach. dropped has the
// keys of dropped tables, as a result of plan.Union.
func withoutUnreachable(reports plan.Input, opt plan.Options, dropped []plan.Span) plan.Input {
	if !slices.ContainsFunc(reports.Stores, func(s *plan.StoreReport) bool { return s.Damaged }) {
		return reports
	}
	facts, _ := cluster.New(reports, opt)
	if facts == nil {
		return reports
	}
	in := input{Facts: facts, opt: opt}
	firstRead := min(in.collectedUntil(), in.lastTS())
	isUnreachable := func(g plan.Gap) bool {
		return g.ReplacedAt != 0 && g.ReplacedAt <= firstRead ||
			plan.HasSpan(dropped, g.Start, g.End)
	}
	hasGaps := map[uint64]bool{} // by store
	reports.Peers = slices.Clone(reports.Peers)
	for i, p := range reports.Peers {
		if p.Gaps != "" && !p.Mended {
			reports.Peers[i] = withoutGaps(p, isUnreachable)
		}
		hasGaps[p.StoreID] = hasGaps[p.StoreID] || reports.Peers[i].Gaps != ""
	}
	reports.Stores = slices.Clone(reports.Stores)
	for i, s := range reports.Stores {
		if s.OnlyValuesMissing && !hasGaps[s.StoreID] && len(s.LostRecords) == 0 {
			reports.Stores[i] = withoutDamage(*s)
		}
	}
	return reports
}

// withoutGaps returns a copy of p without some of its gaps. If none is left, the copy is intact.
func withoutGaps(p *plan.PeerReport, drop func(plan.Gap) bool) *plan.PeerReport {
	q := copyPeer(p)
	q.GapKeys = slices.DeleteFunc(slices.Clone(p.GapKeys), drop)
	q.Damage = slices.DeleteFunc(slices.Clone(p.Damage),
		func(d plan.Damage) bool { return drop(d.Gap) })
	q.Restored = p.Restored || len(p.Damage) > 0 && len(q.Damage) == 0
	if len(p.GapKeys) > 0 && len(q.GapKeys) == 0 { // no keys would mean any key
		q.Gaps, q.Damage, q.Restored, q.Doubt = "", nil, false, nil
	}
	return q
}

// withoutDamage returns the report of a store in which GC has caused all that looks like damage.
func withoutDamage(s plan.StoreReport) *plan.StoreReport {
	s.Damaged = false
	s.Problems = slices.DeleteFunc(slices.Clone(s.Problems), func(p problem.JSON) bool {
		return p.Name == new(problem.UnreadableKeys).Name()
	})
	return &s
}

// tablesWithGaps returns the ids of the tables in which a report has gaps.
func tablesWithGaps(reports plan.Input) map[int64]bool {
	tables := map[int64]bool{}
	for _, p := range reports.Peers {
		for _, g := range p.GapKeys {
			tables[plan.TableOf(g.Start)] = true
		}
	}
	delete(tables, 0) // keys outside of tables
	return tables
}

// findDroppedWithGaps returns the keys of the dropped tables in which a store has reported gaps. It
// returns nil while the stores have yet to send the schema.
func (rv *review) findDroppedWithGaps() []plan.Span { return rv.findDropped(rv.tablesWithGaps) }

// findDropped returns the keys of those of some tables that were dropped before the safe point.
func (rv *review) findDropped(tables map[int64]bool) (dropped []plan.Span) {
	suspects := maps.Clone(tables)
	safePoint := rv.collectedUntil()
	// Before the safe point, the schema may lack a table that existed then.
	if len(suspects) == 0 || rv.lastTS() < safePoint {
		return nil
	}
	// A table can be created after the safe point, and RECOVER TABLE brings an old id back.
	old, last := rv.askSchema(safePoint, answerOptional), rv.askSchema(rv.lastTS(), answerOptional)
	if old == nil || last == nil || old.Partial || last.Partial {
		return nil
	}
	for _, t := range slices.Concat(old.Tables, last.Tables) {
		for _, id := range append(t.RowIDs(), t.ID) {
			delete(suspects, id)
		}
	}
	for id := range suspects {
		if id <= old.NextGlobalID {
			dropped = append(dropped, plan.TableSpan(id))
		}
	}
	return plan.Union(dropped)
}
