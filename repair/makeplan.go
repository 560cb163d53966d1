package repair

import (
	"context"
	"errors"
	"fmt"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/decide"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/repair/commit"
	"github.com/tikv-repair/tikv-repair/repair/relog"
	"github.com/tikv-repair/tikv-repair/repair/report"
	"github.com/tikv-repair/tikv-repair/scan"
)

// maxRounds is how often the stores answer questions of the plan.
const maxRounds = 8

// open opens all stores. They stay open until the end: each is read once, and no server can start
// on it meanwhile.
func (t *together) open(ctx context.Context) error {
	so := t.so
	so.Mode, so.Memory = base.LockExclusive, t.o.Memory/int64(len(t.dirs))
	so.Stop = func() error { return context.Cause(ctx) }
	var gone error
	t.heals = t.heals || t.resumed && t.plan.Heals()
	for _, dir := range t.dirs {
		open := func(so scan.Options) (*scan.Store, error) { return scan.Open(t.fs, dir, so) }
		s, err := openAny(so, t.strict(), open)
		if t.previews(err) {
			t.damaged = t.refusesDamage(dir, err)
			s, err = openAny(so, false, open)
		}
		if err == nil && t.damaged != nil &&
			s.DB.CF(scan.CFRaft).GapIn(raftstate.RegionStateRange()) != nil {
			return &base.Error{Class: base.ErrCorrupt, Op: t.o.Command, Path: dir,
				Reason: "there is no preview, because region records are lost: they say which rows " +
					"the store has", Err: errors.Join(t.damaged, s.Close())}
		}
		switch {
		case errors.Is(err, base.ErrNotStore) && gone == nil:
			gone = err
			continue
		case err != nil:
			return t.stoppedAt(dir, t.unreadable(dir, t.idOf(dir), err))
		}
		t.stores = append(t.stores, s)
		if t.strict() && t.mayHeal() && (len(s.Damage()) > 0 || s.IdentLost) {
			return ErrDamageMet
		}
		commit.Notes(s.Store, t.o.Say, t.o.Step)
	}
	if err := t.identify(); err != nil {
		return err
	}
	for _, s := range t.stores {
		s.problems = report.StoreProblems(s.Store)
		if t.resumed || t.strict() {
			continue
		}
		quick := !t.heals && (t.o.Quick || t.findsT() || t.o.Command == "reset")
		if err := s.healSelf(t.o.Threads, quick); err != nil {
			return t.stoppedAt(s.Layout.Dir, err)
		}
		t.res.Unread = t.res.Unread || s.unread && t.o.Command != "reset"
	}
	if t.resumed {
		for _, p := range t.plan.Stores {
			if t.store(p.StoreID) == nil {
				return &base.Error{Class: base.ErrPlanMismatch, Op: t.o.Command,
					Reason: fmt.Sprintf("plan %s has a part for store %d, whose directory was "+
						"not given", t.plan.PlanID, p.StoreID), Err: gone,
					Advice: advice.Say("give the directories of all stores in one command; or " +
						"undo the plan: `undo DIR` on each fenced store")}
			}
		}
	}
	return gone
}

// strict tells whether the stores are read as whole ones, for a rewind.
func (t *together) strict() bool { return t.o.Plan.ToTS != 0 && t.damaged == nil && !t.heals }

// mayHeal tells whether a rewind that meets damage begins again, and heals the stores.
func (t *together) mayHeal() bool { return t.o.Command != "reset" && !t.heals && !t.resumed }

// previews tells whether err is damage that a rewind refuses, and that its preview can pass over.
func (t *together) previews(err error) bool {
	return t.o.DryRun && t.strict() && !t.mayHeal() && errors.Is(err, base.ErrCorrupt)
}

// refusesDamage returns why a rewind does not change a store, after its preview.
func (t *together) refusesDamage(dir string, err error) error {
	return &base.Error{Class: base.ErrCorrupt, Op: t.o.Command, Path: dir, Err: err,
		Reason: "a rewind needs a store without damage; the preview lacks the rows that cannot be read",
		Advice: base.Advice(t.unreadable(dir, t.idOf(dir), err))}
}

// store returns an opened store; nil if it was not given.
func (t *together) store(id uint64) *opened {
	for _, s := range t.stores {
		if s.Ident.StoreID == id {
			return s
		}
	}
	return nil
}

// idOf returns the id of a store whose regions cannot be read.
func (t *together) idOf(dir string) string {
	so := t.so
	so.Mode, so.NoRegions, so.NoRaft = base.LockShared, true, true
	s, err := scan.Open(t.fs, dir, so)
	if err != nil {
		return "ID"
	}
	defer s.Close()
	return fmt.Sprint(s.Ident.StoreID)
}

// healMet heals the stores whose reports have met damage that nobody had looked for.
func (t *together) healMet(in *plan.Input) (met bool, err error) {
	stops := map[uint64]bool{}
	for _, p := range in.Peers {
		stops[p.StoreID] = stops[p.StoreID] || p.Stops() != ""
	}
	for _, s := range t.stores {
		// A write-ahead log that has lost its end shows only in the raft logs.
		behind := false
		if stops[s.Ident.StoreID] && t.o.Command != "reset" && (s.unread || t.strict()) {
			if behind, err = relog.IsBehind(s.Store); err != nil && !base.Unreadable(err) {
				return met, err
			}
		}
		if behind && t.strict() {
			return met, ErrDamageMet
		}
		if behind || s.met() {
			if err := s.healSelf(t.o.Threads, false); err != nil {
				return met, err
			}
			met = true
		}
	}
	return met, nil
}

// decide collects the reports of all stores and makes the plan. If the plan has questions, the
// stores answer them, and decide plans again.
func (t *together) decide(ctx context.Context) error {
	var in plan.Input
	if err := t.collect(ctx, &in, report.Options{}); err != nil {
		return err
	}
	if met, err := t.healMet(&in); err != nil {
		return err
	} else if met {
		in = plan.Input{}
		if err := t.collect(ctx, &in, report.Options{}); err != nil {
			return err
		}
	}
	for _, p := range t.o.PD {
		if len(in.Stores) > 0 && p.ClusterID != in.Stores[0].ClusterID && t.o.Command == "reset" {
			return &base.Error{Class: base.ErrUsage, Op: t.o.Command, Path: t.dirs[0],
				Reason: fmt.Sprintf("the store belongs to cluster %d, the PD directory to "+
					"cluster %d", in.Stores[0].ClusterID, p.ClusterID),
				Next: "name the PD directory of the store's own cluster"}
		}
	}
	in.PD = append(in.PD, t.o.PD...)
	o := t.o.Plan
	o.Consistent = o.Consistent && !t.findsT()
	p, err := planWithAnswers(&in, o, func(in *plan.Input, o report.Options) error {
		return t.collect(ctx, in, o)
	})
	if err != nil {
		return err
	}
	t.plan, t.reports = p, &in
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

// collect reads the report, or the answers, of every store.
func (t *together) collect(ctx context.Context, in *plan.Input, o report.Options) error {
	o.ToTS, o.SafePoint, o.Now, o.Tool = t.o.Plan.ToTS, t.o.Plan.SafePoint, t.o.Now, t.o.Version
	o.Consistent = t.o.Plan.Consistent
	o.NoLocks = len(t.dirs) == 1 && o.ToTS != 0 && len(t.o.Plan.FailedStores) == 0
	for _, s := range t.stores {
		w := plan.LineWriter{Add: in.Add}
		if err := s.report(ctx, &w, o); err != nil {
			return t.stoppedAt(s.Layout.Dir,
				t.unreadable(s.Layout.Dir, fmt.Sprint(s.Ident.StoreID), err))
		}
	}
	return in.Close()
}

// stoppedAt adds the next step to an error of a store that this run has not begun to change.
func (t *together) stoppedAt(dir string, err error) error {
	return commit.Stopped(t.fs, dir, t.o.Command, false, err)
}

// unreadable adds to err how to continue without a store whose regions cannot be read.
func (t *together) unreadable(dir, id string, err error) error {
	if !base.Unreadable(err) || errors.Is(err, base.ErrNotStore) {
		return err
	}
	if base.Advice(err).HasFlag("raft-lost") && !t.strict() {
		elsewhere := "name it with --raft-dir"
		if len(t.dirs) > 1 { // that flag is for one store
			elsewhere = "link it: ln -s RAFT-DIR " + advice.Quote(t.fs.PathJoin(dir, "raft-engine"))
		}
		return &base.Error{Class: base.ErrCorrupt, Op: t.o.Command, Path: dir,
			Reason: "the store has no raft directory", Err: err,
			Next: "mount it, or " + elsewhere + "; if it is lost for good: the same command " +
				"with --raft-lost"}
	}
	next := advice.Say("`mend %D`; or continue with the other stores alone", dir)
	// Another step is better than mend: to mount a directory, or to restore a file.
	if better := base.Advice(err); better != nil && !better.Suggests("mend") {
		next = advice.Say("%s; only if the store is lost for good", better)
	}
	return &base.Error{Class: base.ErrCorrupt, Op: t.o.Command, Path: dir, Err: err,
		Reason: "the regions of this store cannot be read",
		Advice: advice.Say("%s: leave out %s, and use `--failed-stores %s`", next, dir, id)}
}
