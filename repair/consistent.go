package repair

import (
	"context"
	"io"
	"slices"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/repair/report"
)

// FindConsistent returns the consistent time of some stores, as a repair of exactly these stores
// finds it. reports writes the result of report.Collect for each store, one after the other. The
// stores must have their raft logs.
func FindConsistent(reports func(report.Options, io.Writer) error) (*plan.Consistency, error) {
	collect := func(in *plan.Input, o report.Options) error {
		o.Consistent = true
		if err := reports(o, &plan.LineWriter{Add: in.Add}); err != nil {
			return err
		}
		return in.Close()
	}
	var in plan.Input
	if err := collect(&in, report.Options{}); err != nil {
		return nil, err
	}
	p, err := planWithAnswers(&in, plan.Options{PlanID: "read", Consistent: true}, collect)
	if err != nil {
		return nil, err
	}
	return p.Consistency, nil
}

// findsT tells whether the run has to find its T before it plans.
func (c *conductor) findsT() bool {
	return c.o.Plan.Consistent && c.o.Plan.Found == nil && !c.resumed
}

// findT sets the consistent T, if a rewind is needed. The stores were opened as for a repair
// without T. If they have not read all files, findT opens them again as a rewind needs them.
func (c *conductor) findT(ctx context.Context) error {
	c.o.Say("looking for the newest time at which all regions are complete")
	if err := c.decide(ctx); err != nil {
		return err
	}
	c.o.Plan = c.o.Plan.At(c.plan.Consistency)
	switch {
	case c.o.Plan.ToTS == 0 || c.heals:
		return nil
	case c.surveys:
		return c.endSurvey(ctx)
	}
	if c.strict() && slices.ContainsFunc(c.stores,
		func(s *clusterStore) bool { return s.Salvaged }) {
		if c.mayHeal() {
			return ErrDamageMet
		}
		return &base.Error{Class: base.ErrCorrupt, Op: c.o.Command,
			Reason: "the consistent time is " + c.plan.Consistency.Time +
				", but reset needs stores without damage; nothing was written",
			Advice: advice.Words("the same command with recover in place of reset")}
	}
	c.close()
	c.res.Unread = false
	return c.open(ctx)
}
