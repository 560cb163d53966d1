package repair

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/repair/guard"
	"github.com/tikv-repair/tikv-repair/scan/history"
)

// planAll is the Planner of a cluster. A rewind that meets damage begins again, and heals it.
func (c *conductor) planAll(ctx context.Context, o *Options) ([]*Member, error) {
	asked := c.o.Plan
	members, err := c.planOnce(ctx, o)
	if !c.strict() || !c.mayHeal() || !errors.Is(err, ErrDamageMet) && !base.Unreadable(err) {
		return members, err
	}
	c.o.Say("a store is damaged: reading all files")
	c.close()
	c.o.Plan, c.heals, c.res.Plan, c.res.Unread, o.Refused = asked, true, nil, false, nil
	return c.planOnce(ctx, o)
}

func (c *conductor) planOnce(ctx context.Context, o *Options) ([]*Member, error) {
	done, err := c.findPlan(ctx)
	if err != nil || done {
		return nil, err
	}
	for again := true; again; {
		c.res.PlanID, c.res.Plan = c.plan.PlanID, c.plan
		if !guard.Decides(c.plan) && !c.worthPreparing(o) {
			return nil, nil
		}
		if err = c.prepare(ctx, o); errors.Is(err, errRefused) {
			c.members = nil
			return nil, nil
		}
		if again, err = c.replans(err); again {
			c.close() // the log entries are applied to the opened stores
			if err = c.open(ctx); err == nil {
				err = c.decide(ctx)
			}
		}
		if err != nil {
			return nil, err
		}
	}
	if c.plan.ToTS != 0 && !c.resumed {
		c.res.Loss = c.loss()
		o.Problems = c.res.Loss.Problems
		c.leaveUnchanged()
	}
	o.Refused = cmp.Or(c.damaged, o.Refused)
	for _, m := range c.members {
		if c.resumed && m.Changes { // a disk may have got worse since the interruption
			m.Problems = append(m.Problems, problem.Describe(c.unreadableRows(m))...)
		}
	}
	return c.members, nil
}

// findPlan looks for the plan of an interrupted run, or makes a new one. It returns true if an
// earlier run has done everything.
func (c *conductor) findPlan(ctx context.Context) (done bool, err error) {
	if c.resumed, err = c.resume(ctx); err != nil {
		return false, err
	}
	if err := c.open(ctx); err != nil || c.resumed {
		return false, err
	}
	// A new plan for the same decisions of the operator would not be empty.
	if done, err = c.doneBefore(ctx); err != nil || done {
		if c.res.DoneBefore = done; done {
			c.res.PlanID, c.res.Plan = c.plan.PlanID, c.plan
		}
		return done, err
	}
	if err := c.examineFirst(ctx); err != nil {
		return false, err
	}
	if c.findsT() {
		if err := c.findT(ctx); err != nil {
			return false, err
		}
	}
	return false, c.decide(ctx)
}

// worthPreparing refuses a new plan with a problem that the operator has not accepted. A dry run of
// a rewind goes on, and shows what would be lost if the operator accepted it.
func (c *conductor) worthPreparing(o *Options) bool {
	bad := c.plan.Blocking()
	if len(bad) == 0 || c.resumed {
		return true
	}
	o.Refused = &base.Error{Class: base.ErrProblems, Op: c.o.Command,
		Reason: bad[0].Name + ": " + bad[0].What + "; nothing was written",
		Advice: bad[0].NextStep()}
	return c.o.DryRun && c.plan.ToTS != 0 && c.plan.Final && bad[0].Severity != problem.Fatal
}

// replans tells from the result of prepare whether the stores need another plan.
func (c *conductor) replans(err error) (bool, error) {
	if c.previews(err) {
		c.o.Say("reading again, past the damage")
		s := c.stores[max(0, slices.IndexFunc(c.stores, func(s *clusterStore) bool {
			return s.Dir() == base.StoreOf(err)
		}))]
		c.damaged = refusesDamage(c.job(s), s.Dir(), storeIDText(s.StoreID), err)
		return true, nil
	}
	if err != nil || c.resumed { // other stores have the interrupted plan already
		return false, err
	}
	if spare := replicasToSpare(c.plan, c.reports, c.rewinds()); len(spare) > 0 {
		c.o.Say("planning again without %s: rows of them cannot be read, and other stores have "+
			"these rows", text.Plural(len(spare), "replica", "replicas"))
		c.o.Plan.Unreadable = append(c.o.Plan.Unreadable, spare...)
		return true, nil
	}
	if c.strict() && c.mayHeal() && slices.ContainsFunc(c.members,
		func(m *Member) bool { return m.Changes && len(c.unreadableRows(m)) > 0 }) {
		return false, ErrDamageMet // the raft logs may have the values
	}
	return false, nil
}

// errRefused: the guard has not solved the problems of the plan.
var errRefused = errors.New("the plan is refused")

// prepare lets all stores plan their changes. Each store is read once: it keeps its part of the
// rewind until it is written.
func (c *conductor) prepare(ctx context.Context, o *Options) error {
	var stores []*clusterStore
	for _, part := range c.plan.Stores {
		stores = append(stores, c.store(part.StoreID))
	}
	o.Force = accepted(c.plan.Forced, c.o.Plan.Forced)
	if err := c.prepareRegions(ctx, o, stores); err != nil {
		return err
	}
	o.follow(c.plan, c.o.Plan, c.o.PD)
	lost, err := c.guard(ctx, o, stores)
	if err != nil {
		return err
	}
	if !c.resumed && guard.Settle(c.plan, lost) {
		c.plan.Seal()
	}
	if !c.worthPreparing(o) {
		return errRefused
	}
	reading, _ := base.NewGroup(ctx)
	if c.plan.ToTS != 0 && !c.resumed {
		reading.Go(func() error { return c.findLimits(ctx, stores) })
	}
	err = each(ctx, stores, c.atOnce(), func(ctx context.Context, i int, s *clusterStore) error {
		m, found := c.members[i], lost[s.StoreID]
		if m.Changes {
			SayOf(ctx)("store %d, %s", s.StoreID, s.Dir())
		} else if len(found) == 0 {
			return nil
		}
		p, err := s.Preview(ctx, PreviewRequest{Force: o.Force, Problems: problem.Describe(found),
			Unasked: c.o.Confirm == nil})
		if err == nil {
			m.Prepared, p.Result.preview = *p, p.Preview
		}
		return err
	})
	return cmp.Or(err, reading.Wait())
}

// prepareRegions makes a member of each store. It adds the problems that the operator accepted in
// an interrupted run to those of this one.
func (c *conductor) prepareRegions(ctx context.Context, o *Options, stores []*clusterStore) error {
	metas, err := c.findMetas(ctx)
	if err != nil {
		return err
	}
	perHost := c.o.Threads
	if c.resumed {
		perHost = inTurn
	}
	members := make([]*Member, len(stores))
	err = each(ctx, stores, perHost, func(ctx context.Context, i int, s *clusterStore) error {
		p, err := s.Prepare(ctx, PrepareRequest{Plan: c.plan, Quick: c.o.Quick, PDDirs: metas,
			Dirs: append(c.dirs(), metas...), Elapsed: time.Since(c.began)})
		if err == nil {
			members[i] = &Member{Participant: s, Prepared: *p}
		}
		return err
	})
	c.members = slices.DeleteFunc(members, func(m *Member) bool { return m == nil })
	for _, m := range c.members {
		for _, name := range m.Accepted {
			o.Force[name] = true
		}
	}
	return err
}

// findLimits finds the limits of T, for the preview.
func (c *conductor) findLimits(ctx context.Context, stores []*clusterStore) (err error) {
	var pd *plan.PDReport
	if len(c.o.PD) > 0 {
		pd = c.o.PD[0]
	}
	var sources []ask.Store
	for _, s := range stores {
		source, err := s.History(ctx, ask.NewLocal(s.Dir()))
		if err != nil {
			return err
		}
		sources = append(sources, source)
	}
	// The unapplied entries are applied already or never will be, so the raft logs add no limit.
	c.found, err = history.Find(ctx, sources, pd, history.Options{NoLogs: true,
		Until: c.plan.ToTS, Memory: c.o.Memory, PerHost: c.atOnce()})
	return err
}

// leaveUnchanged takes the stores out of the plan that are at T already.
func (c *conductor) leaveUnchanged() {
	for _, m := range c.members {
		if p := m.Preview; p != nil && p.Unchanged {
			m.Changes, c.plan.Store(m.Result.StoreID).Rewind = false, false
		}
	}
	c.plan.Seal()
}
