package repair

import (
	"context"
	"errors"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/repair/guard"
	"github.com/tikv-repair/tikv-repair/repair/report"
)

// guardPlan runs the guard on the reports and answers from which a plan was made. If answers are
// missing, it adds the next questions to the plan. Otherwise it adds the guard's problems, and
// apply need not look at the rows again.
func guardPlan(ctx context.Context, p *plan.Plan, in *plan.Input, stated plan.Options) error {
	if !p.Final || p.Alone || !guard.Decides(p) {
		return nil
	}
	var o Options
	o.follow(p, stated, in.PD)
	r := guard.Repair{Plan: p, Problems: p.Problems, SafePoint: mvcc.MaxTS}
	if o.safePoint != nil {
		r.SafePoint = *o.safePoint
	}
	answers := guard.NewAnswers(in, p)
	for _, report := range in.Sorted().Stores {
		if part := p.Store(report.StoreID); part != nil {
			r.Stores = append(r.Stores,
				guard.Member{Store: answers.Of(report), Actions: part.Actions})
		}
	}
	if r.Idle() {
		return nil
	}
	found, err := guard.Check(ctx, r)
	if errors.Is(err, guard.ErrUnanswered) {
		open := &p.Optional
		if len(p.Blocking()) > 0 { // the answers can solve these problems
			open, p.Final = &p.Questions, false
		}
		*open = append(*open, answers.Open()...)
		return nil
	}
	if err != nil {
		return err
	}
	guard.Settle(p, found)
	for _, s := range p.Stores {
		addProblems(p, problem.Describe(found[s.StoreID]))
		noteDeleted(p, found[s.StoreID])
	}
	p.RowsCompared, p.Losses = true, p.Loss()
	return nil
}

// afterPart returns a store as its part of a plan leaves it. Only the store's view changes.
func afterPart(ctx context.Context, s *opened, o CollectOptions,
	memory int64) (*planned, error) {
	s.problems = report.StoreProblems(s.Store)
	a := newPlanned(s, o.Plan, o.Threads, memory)
	a.part = o.Plan.Store(s.Ident.StoreID)
	if a.part == nil {
		return nil, a.mismatch("the plan has no part for this store",
			advice.Say("make the plan again"))
	}
	return a, a.edit(ctx, &Options{Now: o.Now})
}
