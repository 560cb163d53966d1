package plan

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// WithoutRows returns a copy of the plan without the rows and log entries that it carries from one
// store to another; nil if it has none. The copy still has keys, and all decisions. It can be
// shown, but never applied: see RowsIn.
func (p *Plan) WithoutRows() *Plan {
	out := *p
	hasRows := slices.ContainsFunc(p.AllQuestions(), report.AskRowsAfter.Is)
	out.Questions, out.Optional, out.Stores = nil, nil, slices.Clone(p.Stores)
	for i := range out.Stores {
		s := &out.Stores[i]
		if !slices.ContainsFunc(s.Actions, Action.hasRows) {
			continue
		}
		hasRows, s.Actions = true, slices.Clone(s.Actions)
		for j := range s.Actions {
			s.Actions[j].dropRows()
		}
	}
	if !hasRows {
		return nil
	}
	out.RowsIn = p.Hash
	out.Seal()
	return &out
}

// CarriesRows tells whether the entire plan carries rows or log entries between stores.
func (p *Plan) CarriesRows() bool { return p.RowsIn != "" || p.HasRows }

func (p *Plan) actionsHaveRows() bool {
	return slices.ContainsFunc(p.Stores,
		func(s StorePlan) bool { return slices.ContainsFunc(s.Actions, Action.hasRows) })
}

func (a Action) hasRows() bool {
	l := a.Apply
	return a.Join != nil || l != nil && (l.Rest != nil || l.Merge != nil && l.Merge.Entry != nil)
}

// dropRows changes nothing that a points to, because the entire plan shares that.
func (a *Action) dropRows() {
	if a.Apply != nil {
		l := *a.Apply
		l.Rest = nil
		if m := l.Merge; m != nil {
			l.Merge = &replicastate.MergeEntries{RegionID: m.RegionID, Index: m.Index}
		}
		a.Apply = &l
	}
	if a.Join != nil {
		j := *a.Join
		j.Rows, a.Join = slices.Clone(j.Rows), &j
		for i := range j.Rows {
			j.Rows[i].Records = nil
		}
	}
}
