package decide

import (
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/clusterinfo"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// A record that no reader can reach is no loss. GC even leaves such records incomplete in healthy
// stores, because it deletes long values before their versions. A store cannot tell that from
// damage: it knows neither the safe point nor the entire schema. So this file takes two kinds of
// gaps out of the reports:
//   - A version that a newer one had replaced at the safe point.
//   - Keys of a table that was dropped before the safe point. FLASHBACK TABLE cannot bring it back.
//
// Which safe point counts depends on the gap. A value that is missing from intact files is itself a
// trace of GC (ExplainedByGCUntil). An unreadable block is none, so it needs a safe point that GC
// has certainly reached (ReachedSafePoint).

// withoutUnreachable returns the reports without the gaps that no reader can reach. dropped has the
// keys of dropped tables, as a result of keyrange.Union.
func withoutUnreachable(reports report.Input, opt plan.Options,
	dropped []keyrange.Span) report.Input {
	if !slices.ContainsFunc(reports.Stores, func(s *report.StoreReport) bool { return s.Damaged }) {
		return reports
	}
	facts, _ := clusterinfo.New(reports, opt)
	if facts == nil {
		return reports
	}
	in := Input{Info: facts, Opt: opt}
	firstRead := min(in.ExplainedByGCUntil(), in.LastTS())
	isUnreachable := func(g replicastate.Gap) bool {
		return g.ReplacedAt != 0 && g.ReplacedAt <= firstRead ||
			keyrange.HasSpan(dropped, g.Start, g.End)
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
func withoutGaps(p *report.PeerReport, drop func(replicastate.Gap) bool) *report.PeerReport {
	q := copyPeer(p)
	q.GapKeys = slices.DeleteFunc(slices.Clone(p.GapKeys), drop)
	q.Damage = slices.DeleteFunc(slices.Clone(p.Damage),
		func(d replicastate.Damage) bool { return drop(d.Gap) })
	q.Restored = p.Restored || len(p.Damage) > 0 && len(q.Damage) == 0
	if len(p.GapKeys) > 0 && len(q.GapKeys) == 0 { // no keys would mean any key
		q.Gaps, q.Damage, q.Restored, q.Doubt = "", nil, false, nil
	}
	return q
}

// withoutDamage returns the report of a store in which GC has caused all that looks like damage.
func withoutDamage(s report.StoreReport) *report.StoreReport {
	s.Damaged = false
	s.Problems = slices.DeleteFunc(slices.Clone(s.Problems), func(p problem.Record) bool {
		return p.Name == new(problem.UnreadableKeys).Name()
	})
	return &s
}

// withCollectedValues returns the reports, in which the values that are missing from intact files
// are only a possible loss if the last repair has rewound to a T that GC may have passed.
//
// Such a rewind makes garbage the newest version of its row. For example, a row has a Put at 10, a
// Delete at 20 and a Put at 40. GC removes the Delete and the old value, but has yet to compact the
// Put at 10. After a rewind to 30, that Put lacks its value, although the row did not exist at T.
func withCollectedValues(reports report.Input) report.Input {
	rewound := map[uint64]bool{}
	for _, s := range reports.Stores {
		if s.OnlyValuesMissing && s.Earlier != nil && s.Earlier.Collected {
			rewound[s.StoreID] = true
		}
	}
	if len(rewound) == 0 {
		return reports
	}
	reports.Peers = slices.Clone(reports.Peers)
	for i, p := range reports.Peers {
		if !rewound[p.StoreID] || len(p.Damage) == 0 {
			continue
		}
		q := copyPeer(p)
		q.Damage = nil
		for _, d := range p.Damage {
			q.Damage = append(q.Damage, replicastate.Damage{Gap: d.Gap,
				Cause: replicastate.LossCollected})
		}
		reports.Peers[i] = q
	}
	return reports
}

// ExplainedByGCUntil returns the time up to which GC explains records that are missing from intact
// files. That is the highest safe point, if mysql.tidb has one. If not, CollectedUntil may guess.
func (in *Input) ExplainedByGCUntil() mvcc.TS {
	if in.HasSavedSafePoint() {
		sp, _, _ := in.SafePoint()
		return sp
	}
	return in.CollectedUntil()
}

// GapTables has the ids of the tables in which the reports have gaps.
type gapTables struct {
	// Unreadable has those with a gap on a store with damaged files, and LackingValues the others.
	Unreadable, LackingValues map[int64]bool
}

func findGapTables(reports report.Input) gapTables {
	hasIntactFiles := map[uint64]bool{}
	for _, s := range reports.Stores {
		hasIntactFiles[s.StoreID] = s.OnlyValuesMissing
	}
	t := gapTables{map[int64]bool{}, map[int64]bool{}}
	for _, p := range reports.Peers {
		for _, g := range p.GapKeys {
			switch id := keyrange.TableOf(g.Start); {
			case id == 0: // keys outside of tables
			case hasIntactFiles[p.StoreID]:
				t.LackingValues[id] = true
			default:
				t.Unreadable[id] = true
			}
		}
	}
	maps.DeleteFunc(t.LackingValues, func(id int64, _ bool) bool { return t.Unreadable[id] })
	return t
}
