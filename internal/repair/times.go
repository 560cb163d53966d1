package repair

import (
	"io"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/placement"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/planner/decide"
	"github.com/tikv-repair/tikv-repair/internal/plan/planner/lossanalysis"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// Commands that only read can ask the planner which times are fit for a rewind, and for the
// schema. That needs the reports of the stores, but no driver.

// Reports writes the result of collect.Collect for some stores, one after the other. The stores
// must have their raft logs.
type Reports func(collect.Options, io.Writer) error

func (r Reports) collect(in *report.Input, o collect.Options) error {
	o.Consistent = true
	if err := r(o, &report.LineWriter{Add: in.Add}); err != nil {
		return err
	}
	return in.Close()
}

// FindConsistent returns the consistent time of some stores, as a repair of exactly these stores
// finds it.
func FindConsistent(reports Reports) (*report.Consistency, error) {
	p, err := Survey(reports, nil, plan.Options{Consistent: true})
	if err != nil {
		return nil, err
	}
	return p.Consistency, nil
}

// FindJobs returns the periods in which a DDL job, an import or a restore was running. A rewind of
// these stores refuses a T in such a period.
func FindJobs(reports Reports) ([]report.JobPeriod, error) {
	return find(reports, collect.Options{}, lossanalysis.Jobs)
}

// FindPDSchema returns the definitions of TiDB that PD must fit; nil without a TiDB.
func FindPDSchema(reports Reports) (*placement.Schema, error) {
	return find(reports, collect.Options{}, lossanalysis.PDSchema)
}

// ListUnfinished returns the transactions that are not finished on all keys, the worst first.
func (r Reports) ListUnfinished(q report.UnfinishedQuery) ([]report.UnfinishedTxn, error) {
	var notes *decide.Diagnostics
	list, err := find(r, collect.Options{EachLockBelow: q.LocksBelow},
		func(in report.Input) (list []report.UnfinishedTxn, _ []report.Request) {
			list, notes = decide.ListUnfinished(in, q)
			return list, notes.ListQuestions()
		})
	if err == nil && list == nil {
		err = &errs.Error{Class: errs.ErrUsage, Op: "list the unfinished transactions",
			Reason: problem.Describe(notes.Problems)[0].What}
	}
	return list, err
}

// find collects the reports with o, and lets the stores answer the questions of read, until it has
// none.
func find[R any](reports Reports, o collect.Options,
	read func(report.Input) (R, []report.Request)) (none R, _ error) {
	var in report.Input
	for range maxRounds {
		if err := reports.collect(&in, o); err != nil {
			return none, err
		}
		result, questions := read(in)
		if len(questions) == 0 {
			return result, nil
		}
		o = collect.Options{Questions: questions, PlanID: "read"}
	}
	return none, rpc.ErrUnanswered
}
