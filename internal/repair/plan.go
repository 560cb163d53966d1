package repair

import (
	"context"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/planner"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/repair/summarize"
)

// This file connects the planner with the stores. The planner reads no files: it gets a report from
// each store, and puts questions into the plan if it needs more facts. The stores answer them, and
// the planner runs again.

// makePlan sets d.plan. It returns errAgain if the stores must first be opened anew.
func (d *driver) makePlan(ctx context.Context) error {
	if d.mustFindT() {
		if err := d.makeTrialPlan(ctx); err != nil {
			return err
		}
		if err := d.takeConsistentT(ctx); err != nil {
			return err
		}
	} else if err := d.examineOutage(ctx); err != nil {
		return err
	}
	if err := d.decide(ctx, d.options.Plan); err != nil {
		return err
	}
	if err := d.findForgottenPeers(ctx); err != nil {
		return err
	}
	if d.hasFoundTLate() {
		if err := d.takeConsistentT(ctx); err != nil {
			return err
		}
		if err := d.decide(ctx, d.options.Plan); err != nil {
			return err
		}
	}
	// Two comparisons depend on the plan: that of the rows at T, if they are not compared yet, and
	// that of the replicas that stay beside a deleted one. Each plans again if necessary.
	if err := d.examineAtT(ctx); err != nil {
		return err
	}
	return d.examineSurvivors(ctx)
}

// mustFindT tells whether the driver has yet to turn --to-ts consistent into a timestamp.
func (d *driver) mustFindT() bool {
	if d.mode.fromFiles {
		return false // `plan` has only report files, and cannot collect them again for a T
	}
	foundByEarlierAttempt := d.options.Plan.Found != nil
	return d.options.Plan.Consistent && !foundByEarlierAttempt
}

// makeTrialPlan makes a plan only to learn T.
func (d *driver) makeTrialPlan(ctx context.Context) error {
	d.options.Step("looking for the last consistent time")
	trial := d.options.Plan
	trial.Consistent, trial.FindsT = false, true // find the time, but plan no rewind to it
	return d.decide(ctx, trial)
}

// examineOutage makes a trial plan without the operator's T, if stores are lost. That gives the
// preview the same recommendation as check, and finds the partial transactions after T.
func (d *driver) examineOutage(ctx context.Context) error {
	asked := d.options.Plan
	if asked.ToTS == 0 || asked.Consistent || !d.mayHaveLostStores() || asked.Outage != nil ||
		d.mode.fromFiles || d.options.Silent != nil {
		return nil
	}
	d.options.Plan.ToTS, d.options.Plan.FindsT = 0, true // the reports depend on T, too
	err := d.decide(ctx, d.options.Plan)
	if err == nil {
		asked.Outage = d.plan.Consistency.Outage
	}
	d.options.Plan = asked
	return err
}

// mayHaveLostStores tells whether the operator has declared a store lost, or need not do so because
// PD has made it a tombstone.
func (d *driver) mayHaveLostStores() bool {
	isTombstone := func(s pdstate.Store) bool {
		return s.State == pdstate.StoreTombstone && !s.TiFlash()
	}
	hasTombstone := func(pd *report.PDReport) bool {
		return slices.ContainsFunc(pd.Stores, isTombstone)
	}
	return len(d.options.Plan.FailedStores) > 0 || slices.ContainsFunc(d.options.PD, hasTombstone)
}

// hasFoundTLate tells whether the plan rewinds although the trial plan needed no T. The trial skips
// the audit, which can refuse a replica, and leave one that lags.
func (d *driver) hasFoundTLate() bool {
	return !d.mode.fromFiles && d.options.Plan.ToTS == 0 && d.plan.ToTS != 0
}

// takeConsistentT puts the T of d.plan into the planner's options. It then repeats the steps
// that depend on T: the stores were opened and examined before T was known.
func (d *driver) takeConsistentT(ctx context.Context) error {
	d.options.Plan = d.options.Plan.At(d.plan.Consistency)
	if d.options.Plan.ToTS == 0 && d.mode.reading == agent.ReadStrict && !d.options.Plan.Running {
		// Only a rewind would meet the damage that strict reading has not looked for.
		d.options.expectsNoRewind, d.options.Plan.Found = true, nil
		return errAgain
	}
	if modeOf(&d.options, nil) != d.mode {
		return errAgain // a rewind opens the stores in another mode
	}
	if d.options.Plan.ToTS != 0 && d.mode.comparesAllRows {
		return d.examineBeforePlan(ctx)
	}
	return nil
}

// decide collects the reports of all stores, and plans from them. It sets d.plan and d.reports.
func (d *driver) decide(ctx context.Context, o plan.Options) error {
	d.plan, d.reports = nil, nil // their memory is needed for the new ones
	reports, err := d.takeReports(ctx)
	if err != nil {
		return err
	}
	addAnswers := func(reports *report.Input, questions collect.Options) error {
		return d.collect(ctx, reports, questions)
	}
	o.MayOutline = !d.mode.fromFiles // the operator gets the plan with its questions
	p, err := planWithAnswers(reports, o, addAnswers)
	if err != nil {
		return err
	}
	// The plan keeps the region descriptors that were offered to stores which have lost their own.
	// A run that continues the plan then offers the same ones.
	p.Recalls = d.recalls
	if err := d.markUncompared(ctx, p); err != nil {
		return err
	}
	if !o.FindsT { // nobody keeps that plan
		// summarizeLoss adds the findings of the stores. Mostly there are none, and the stores then
		// need not get the plan a second time.
		p.LossSummary = summarize.New(p, summarize.Evidence{Names: reports.Tables})
		p.Seal()
	}
	d.plan, d.reports = p, reports
	return nil
}

// maxRounds is how often the stores answer questions of the planner.
const maxRounds = 8

// planWithAnswers plans in rounds. If a plan has questions, addAnswers adds the stores' answers to
// the reports, and the planner starts again. The rounds end when there is no question or no new
// answer, or after maxRounds. So the returned plan may still have questions. It has no hash yet.
func planWithAnswers(reports *report.Input, o plan.Options,
	addAnswers func(*report.Input, collect.Options) error) (*plan.Plan, error) {
	for round := 0; ; round++ {
		p, err := makeUnsealed(reports, o)
		if err != nil || len(p.AllQuestions()) == 0 {
			return p, err
		}
		answered := len(reports.Answers)
		if round < maxRounds {
			err = addAnswers(reports, collect.Options{Questions: p.AllQuestions(),
				PlanID: p.PlanID})
		}
		switch {
		case err != nil && !awaitsAnswerFiles(err):
			return nil, err
		case err == nil && len(reports.Answers) > answered:
			continue
		case !o.MayOutline:
			return p, nil
		}
		o.MayOutline = false // the questions stay open, and p is only an outline
		return makeUnsealed(reports, o)
	}
}

// NoPlanError says that the reports allow no plan. Its text names only the first problem.
type NoPlanError struct {
	error
	Problems []problem.Problem
}

// Unwrap returns the error with the class and the advice.
func (e *NoPlanError) Unwrap() error { return e.error }

// makeUnsealed makes a plan without a hash, or returns a NoPlanError.
func makeUnsealed(reports *report.Input, o plan.Options) (*plan.Plan, error) {
	p, problems := planner.MakeUnsealed(*reports, o)
	if p == nil {
		e := &errs.Error{Class: errs.ErrProblems, Op: "plan",
			Reason: "no plan is possible for these reports"}
		if len(problems) > 0 {
			first := problems[0]
			e.Reason = fmt.Sprintf("%s, %s: %s", first.Name(), first.Where(), problem.What(first))
			e.Advice = problem.Advice(first)
		}
		return nil, &NoPlanError{e, problems}
	}
	return p, nil
}
