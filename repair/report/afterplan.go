package report

import (
	"context"

	"github.com/tikv-repair/tikv-repair/plan"
)

// These questions are about the store as its part of the plan leaves it.
var (
	_ = Define(plan.AskDigests, (*collector).digests)
	_ = Define(plan.AskVersions, (*collector).versions)
	_ = Define(plan.AskHistory, (*collector).history)
	_ = Define(plan.AskPreview, (*collector).preview)
)

// turn orders the questions. Those of this file change the view of the store, so they come last.
func turn(q plan.Question) int {
	return plan.Btoi(q.OfGuard() || plan.AskHistory.Is(q)) + 2*plan.Btoi(plan.AskPreview.Is(q))
}

func (c *collector) digests(ctx context.Context, q plan.GuardQuery) (a plan.GuardRows, _ error) {
	after, err := c.o.AfterPlan()
	if err == nil {
		a.Digests, err = after.Digests(ctx, q.Query)
	}
	return a, err
}

func (c *collector) versions(ctx context.Context, q plan.GuardQuery) (a plan.GuardRows, _ error) {
	after, err := c.o.AfterPlan()
	if err == nil {
		err = after.Rows(ctx, q.Query, func(x plan.Row) error {
			a.Versions = append(a.Versions, x)
			return nil
		})
	}
	return a, err
}

func (c *collector) history(_ context.Context, q plan.History) (a plan.History, err error) {
	a.History, err = c.o.History(q.History)
	return a, err
}

func (c *collector) preview(context.Context, struct{}) (a plan.Preview, err error) {
	a.Preview, err = c.o.Preview()
	return a, err
}
