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
	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/decide"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/repair/agent"
	"github.com/tikv-repair/tikv-repair/repair/report"
)

// This file connects the planner with the stores. The planner reads no files: it gets a report from
// each store, and puts questions into the plan if it needs more facts. The stores answer them, and
// the planner runs again.

// makePlan sets d.plan. With --to-ts consistent, it plans twice: the first plan only finds T, and
// the second rewinds to it. If the stores must be opened anew for that, it returns errAgain.
func (d *driver) makePlan(ctx context.Context) error {
	o := d.options.Plan
	// Found is set if an earlier attempt has found T. The command plan (fromFiles) has only report
	// files, and cannot collect them again for a T.
	if o.Consistent && o.Found == nil && !d.mode.fromFiles {
		d.options.Say("looking for the newest time at which no replica shows a lag")
		o.Consistent, o.FindsT = false, true
		if err := d.decide(ctx, o); err != nil {
			return err
		}
		// Put the T that was found into the options.
		d.options.Plan = d.options.Plan.At(d.plan.Consistency)
		if modeOf(&d.options, nil) != d.mode {
			return errAgain // with a T, the stores must be opened in another mode
		}
		// If this command compares the rows of all replicas, do that now with T.
		if d.options.Plan.ToTS != 0 && d.mode.comparesAllRows {
			if err := d.examineBeforePlan(ctx); err != nil {
				return err
			}
		}
	}
	if err := d.decide(ctx, d.options.Plan); err != nil {
		return err
	}
	// Two comparisons depend on the plan: that of the rows at T, and that of the replicas that stay
	// beside a deleted one. Each plans again if its result requires that.
	if err := d.examineAtT(ctx); err != nil {
		return err
	}
	return d.examineSurvivors(ctx)
}

// decide collects the reports of all stores, and plans from them. It sets d.plan and d.reports.
func (d *driver) decide(ctx context.Context, o plan.Options) (err error) {
	d.reports = nil
	// Some reports may come from files: all of them for the command plan (reports), or those of the
	// other stores for mend (reportFiles).
	in := d.options.reports
	if in == nil {
		in = cmp.Or(d.options.reportFiles, &plan.Input{})
		in.PD = slices.Clone(d.options.PD)
	}
	if err := d.collect(ctx, in, report.Options{}); err != nil {
		return err
	}
	if err := d.checkNoDamageMet(ctx, in); err != nil {
		return err
	}
	if err := d.checkOneCluster(in); err != nil {
		return err
	}
	if d.mode.isMend {
		if err := d.setMendedStore(in); err != nil {
			return err
		}
	}
	// A store on another host reports its local paths. Add the host for the operator.
	for _, head := range in.Stores {
		if s := d.store(head.StoreID); s != nil && s.Host() != "" {
			head.DataDir = s.Dir()
			agent.LocateProblems(ask.HostOf(s), head.Problems)
		}
	}
	p, err := planWithAnswers(in, o, func(in *plan.Input, o report.Options) error {
		return d.collect(ctx, in, o)
	})
	if err != nil {
		return err
	}
	// The plan keeps the region descriptors that were offered to stores which have lost their own.
	// A run that continues the plan then offers the same ones. Seal updates the hash of the plan.
	if p.Recalls = d.recalls; len(p.Recalls) > 0 {
		p.Seal()
	}
	d.plan, d.reports = p, in
	return nil
}

// checkNoDamageMet is for an attempt that has skipped the search for damage. It returns
// agent.ErrDamageMet if a store has met damage while it made its report. The driver then begins
// again, and searches all files.
func (d *driver) checkNoDamageMet(ctx context.Context, in *plan.Input) error {
	if !d.mode.retriesOnDamage {
		return nil
	}
	// stops tells for each store whether TiKV would stop at one of its replicas. The cause may be a
	// write-ahead log that has lost its end. Only a comparison with the raft logs shows that.
	stops := map[uint64]bool{}
	for _, p := range in.Peers {
		stops[p.StoreID] = stops[p.StoreID] || p.Stops() != ""
	}
	return ask.Each(ctx, d.stores, d.storesAtOnce(),
		func(ctx context.Context, _ int, s *clusterStore) error {
			// Ask for that comparison (Logs) only if the store was not searched for damage, and a
			// second attempt would heal it.
			notSearched := s.Unread || d.mode.reading == agent.ReadStrict
			met, err := agent.MetDamage.Of(ctx, s,
				agent.Suspicion{Logs: notSearched && stops[s.StoreID] && d.mode.healsOnRetry()})
			if met {
				return agent.ErrDamageMet
			}
			return err
		})
}

// checkOneCluster returns a usage error if reset was given the PD of another cluster. For other
// commands it returns nil, and the planner reports the same mistake as a problem.
func (d *driver) checkOneCluster(in *plan.Input) error {
	for _, p := range d.options.PD {
		if d.mode.isReset && len(in.Stores) > 0 && p.ClusterID != in.Stores[0].ClusterID {
			return &base.Error{Class: base.ErrUsage, Op: d.options.Command, Path: d.stores[0].Dir(),
				Reason: fmt.Sprintf("the store belongs to cluster %d, the PD directory to "+
					"cluster %d", in.Stores[0].ClusterID, p.ClusterID),
				Advice: advice.Words("name the PD directory of the store's own cluster")}
		}
	}
	return nil
}

// maxRounds is how often the stores answer questions of the planner.
const maxRounds = 8

// planWithAnswers plans in rounds. If a plan has questions, the function answer adds the stores'
// answers to in, and the planner starts again. The rounds end when there is no question or no new
// answer, or after maxRounds. So the returned plan may still have questions.
func planWithAnswers(reports *plan.Input, o plan.Options,
	answer func(*plan.Input, report.Options) error) (*plan.Plan, error) {
	for round := 0; ; round++ {
		p, err := MakePlan(*reports, o)
		if err != nil || len(p.AllQuestions()) == 0 || round == maxRounds {
			return p, err
		}
		answered := len(reports.Answers)
		err = answer(reports, report.Options{Questions: p.AllQuestions(), PlanID: p.PlanID})
		if errors.Is(err, ask.ErrUnanswered) {
			return p, nil
		}
		if err != nil {
			return nil, err
		}
		if len(reports.Answers) == answered {
			return p, nil
		}
	}
}

// NoPlanError says that the reports allow no plan. Its text names only the first problem.
type NoPlanError struct {
	error
	Problems []problem.Problem
}

// Unwrap returns the error with the class and the advice.
func (e *NoPlanError) Unwrap() error { return e.error }

// MakePlan makes a plan, or returns a NoPlanError.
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
		return nil, &NoPlanError{e, problems}
	}
	return p, nil
}

// collect adds the report of each store to in; or its answers, if o has questions. The stores work
// in parallel, but in accepts only one report at a time. So the first store writes directly into
// in, and the other reports wait in compressed buffers.
func (d *driver) collect(ctx context.Context, reports *plan.Input, o report.Options) error {
	o.ToTS, o.SafePoint, o.Now, o.Tool = d.options.Plan.ToTS, d.options.Plan.SafePoint,
		d.options.Now, d.options.Version
	o.Consistent, o.Quick = d.options.Plan.Consistent, d.options.Quick
	// A store that is rewound alone decides its locks itself, so the planner does not need them.
	o.NoLocks = len(d.stores) == 1 && o.ToTS != 0 && len(d.options.Plan.FailedStores) == 0
	waiting := make([]bytes.Buffer, len(d.stores))
	err := ask.Each(ctx, d.stores, d.options.Threads,
		func(ctx context.Context, i int, s *clusterStore) error {
			if i == 0 {
				_, err := agent.Report.To(ctx, s, o, &plan.LineWriter{Add: reports.Add})
				return err
			}
			w := s2.NewWriter(&waiting[i], s2.WriterConcurrency(1), s2.WriterBlockSize(reportBlock))
			_, err := agent.Report.To(ctx, s, o, w)
			return cmp.Or(err, w.Close())
		})
	if err != nil {
		return err
	}
	for i := 1; i < len(waiting); i++ { // the first store has written directly into in
		_, err = io.Copy(&plan.LineWriter{Add: reports.Add},
			s2.NewReader(&waiting[i], s2.ReaderMaxBlockSize(reportBlock)))
		if err != nil {
			return err
		}
		waiting[i] = bytes.Buffer{}
	}
	return reports.Close()
}

// reportBlock is the block size of the compressed reports in driver.collect.
const reportBlock = 64 << 10

// Reports writes the result of report.Collect for some stores, one after the other. The stores must
// have their raft logs.
type Reports func(report.Options, io.Writer) error

func (r Reports) collect(in *plan.Input, o report.Options) error {
	o.Consistent = true
	if err := r(o, &plan.LineWriter{Add: in.Add}); err != nil {
		return err
	}
	return in.Close()
}

// FindConsistent returns the consistent time of some stores, as a repair of exactly these stores
// finds it.
func FindConsistent(reports Reports) (*plan.Consistency, error) {
	var in plan.Input
	if err := reports.collect(&in, report.Options{}); err != nil {
		return nil, err
	}
	p, err := planWithAnswers(&in, plan.Options{PlanID: "read", Consistent: true}, reports.collect)
	if err != nil {
		return nil, err
	}
	return p.Consistency, nil
}

// FindJobs returns the periods in which a DDL job, an import or a restore was running. A rewind of
// these stores refuses a T in such a period.
func FindJobs(reports Reports) ([]plan.JobPeriod, error) {
	var in plan.Input
	var o report.Options
	for range maxRounds {
		if err := reports.collect(&in, o); err != nil {
			return nil, err
		}
		periods, questions := decide.Jobs(in)
		if len(questions) == 0 {
			return periods, nil
		}
		o = report.Options{Questions: questions, PlanID: "read"}
	}
	return nil, ask.ErrUnanswered
}
