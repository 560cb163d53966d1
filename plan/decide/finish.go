package decide

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/audit"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// rangeOf describes a region's range.
func (pl *planner) rangeOf(r raftstate.Region) plan.Range {
	return plan.Range{Start: r.StartKey, End: r.EndKey,
		StartText: text.Key(r.StartKey, pl.Layout.Keyspaces),
		EndText:   text.Key(r.EndKey, pl.Layout.Keyspaces)}
}

func (pl *planner) finish(c *plan.Consistency) *plan.Plan {
	for _, store := range slices.Sorted(maps.Keys(pl.oldReplicas)) {
		pl.problem(&problem.ReturnedStore{Store: store, Regions: pl.oldReplicas[store]})
	}
	slices.SortStableFunc(pl.regions, func(a, b plan.RegionPlan) int {
		return cmp.Or(bytes.Compare(a.Range.Start, b.Range.Start), cmp.Compare(a.ID, b.ID))
	})
	p := &plan.Plan{Format: plan.PlanFormat, PlanID: pl.opt.PlanID, Tool: pl.opt.Tool,
		Made: pl.opt.Made, LostNodes: pl.opt.LostNodes,
		ClusterID: pl.Store(pl.StoreIDs()[0]).ClusterID,
		ToTS:      pl.opt.ToTS, Consistent: pl.opt.Consistent, Consistency: c, Alone: pl.Alone(),
		Counters:     pl.counters,
		FailedStores: slices.Compact(slices.Sorted(slices.Values(pl.opt.FailedStores))),
		ByHand:       pl.opt.ByHand(), Stores: pl.storePlans(), Regions: pl.regions, Txns: pl.txns}
	if p.FailedStores == nil {
		p.FailedStores = []uint64{}
	}
	for _, id := range slices.Sorted(maps.Keys(pl.ask)) {
		if pl.optional[id] {
			p.Optional = append(p.Optional, *pl.ask[id])
		} else {
			p.Questions = append(p.Questions, *pl.ask[id])
		}
	}
	p.Final = len(p.Questions) == 0
	if pl.rewind() {
		p.ToTime = pl.opt.ToTS.RFC3339()
		sp, source, sure := pl.SafePoint()
		if sure {
			p.SafePoint, p.GCNeverRan, p.SafePointSource = sp, sp == 0, source
		}
		if slices.ContainsFunc(p.Regions,
			func(r plan.RegionPlan) bool { return max(len(r.KeptStores), len(r.Survivors)) > 1 }) {
			p.SameRows = &plan.SameRows{Tables: pl.schemas[p.ToTS].LiveTables()}
		}
	}
	p.Floors = plan.Floors{AllocID: max(pl.lastID, pl.MaxID()), TSO: pl.MaxTS(),
		TSOTime: pl.MaxTS().RFC3339()}
	pl.healed()
	pl.problems = slices.DeleteFunc(pl.problems, func(x problem.Problem) bool {
		return plan.Solve(pl.actions[problem.StoreOf(x)], x) ||
			pl.opt.Mend != nil && !concernsMend(pl.opt.Mend, x)
	})
	problem.Sort(pl.problems)
	p.Problems = problem.Describe(pl.problems)
	p.Forced = slices.Compact(slices.Sorted(slices.Values(pl.opt.Forced)))
	if pl.opt.Mend != nil {
		pl.finishMend(p)
		p.Seal()
		return p
	}
	pl.summarise(p)
	p.Losses = pl.losses()
	if p.Final {
		p.PD, p.AfterRepair = plan.JoinPDSummaries(pl.in.PD), plan.AfterRepair(p, pl.in)
		p.AfterRepair.NoTiDB = pl.Layout.NoTiDB
	}
	p.Seal()
	return p
}

// unnamed adds a loss to the plan that audit.Check found and the planner did not name.
func (pl *planner) unnamed(p *plan.Plan, v audit.Violation) {
	x := &problem.CertainLoss{Region: v.Region, Store: v.Store, First: v.Lost.First,
		Last: v.Lost.Last,
		Why:  v.Lost.Why}
	for i := range p.Regions {
		if r := &p.Regions[i]; r.ID == v.Region {
			r.Loss.Certainty, r.Loss.Entries = plan.LossCertain, append(r.Loss.Entries, *v.Lost)
			x.Data = pl.DataIn(r.Range.Start, r.Range.End)
			pl.lose(plan.Span{Start: r.Range.Start, End: r.Range.End}, plan.FatePossible,
				plan.LossEntries)
		}
	}
	pl.problem(x)
	problem.Sort(pl.problems)
	p.Problems = problem.Describe(pl.problems)
	p.Seal()
}

func (pl *planner) summarise(p *plan.Plan) {
	s := &p.Summary
	s.Healthy, s.EmptyRegions, s.AffectedTables = pl.healthy, []uint64{}, []int64{}
	data, gone := pl.Data(), pl.Data()
	for i := range p.Regions {
		r := p.Regions[i]
		switch r.Decision {
		case plan.DecisionRewind:
			s.Rewound++
		case plan.DecisionCreate:
			s.Created++
			s.EmptyRegions = append(s.EmptyRegions, r.ID)
		case plan.DecisionRewrite, plan.DecisionWait, plan.DecisionSplitOff, plan.DecisionStale:
			s.Rewritten += plan.Btoi(len(r.Old.Peers) > 0)
			s.Created += plan.Btoi(len(r.Old.Peers) == 0)
		}
		s.LossCertain += plan.Btoi(r.Loss.Certainty == plan.LossCertain)
		s.LossMaybe += plan.Btoi(r.Loss.Certainty == plan.LossPossible)
		s.CopyBytes += r.CopyBytes
		switch {
		case r.Decision == plan.DecisionCreate:
			gone.Add(r.Range.Start, r.Range.End)
		case r.Loss.Certainty != plan.LossNone:
			data.Add(r.Range.Start, r.Range.End)
		}
	}
	s.Data, s.DataGone = data.String(), gone.String()
	s.AffectedTables = append(append(s.AffectedTables, data.Tables()...), gone.Tables()...)
	slices.Sort(s.AffectedTables)
	s.AffectedTables = slices.Compact(s.AffectedTables)
	if pl.rewind() { // the rows of all regions go back, also where no record changes
		s.Healthy, s.Rewound = 0, s.Rewound+s.Healthy
	}
	if s.LossCertain+s.LossMaybe > 0 && !pl.rewind() {
		s.Window = pl.window(p.Consistency)
	}
	s.Tombstoned = len(pl.destroyed)
}

// regionPlan returns the plan for an existing region, with its survivors and without the result.
func (pl *planner) regionPlan(g *group, d plan.Decision) plan.RegionPlan {
	old := *pl.Latest(g.peers)
	rp := plan.RegionPlan{ID: g.id, Range: pl.rangeOf(old), Decision: d,
		LostQuorum: g.whyUnhealthy != "", Old: old}
	rp.Cause, rp.Reason = pl.causeOf(g)
	for _, p := range g.peers {
		own, _ := p.Region.PeerOn(p.StoreID)
		rp.Survivors = append(rp.Survivors, plan.Survivor{StoreID: p.StoreID, PeerID: own.ID,
			Role:  own.Role.String(),
			State: p.State.String(), ConfVer: p.Region.Epoch.ConfVer,
			Version:     p.Region.Epoch.Version,
			RaftNumbers: p.RaftNumbers})
	}
	return rp
}

// storePlans returns the plans of all stores, also of those without actions.
func (pl *planner) storePlans() (out []plan.StorePlan) {
	for _, id := range pl.StoreIDs() {
		s := pl.Store(id)
		out = append(out, plan.StorePlan{StoreID: id, Fingerprint: s.Fingerprint,
			Rewind:  pl.rewind(),
			Salvage: s.Salvaged, Heal: s.Damaged,
			Actions: append([]plan.Action{}, pl.actions[id]...)})
	}
	return out
}
