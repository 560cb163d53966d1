// Package lossanalysis works out what the operator must know about the cluster after a repair:
// whether transactions are consistent, which keys have lost writes, and whether TiDB's jobs and ids
// are in order.
//
// It runs when package decide has decided all changes of regions, and cannot alter them. It only
// adds problems, losses, questions, and the counters that a rewind keeps. It reads no store: a
// check finds nothing until the planner runs again with the answers to its questions.
package lossanalysis

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/placement"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/planner/decide"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Analysis is the analysis of one result. Call its exported methods in the order of this file.
type Analysis struct {
	*decide.Result
	notes *decide.Diagnostics // the output, which becomes a part of the plan

	// schemas keeps the schemas that askSchema has put together, by their time.
	schemas map[mvcc.TS]*report.Schema

	// CheckTiDB sets these. All but the counters are zero for mend. late has the keys that were
	// imported after T with older timestamps, so a rewind keeps them.
	definitions  *placement.Schema
	jobs         jobsLeft
	late         lateKeys
	counters     *restart.Counters
	counterLags  decide.Lags
	keptCounters []plan.KeptCounter

	// JudgeTransactions sets these.
	verdict *report.Consistency
	doubts  []*doubt

	// FindDropped sets these.
	recoverable []int64
	garbage     []keyrange.Span
}

// New begins the analysis of a result.
func New(r *decide.Result, n *decide.Diagnostics) *Analysis {
	return &Analysis{Result: r, notes: n, schemas: map[mvcc.TS]*report.Schema{}}
}

// CheckTiDB checks TiDB's definitions, jobs and ids.
func (la *Analysis) CheckTiDB() {
	if la.Opt.Mend == nil {
		la.definitions = la.askPDSchema()
		la.comparePD(la.definitions)
		la.jobs = la.findJobsLeft(la.definitions)
		la.late = la.checkLateRows()
	}
	// Look for ids in the data that are above TiDB's id counters. Such an id also shows that the
	// replica with the counter lags, which matters for the verdict on consistent transactions.
	la.counters, la.counterLags = la.checkCounters(la.late)
	if la.Rewinds() {
		keepCounters(la)
	}
}

// JudgeTransactions returns the verdict on transactions. It is nil for mend, because transactions
// span stores that may be running.
func (la *Analysis) JudgeTransactions() *report.Consistency {
	if la.Opt.Mend != nil {
		return nil
	}
	la.verdict, la.doubts = la.judgeConsistency(la.counterLags)
	// If a DDL job, an import or a restore is open at T, the verdict may suggest an earlier T.
	la.verdict.Step = la.checkJobs(la.late, la.verdict.TS)
	la.noteRecoveryPoint(la.verdict)
	if la.verdict.State == report.TxnsConsistent && la.verdict.Proven >= la.Opt.ToTS {
		// The stores prove what PD's min-resolved-ts leaves open.
		la.notes.Problems = slices.DeleteFunc(la.notes.Problems, func(p problem.Problem) bool {
			_, is := p.(*problem.AboveMinResolved)
			return is
		})
	}
	return la.verdict
}

// FindDropped returns the keys of the dropped tables in which the reports have gaps.
func (la *Analysis) FindDropped() []keyrange.Span {
	dropped := la.findDroppedWithGaps()
	if la.Opt.Mend == nil {
		la.recoverable, la.garbage = la.findRecoverable(), la.findDroppedInLogs()
	}
	return dropped
}

// CompleteProblems marks the damaged files that may cost data, and reports the outdated rows.
func (la *Analysis) CompleteProblems() {
	la.rateDamage()
	la.reportOutdatedRows()
}

// Describe adds the findings to the plan of the result.
func (la *Analysis) Describe(p *plan.Plan) {
	p.Counters, p.KeptCounters = la.counters, la.keptCounters
	if la.Opt.Mend != nil {
		return
	}
	p.Consistency, p.OpenJobs, p.JobsTakenBack = la.verdict, la.jobs.open, la.jobs.takenBack
	p.Losses, p.Recoverable, p.Garbage = la.stateLosses(), la.recoverable, la.garbage
	if la.Rewinds() {
		la.describeRewind(p)
	} else if p.Summary.LossCertain+p.Summary.LossMaybe > 0 {
		// Window is the period in which writes may be missing.
		p.Summary.Window = la.describeWindow(la.verdict)
	}
	if p.Final { // only optional questions can be open
		p.PD, p.AfterRepair = plan.JoinPDSummaries(la.Reports.PD), plan.AfterRepair(p, la.Reports)
		p.AfterRepair.NoTiDB, p.AfterRepair.Schema = la.Layout.NoTiDB, la.definitions
	}
}

// readKept lets read ask about the replicas that a repair would keep, without making a plan. It
// returns the result of read, and the questions that the stores have yet to answer. The result is
// zero if the reports do not belong together.
func readKept[R any](in report.Input, read func(*Analysis) R) (result R,
	questions []report.Request) {
	kept, n := decide.ChooseOnly(in, plan.Options{})
	if kept == nil {
		return result, nil
	}
	result = read(New(kept, n))
	return result, n.ListQuestions()
}

// describeRewind adds the GC safe point to a plan with a T. If a region has several replicas, it
// also names the tables in which these must be equal afterwards.
func (la *Analysis) describeRewind(p *plan.Plan) {
	p.ToTime = la.Opt.ToTS.RFC3339()
	sp, source, sure := la.SafePoint()
	if sure {
		p.SafePoint, p.GCNeverRan, p.SafePointSource = sp, sp == 0, source
	}
	if slices.ContainsFunc(p.Regions,
		func(r plan.RegionPlan) bool { return max(len(r.KeptStores), len(r.Survivors)) > 1 }) {
		p.SameRows = &plan.SameRows{Tables: la.schemas[p.ToTS].LiveTables()}
	}
}
