package lossanalysis

import (
	"cmp"
	"encoding/json"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan/planner/decide"
	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// A job is a DDL job, an import or a restore. It writes in many transactions, so a rewind into the
// middle of one can leave a table that TiDB cannot finish. This file checks T against the jobs.

// cheapStep is how far --to-ts consistent may move T back by itself, so that T lies before a job.
const cheapStep = 10 * time.Second

// jobsNamed is how many jobs a problem names.
const jobsNamed = 3

// Jobs returns the periods in which a job was running ("open"). A rewind refuses a T in such a
// period. Restores that have never ended are left out: see dropLeftovers.
//
// If Jobs returns questions, the periods are incomplete. The caller must get the answers from the
// stores, and call it again.
func Jobs(in report.Input) (periods []report.JobPeriod, questions []report.Request) {
	return readKept(in, func(la *Analysis) []report.JobPeriod {
		return report.JobPeriods(slices.DeleteFunc(la.askJobs(mvcc.MaxTS).Jobs,
			report.Job.MayBeLeftover))
	})
}

// checkJobs keeps a rewind out of the middle of a job. late has the keys that were ingested after
// T. consistentTS is the newest time that all replicas have reached; 0 if none lags.
//
// With --to-ts consistent, the planner runs twice. The first plan only proposes T, and may move it
// before a job. The second plan rewinds. In both, checkJobs returns that move; nil if there is
// none.
func (la *Analysis) checkJobs(late lateKeys, consistentTS mvcc.TS) *report.JobStep {
	if la.onlyProposesT() {
		return la.moveTBeforeJob(la.periodsToAvoid(consistentTS, late), consistentTS)
	}
	if la.Rewinds() {
		la.refuseTInJob(late, consistentTS)
	}
	if firstPlan := la.Opt.Found; firstPlan != nil {
		return firstPlan.Step
	}
	return nil
}

// onlyProposesT tells whether this plan looks for a T, and leaves the rewind to a second plan. The
// operator asks for that with --to-ts consistent, and a caller with FindsT.
func (la *Analysis) onlyProposesT() bool {
	return !la.Rewinds() && (la.Opt.Consistent || la.Opt.FindsT)
}

// moveTBeforeJob moves the proposed T back by at most cheapStep, if that avoids a job. Otherwise it
// returns nil. For example, T is 12:00:05, and a job began at 12:00:02. T then moves to just before
// 12:00:02.
func (la *Analysis) moveTBeforeJob(periods []report.JobPeriod,
	proposed mvcc.TS) *report.JobStep {
	open := periodAt(periods, proposed)
	if open == nil {
		return nil
	}
	before := la.goodBefore(periods, proposed)
	if !isUsableTime(before) || proposed.Time().Sub(before.TS.Time()) > cheapStep {
		return nil
	}
	// Without a lag, the entire rewind must stay cheap.
	lastSeconds := recoverypoint.Before(la.NewestCommit(), recoverypoint.MaxLossOnSuspicion)
	if before.TS < lastSeconds && lastSeconds <= proposed && allResume(open.At(proposed)) {
		return nil
	}
	return &report.JobStep{From: proposed, Job: open.At(proposed)[0], To: before.TS}
}

func allResume(jobs []tidb.Job) bool {
	return !slices.ContainsFunc(jobs, func(j tidb.Job) bool { return !j.Resumes() })
}

// refuseTInJob adds the problem JobAtT if a job is open at the T of the rewind. The problem
// suggests the nearest times before and after the job. Neither may be later than consistentTS.
func (la *Analysis) refuseTInJob(late lateKeys, consistentTS mvcc.TS) {
	t := la.Opt.ToTS
	periods := la.periodsToAvoid(t, late)
	open := periodAt(periods, t)
	if open == nil {
		return
	}
	limit := cmp.Or(consistentTS, mvcc.MaxTS)
	before, after := la.goodBefore(periods, min(t, limit)), goodAfter(open, limit)
	jobs := open.At(t)
	n := min(len(jobs), jobsNamed)
	la.notes.AddProblem(&problem.JobAtT{T: t, Jobs: jobs[:n], More: len(jobs) - n,
		Before: la.addDeletedCommits(before), After: la.addDeletedCommits(after),
		Resumes: allResume(jobs)})
}

// periodsToAvoid asks the stores for the jobs, and returns the periods in which t must not lie.
func (la *Analysis) periodsToAvoid(t mvcc.TS, late lateKeys) []report.JobPeriod {
	// There is no T, or no commit after T. To TiDB, the result then looks like a crash, after which
	// it continues its jobs.
	if t == 0 || t >= la.NewestCommit() {
		return nil
	}
	return report.JobPeriods(la.dropLeftovers(la.askJobs(t).Jobs, t, late))
}

// dropLeftovers removes the leftovers from jobs. A leftover is a restore that has never ended, most
// likely because it failed. It looks open for ever, and would block each later T. So a rewind only
// warns of a leftover that is open at T.
//
// There is one exception. If rows were ingested after T (late), that restore may really have been
// running. dropLeftovers then removes nothing.
func (la *Analysis) dropLeftovers(jobs []report.Job, at mvcc.TS, late lateKeys) []report.Job {
	var open []tidb.Job
	for _, j := range jobs {
		if j.MayBeLeftover() && j.Has(at) {
			open = append(open, j.Job)
		}
	}
	// A plan that only proposes T has no list of ingests. It leaves this check to the second plan.
	if len(open) > 0 && la.Rewinds() {
		if !late.isEmpty() {
			return jobs
		}
		la.notes.NeedIngests() // late may be empty only because a store has yet to answer
		n := min(len(open), jobsNamed)
		la.notes.AddProblem(&problem.JobAtT{T: at, Jobs: open[:n], More: len(open) - n,
			Leftover: true})
	}
	return slices.DeleteFunc(jobs, report.Job.MayBeLeftover)
}

// goodBefore returns the newest time up to ts at which no job is open. If no such time is usable,
// None says why. A rewind to before a restore would keep the restored rows, and a time below the GC
// safe point may lack versions.
func (la *Analysis) goodBefore(periods []report.JobPeriod, ts mvcc.TS) problem.GoodTime {
	if p := periodAt(periods, ts); p != nil {
		if slices.ContainsFunc(p.Jobs,
			func(j report.Job) bool { return j.Kind == tidb.JobRestore }) {
			return problem.GoodTime{None: problem.KeepsRestored}
		}
		ts = p.Begin - 1
	}
	if safePoint, _, _ := la.SafePoint(); ts < safePoint {
		return problem.GoodTime{None: problem.BelowSafePoint}
	}
	return problem.GoodTime{TS: ts}
}

// goodAfter returns the end of a period, if it has ended by consistentTS.
func goodAfter(period *report.JobPeriod, consistentTS mvcc.TS) problem.GoodTime {
	switch {
	case period.End == 0:
		return problem.GoodTime{None: problem.NeverEnded}
	case period.End > consistentTS:
		return problem.GoodTime{None: problem.NotConsistent}
	}
	return problem.GoodTime{TS: period.End}
}

// isUsableTime tells whether t has a time, and not a reason why there is none.
func isUsableTime(t problem.GoodTime) bool { return t.None == "" }

// addDeletedCommits adds the number of commits that a rewind to the suggested time t would delete.
// It skips the count if the operator has accepted JobAtT, and so needs no other time. The question
// is optional.
func (la *Analysis) addDeletedCommits(t problem.GoodTime) problem.GoodTime {
	if !isUsableTime(t) || slices.Contains(la.Opt.Forced, new(problem.JobAtT).Name()) {
		return t
	}
	if la.askDeletedCommits(t.TS, decide.AnswerOptional) {
		p := la.commitsAfter(t.TS)
		t.Commits, t.Estimated = &p.Commits, p.Estimated
	}
	return t
}

func periodAt(periods []report.JobPeriod, ts mvcc.TS) *report.JobPeriod {
	if i := slices.IndexFunc(periods, func(p report.JobPeriod) bool { return p.Has(ts) }); i >= 0 {
		return &periods[i]
	}
	return nil
}

// askJobs asks the stores for the jobs of all times. It returns none if the cluster has no TiDB, or
// if a store has yet to answer. schemaTS selects the schema with which the stores decode TiDB's job
// tables.
func (la *Analysis) askJobs(schemaTS mvcc.TS) (all report.Jobs) {
	// If needed is true, the plan is not final without the answers.
	needed := (la.Rewinds() || la.Opt.Consistent) && la.HasSystemTables()
	schema := la.askSchema(schemaTS, needed)
	if schema == nil {
		return all
	}
	// Jobs show in three places: the schema records, the DDL queues, and the job tables in the
	// database mysql. Only a table with the name of a job table has Info.
	spans := report.DefinitionKeys()
	for _, r := range tidb.JobQueueRanges() {
		spans = append(spans, keyrange.SpanOfUserKeys(r[0], r[1]))
	}
	var tables []json.RawMessage
	for _, t := range schema.Tables {
		if t.Info != nil && t.DB == "mysql" {
			spans = append(spans, keyrange.SpanOfUserKeys(tidb.RowRange(t.ID)))
			tables = append(tables, t.Info)
		}
	}
	answers, _, answered := askKept(la, report.AskJobs, spans, needed,
		"when DDL jobs, imports and restores were open",
		func(rows report.KeptRows) report.JobsQuery {
			return report.JobsQuery{KeptRows: rows, Tables: tables}
		})
	if !answered {
		return all
	}
	for _, a := range answers {
		all.Jobs, all.Imported = append(all.Jobs, a.Jobs...), append(all.Imported, a.Imported...)
	}
	return all
}
