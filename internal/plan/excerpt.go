package plan

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/problem"
)

// A plan grows with the cluster, by about 2 KB for each region. The work of a host must not, so a
// host decodes only excerpts. An excerpt has the Hash of the entire plan.

// Part returns the excerpt that a store needs to carry out its actions, and to verify them. It has
// only the regions that concern this store.
func (p *Plan) Part(store uint64) *Plan {
	out, own := p.excerpt(), p.Store(store)
	out.Txns, out.Questions, out.Recalls = p.Txns, p.Questions, p.Recalls
	if own == nil {
		return out
	}
	out.Store(store).Actions = own.Actions
	concerns := own.concerns()
	for i := range p.Regions {
		if concerns(&p.Regions[i]) {
			out.Regions = append(out.Regions, p.Regions[i])
		}
	}
	return out
}

// concerns returns the test for the regions of a store's part.
func (s *StorePlan) concerns() func(*RegionPlan) bool {
	hasAction := map[uint64]bool{}
	for i := range s.Actions {
		hasAction[s.Actions[i].RegionID] = true
	}
	isOwn := func(x Survivor) bool { return x.StoreID == s.StoreID }
	return func(r *RegionPlan) bool {
		return hasAction[r.ID] || r.WinnerStore == s.StoreID ||
			slices.Contains(r.KeptStores, s.StoreID) || slices.ContainsFunc(r.Survivors, isOwn)
	}
}

// Header returns the excerpt that describes the repair to status, undo and later repairs. It has no
// regions, and no rows.
func (p *Plan) Header() *Plan {
	out := p.excerpt()
	out.KeptCounters = nil
	if p.LossSummary == nil { // the summary is then derived from these
		out.Losses, out.Problems, out.Optional = p.Losses, p.Problems, p.Optional
	}
	return out
}

// excerpt returns a copy of the plan without the lists that grow with the cluster. Each store keeps
// the outline of one action, which shows that it is not idle.
func (p *Plan) excerpt() *Plan {
	out := *p
	out.ExcerptOf, out.source, out.isOutline = cmp.Or(p.RowsIn, p.Hash), nil, false
	out.Format, out.Hash, out.Stores = PlanFormat, out.ExcerptOf, slices.Clone(p.Stores)
	out.Regions, out.Txns, out.Questions, out.Optional, out.Recalls = nil, nil, nil, nil, nil
	for i, s := range out.Stores {
		if len(s.Actions) > 0 {
			out.Stores[i].Actions = []Action{{Kind: s.Actions[0].Kind,
				RegionID: s.Actions[0].RegionID}}
		}
	}
	if p.Mend == nil { // the result of a mend has both
		out.Losses, out.Problems = nil, firstOfEachKind(p.Problems)
	}
	return &out
}

// firstOfEachKind returns the first problem of each name and severity.
func firstOfEachKind(all []problem.Record) (first []problem.Record) {
	for _, p := range all {
		isSame := func(q problem.Record) bool {
			return q.Name == p.Name && q.Severity == p.Severity
		}
		if !slices.ContainsFunc(first, isSame) {
			first = append(first, p)
		}
	}
	return first
}
