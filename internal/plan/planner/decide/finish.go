package decide

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/lossranges"
)

// This file is the last stage of the planner. All decisions are made: changes has the actions of
// each store, and notes has the problems and the open questions. The functions here copy them into
// a plan.Plan. They sort what comes from maps, so that the same reports give the same plan.

// Outline builds the part that all plans have. It also changes its arguments: it sorts c.regions,
// and updates n.problems to be the problems of the plan.
func (in *Input) Outline(c *changes, n *Diagnostics) *plan.Plan {
	// Report each store that has replicas of regions which have gone on without it.
	for _, store := range slices.Sorted(maps.Keys(c.oldReplicas)) {
		n.AddProblem(&problem.ReturnedStore{Store: store, Regions: c.oldReplicas[store]})
	}
	slices.SortStableFunc(c.regions, func(a, b plan.RegionPlan) int {
		return cmp.Or(bytes.Compare(a.Range.Start, b.Range.Start), cmp.Compare(a.ID, b.ID))
	})
	p := &plan.Plan{Format: plan.PlanFormat, PlanID: in.Opt.PlanID, Tool: in.Opt.Tool,
		Made: in.Opt.Made, LostNodes: in.Opt.LostNodes, LivingNodes: in.Opt.LivingNodes,
		ClusterID: in.Store(in.StoreIDs()[0]).ClusterID,
		ToTS:      in.Opt.ToTS, Consistent: in.Opt.Consistent, Alone: in.Alone(),
		FailedStores: slices.Compact(slices.Sorted(slices.Values(in.Opt.FailedStores))),
		ByHand:       in.Opt.ByHand(), Stores: storePlans(in, c), Regions: c.regions}
	if p.FailedStores == nil {
		p.FailedStores = []uint64{} // [] in JSON, not null
	}
	if p.Regions == nil {
		p.Regions = []plan.RegionPlan{}
	}
	for _, id := range slices.Sorted(maps.Keys(n.Questions)) {
		if n.Optional[id] {
			p.Optional = append(p.Optional, *n.Questions[id])
		} else {
			p.Questions = append(p.Questions, *n.Questions[id])
		}
	}
	// Optional questions do not hold the plan up.
	p.Final = len(p.Questions) == 0
	// After the repair, PD must allocate ids and timestamps above all that are in use.
	p.Floors = replicastate.Floors{AllocID: max(c.lastID, in.MaxID()), TSO: in.MaxTS(),
		TSOTime: in.MaxTS().RFC3339()}
	n.Problems = slices.DeleteFunc(n.Problems, func(x problem.Problem) bool {
		// Actions solve a problem if they delete the replica with the wrong record.
		solved := plan.Solve(c.actions[problem.StoreOf(x)], x)
		return solved || in.Opt.Mend != nil && !concernsMend(in.Opt.Mend, x)
	})
	problem.Sort(n.Problems)
	p.Problems = problem.Describe(n.Problems)
	p.Forced = slices.Compact(slices.Sorted(slices.Values(in.Opt.Forced)))
	return p
}

// summarise counts the regions by what happens to them, and names the tables with a loss.
func summarise(in *Input, c *changes, e *effects) (s plan.Totals) {
	s.Healthy, s.EmptyRegions, s.AffectedTables = c.healthy, []uint64{}, []int64{}
	// in.Data returns an empty collector of key ranges, which can name the tables in them.
	// recreated gets the regions that are created empty, and withLoss the others that may have lost
	// writes.
	withLoss, recreated := in.Data(), in.Data()
	for _, r := range c.regions {
		switch r.Decision {
		case plan.DecisionRewind:
			s.Rewound++
		case plan.DecisionCreate:
			s.Created++
			s.EmptyRegions = append(s.EmptyRegions, r.ID)
		case plan.DecisionRewrite, plan.DecisionWait, plan.DecisionSplitOff, plan.DecisionStale:
			if existed := len(r.Old.Peers) > 0; existed {
				s.Rewritten++
			} else {
				s.Created++
			}
		}
		s.LossCertain += replicastate.Btoi(r.Loss.Certainty == loss.Certain)
		s.LossMaybe += replicastate.Btoi(r.Loss.Certainty == loss.Possible)
		s.CopyBytes += r.CopyBytes
		switch {
		case r.Decision == plan.DecisionCreate:
			recreated.Add(r.Range.Start, r.Range.End)
		case r.Loss.Certainty != loss.None:
			withLoss.Add(r.Range.Start, r.Range.End)
		}
	}
	s.Data, s.DataGone = withLoss.String(), recreated.String()
	s.AffectedTables = append(append(s.AffectedTables, withLoss.Tables()...), recreated.Tables()...)
	slices.Sort(s.AffectedTables)
	s.AffectedTables = slices.Compact(s.AffectedTables)
	if in.Rewinds() { // the rows of all regions go back, also where no record changes
		s.Healthy, s.Rewound = 0, s.Rewound+s.Healthy
	}
	s.Tombstoned = len(e.Deleted)
	return s
}

// storePlans returns the plans of all stores, also of those without actions.
func storePlans(in *Input, c *changes) (out []plan.StorePlan) {
	for _, id := range in.StoreIDs() {
		s := in.Store(id)
		part := plan.StorePlan{StoreID: id, Fingerprint: s.Fingerprint, Rewind: in.Rewinds(),
			Salvage: s.Salvaged, Heal: s.Damaged, HalfDestroyed: s.OnlyValuesMissing && !s.Damaged,
			Actions: c.actions[id]}
		if part.Actions == nil {
			part.Actions = []plan.Action{} // [] in JSON, not null
		}
		// The report describes the healed store, and so do the actions.
		part.Heal = part.Heal || part.HalfDestroyed && (!part.Idle() || in.Opt.Mend != nil)
		out = append(out, part)
	}
	return out
}

// finishMend turns p into the plan of a mend, which writes only one store. It drops the parts of
// the other stores, and describes the losses.
func finishMend(p *plan.Plan, in *Input, c *changes, e *effects, losses []lossranges.Finding) {
	m := in.Opt.Mend
	p.Stores, p.Alone = []plan.StorePlan{*p.Store(m.Store)}, true
	p.Mend = &plan.Mended{Mend: *m, Kept: c.keptDamaged,
		Forgets: len(in.Store(m.Store).LostRecords) > 0}
	p.Losses = in.Catalog().Of(losses)
	data := in.Data()
	for _, f := range losses {
		data.Add(f.Start, f.End)
	}
	p.Summary.Data = data.String()
	// A mend that was given no other store (Alone) deletes a replica without having seen the other
	// replicas of the region. Unseen lists the stores of those.
	for replica := range e.Deleted {
		if m.Alone && !m.Compares {
			p.Mend.Unseen = append(p.Mend.Unseen, replica.Region.OtherStores(m.Store)...)
		}
	}
	p.Mend.Unseen = slices.Compact(slices.Sorted(slices.Values(p.Mend.Unseen)))
}

// Plan builds the plan of the changes, without the findings of package lossanalysis.
func (res *Result) Plan(c *changes, n *Diagnostics) *plan.Plan {
	p := res.Outline(c, n)
	if res.Opt.Mend != nil {
		p.Txns = []txn.TxnVerdict{}
		finishMend(p, res.Input, c, res.effects, n.Losses)
	} else {
		p.Txns, p.Summary = res.verdicts, summarise(res.Input, c, res.effects)
	}
	return p
}
