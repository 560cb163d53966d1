package repair

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/klauspost/compress/s2"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/decide"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/repair/report"
)

// maxRounds is how often the stores answer questions of the plan.
const maxRounds = 8

// open opens all stores. They stay open until the end: each is read once, and no server can start
// on it meanwhile.
func (c *conductor) open(ctx context.Context) error {
	c.heals = c.heals || c.resumed && c.plan.Heals()
	c.surveys = c.mayHeal() && !c.o.Quick
	gone, err := c.openAll(ctx)
	if c.previews(err) {
		c.damaged = err
		c.close()
		gone, err = c.openAll(ctx)
	}
	if err != nil || gone != nil && !c.resumed {
		return cmp.Or(err, gone)
	}
	if err := c.identify(ctx); err != nil {
		return err
	}
	if c.resumed {
		return cmp.Or(c.allGiven(gone), gone)
	}
	if c.strict() {
		return nil
	}
	err = c.salvage(ctx, func(*clusterStore) *SalvageRequest {
		return &SalvageRequest{Quick: !c.readsAll()}
	})
	for _, s := range c.stores {
		c.res.Unread = c.res.Unread || s.Unread && c.o.Command != "reset"
	}
	if err != nil || c.o.Plan.ToTS == 0 {
		return err
	}
	return c.endSurvey(ctx)
}

// endSurvey decides how a rewind goes on that has read all files. If a store is damaged, it heals
// the stores. Otherwise their readers fail at damage from now on.
func (c *conductor) endSurvey(ctx context.Context) error {
	if !c.surveys {
		return nil
	}
	c.surveys = false
	c.heals = slices.ContainsFunc(c.stores,
		func(s *clusterStore) bool { return s.Damaged || s.Salvaged })
	if c.heals {
		return nil
	}
	return c.salvage(ctx, func(*clusterStore) *SalvageRequest {
		return &SalvageRequest{Strict: true}
	})
}

// openAll opens the stores side by side. gone is the error of the first directory that is no store.
func (c *conductor) openAll(ctx context.Context) (gone, err error) {
	err = each(ctx, c.stores, c.o.Threads, func(ctx context.Context, _ int, s *clusterStore) error {
		o, err := s.Open(ctx, OpenRequest{Job: c.job(s), Strict: c.strict(),
			PreviewsDamage: c.previews(base.ErrCorrupt)})
		switch {
		case errors.Is(err, base.ErrNotStore):
			s.gone = err
			return nil
		case err != nil:
			return err
		case c.damaged != nil && o.RecordsUnreadable:
			return &base.Error{Class: base.ErrCorrupt, Op: c.o.Command, Path: s.Dir(),
				Reason: "there is no preview, because region records are lost: they say which " +
					"rows the store has", Err: c.damaged}
		case c.strict() && c.mayHeal() && o.Damaged:
			return ErrDamageMet
		}
		s.Opened = *o
		return nil
	})
	if err != nil {
		return nil, err
	}
	c.tails = nil
	for _, s := range c.stores {
		gone, c.tails = cmp.Or(gone, s.gone), append(c.tails, s.DroppedTails...)
		for _, warning := range s.Warnings {
			c.o.Say("%s", warning)
		}
		for _, note := range s.Notes {
			c.o.Step("%s", note)
		}
	}
	return gone, nil
}

// allGiven refuses to continue a plan without one of its stores.
func (c *conductor) allGiven(gone error) error {
	for _, p := range c.plan.Stores {
		if c.store(p.StoreID) == nil {
			return &base.Error{Class: base.ErrPlanMismatch, Op: c.o.Command,
				Reason: fmt.Sprintf("plan %s has a part for store %d, whose directory was "+
					"not given", c.plan.PlanID, p.StoreID), Err: gone,
				Advice: advice.Say("give the directories of all stores in one command; or " +
					"undo the plan on each fenced store: `undo DIR`")}
		}
	}
	return nil
}

// strict tells whether the stores are read as whole ones, for a rewind.
func (c *conductor) strict() bool { return c.o.Plan.ToTS != 0 && c.damaged == nil && !c.readsAll() }

// readsAll tells whether the stores look for damage in all their files.
func (c *conductor) readsAll() bool { return c.surveys || c.heals }

// mayHeal tells whether a rewind that meets damage begins again, and heals the stores.
func (c *conductor) mayHeal() bool { return c.o.Command != "reset" && !c.heals && !c.resumed }

// previews tells whether err is damage that a rewind refuses, and that its preview can pass over.
func (c *conductor) previews(err error) bool {
	return c.o.DryRun && c.strict() && !c.mayHeal() && errors.Is(err, base.ErrCorrupt)
}

// salvage sends each store its request, if it has one.
func (c *conductor) salvage(ctx context.Context,
	request func(*clusterStore) *SalvageRequest) error {
	return each(ctx, c.stores, c.atOnce(), func(ctx context.Context, _ int, s *clusterStore) error {
		r := request(s)
		if r == nil {
			return nil
		}
		o, err := s.Salvage(ctx, *r)
		if err == nil {
			s.Opened = *o
		}
		return err
	})
}

// salvageMet salvages the stores whose reports have met damage that nobody had looked for.
func (c *conductor) salvageMet(ctx context.Context, in *plan.Input) (met bool, err error) {
	stops := map[uint64]bool{}
	for _, p := range in.Peers {
		stops[p.StoreID] = stops[p.StoreID] || p.Stops() != ""
	}
	unread := func() (n int) {
		for _, s := range c.stores {
			if s.Unread {
				n++
			}
		}
		return n
	}
	before := unread()
	err = c.salvage(ctx, func(s *clusterStore) *SalvageRequest {
		logs := stops[s.StoreID] && c.o.Command != "reset"
		if !s.Unread && !(logs && c.strict()) {
			return nil
		}
		return &SalvageRequest{Quick: true, Logs: logs}
	})
	return unread() < before, err
}

// decide collects the reports of all stores and makes the plan. If the plan has questions, the
// stores answer them, and decide plans again.
func (c *conductor) decide(ctx context.Context) error {
	c.reports = nil
	var in plan.Input
	if err := c.collect(ctx, &in, report.Options{}); err != nil {
		return err
	}
	if met, err := c.salvageMet(ctx, &in); err != nil {
		return err
	} else if met {
		in = plan.Input{}
		if err := c.collect(ctx, &in, report.Options{}); err != nil {
			return err
		}
	}
	for _, p := range c.o.PD {
		if len(in.Stores) > 0 && p.ClusterID != in.Stores[0].ClusterID && c.o.Command == "reset" {
			return &base.Error{Class: base.ErrUsage, Op: c.o.Command, Path: c.stores[0].Dir(),
				Reason: fmt.Sprintf("the store belongs to cluster %d, the PD directory to "+
					"cluster %d", in.Stores[0].ClusterID, p.ClusterID),
				Advice: advice.Words("name the PD directory of the store's own cluster")}
		}
	}
	in.PD = append(in.PD, c.o.PD...)
	o := c.o.Plan
	o.Consistent = o.Consistent && !c.findsT()
	p, err := planWithAnswers(&in, o, func(in *plan.Input, o report.Options) error {
		return c.collect(ctx, in, o)
	})
	if err != nil {
		return err
	}
	if p.Recalls = c.recalls; len(p.Recalls) > 0 {
		p.Seal()
	}
	c.plan, c.reports = p, &in
	return nil
}

// planWithAnswers makes a plan. As long as it has questions, answer adds the answers to in, and the
// planner starts again.
func planWithAnswers(in *plan.Input, o plan.Options,
	answer func(*plan.Input, report.Options) error) (*plan.Plan, error) {
	for round := 0; ; round++ {
		p, err := MakePlan(*in, o)
		if err != nil || len(p.AllQuestions()) == 0 || round == maxRounds {
			return p, err
		}
		ask := report.Options{Questions: p.AllQuestions(), PlanID: p.PlanID}
		if err := answer(in, ask); err != nil {
			return nil, err
		}
	}
}

// MakePlan makes a plan. If the problems allow no plan, MakePlan returns an error.
func MakePlan(in plan.Input, o plan.Options) (*plan.Plan, error) {
	p, problems := decide.Make(in, o)
	if p == nil {
		e := &base.Error{Class: base.ErrProblems, Op: "plan",
			Reason: "no plan is possible for these reports"}
		if len(problems) > 0 {
			p := problems[0]
			e.Reason = fmt.Sprintf("%s, %s: %s", p.Name(), p.Where(), problem.What(p))
			e.Advice = problem.Advice(p)
		}
		return nil, e
	}
	return p, nil
}

// collect reads the report, or the answers, of every store. The planner takes one report after the
// other, so those that are made side by side wait in compressed form.
func (c *conductor) collect(ctx context.Context, in *plan.Input, o report.Options) error {
	o.ToTS, o.SafePoint, o.Now, o.Tool = c.o.Plan.ToTS, c.o.Plan.SafePoint, c.o.Now, c.o.Version
	o.Consistent = c.o.Plan.Consistent
	o.NoLocks = len(c.stores) == 1 && o.ToTS != 0 && len(c.o.Plan.FailedStores) == 0
	waiting := make([]bytes.Buffer, len(c.stores))
	ask := func(ctx context.Context, i int, s *clusterStore) error {
		if i == 0 {
			return s.Report(ctx, o, &plan.LineWriter{Add: in.Add})
		}
		w := s2.NewWriter(&waiting[i], s2.WriterConcurrency(1), s2.WriterBlockSize(reportBlock))
		return cmp.Or(s.Report(ctx, o, w), w.Close())
	}
	err := each(ctx, c.stores, c.o.Threads, ask)
	for i := 1; i < len(waiting) && err == nil; i++ {
		_, err = io.Copy(&plan.LineWriter{Add: in.Add},
			s2.NewReader(&waiting[i], s2.ReaderMaxBlockSize(reportBlock)))
		waiting[i] = bytes.Buffer{}
	}
	if err != nil {
		return err
	}
	return in.Close()
}

const reportBlock = 64 << 10
