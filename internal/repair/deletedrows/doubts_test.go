package deletedrows

import (
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows/newer"
)

func TestDoubts(t *testing.T) {
	plain := func() *plan.Plan {
		return &plan.Plan{ToTS: 9, SafePoint: 5, Consistency: new(report.Consistency),
			LossSummary: &loss.Summary{Deleted: &loss.Rewind{T: 9},
				Accepted: []string{"most-rows-lost"}}}
	}
	if got := FindDoubts(plain(), false); got != nil {
		t.Errorf("a plain rewind has the doubts %v", got)
	}
	inexact := Job{Count: new(Count), Previous: new(newer.Previous),
		Note: &plan.RowsNote{Doubts: FindDoubts(plain(), true)}}
	if got := inexact.ListDoubts(); !slices.Equal(got, []Doubt{Unlisted, ReplicasDiffer}) {
		t.Errorf("an inexact count of different replicas has the doubts %v", got)
	}
	for i, c := range []struct {
		want   Doubt
		change func(*plan.Plan)
	}{
		{OtherLoss, func(p *plan.Plan) { p.Consistency.Outage = new(report.Outage) }},
		{OtherLoss, func(p *plan.Plan) { p.LossSummary.Tables = make([]loss.Table, 1) }},
		{OtherStores, func(p *plan.Plan) { p.Alone = true }},
		{MaybeCollected, func(p *plan.Plan) { p.SafePoint = 0 }},
		{MaybeCollected, func(p *plan.Plan) { p.SafePoint = 10 }},
		{MaybeCollected, func(p *plan.Plan) { p.LossSummary.MayBeCollected = true }},
	} {
		p := plain()
		c.change(p)
		if got := FindDoubts(p, false); !slices.Equal(got, []Doubt{c.want}) {
			t.Errorf("case %d: %v, want %s", i, got, c.want)
		}
	}
}
