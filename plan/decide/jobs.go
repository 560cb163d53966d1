package decide

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/cluster"
	"github.com/tikv-repair/tikv-repair/plan/problem"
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
func Jobs(in plan.Input) (periods []plan.JobPeriod, questions []plan.Question) {
	in = in.Sorted().UnpackAll()
	facts, _ := cluster.New(in, plan.Options{})
	// cluster.New returns nil if the reports do not belong together.
	if facts == nil {
		return nil, nil
	}
	// The jobs must be read from the replicas that a repair would keep. Run the first steps of the
	// planner to find these replicas. n collects the questions to the stores.
	n := newNotes()
	var noneRefused refusals
	completed := completeLogs(&input{Facts: facts, reports: in}, noneRefused, n)
	replicas := chooseReplicas(completed, noneRefused, n)
	keys := divideKeys(replicas, n)
	ends := findEnds(replicas, keys)
	txns := decideTransactions(replicas, keys, ends, n)
	jobs := newReview(replicas, keys, ends, txns, new(effects), n).askJobs(mvcc.MaxTS)
	periods = plan.JobPeriods(slices.DeleteFunc(jobs, plan.Job.MayBeLeftover))
	for _, id := range slices.Sorted(maps.Keys(n.questions)) {
		questions = append(questions, *n.questions[id])
	}
	return periods, questions
}

// checkJobs tests whether a job is open at T. If so, a plan that rewinds gets the problem JobAtT,
// which suggests the nearest times before and after the job. late has the keys that were ingested
// after T.
//
// With --to-ts consistent, the planner runs twice. The first plan does not rewind. It only proposes
// consistentTS as T: the newest time that all replicas have reached. If a job is open then,
// checkJobs tries to move T before the job, by at most cheapStep. For example, consistentTS is
// 12:00:05, and a job began at 12:00:02. T then moves to just before 12:00:02.
//
// step describes that move; nil if T has not moved. The second plan, which rewinds, returns the
// step of the first one.
func (rv *review) checkJobs(late lateKeys, consistentTS mvcc.TS) (step *plan.JobStep) {
	at := rv.opt.ToTS
	onlyProposesT := !rv.rewinds() && (rv.opt.Consistent || rv.opt.FindsT)
	if onlyProposesT {
		at = consistentTS
	} else if rv.opt.Found != nil { // the result of the first plan
		step = rv.opt.Found.Step
	}
	// There is no T, or no commit after T. To TiDB, the result then looks like a crash, after which
	// it continues its jobs.
	if at == 0 || at >= rv.newestCommit() {
		return step
	}
	periods := plan.JobPeriods(rv.dropLeftovers(rv.askJobs(at), at, late))
	period := periodAt(periods, at)
	if period == nil {
		return step
	}
	// A job is open. before and after are the nearest times without a job. If such a time is not
	// usable, its field None has the reason.
	jobs, before := period.At(at), rv.goodBefore(periods, min(at, cmp.Or(consistentTS, at)))
	if !rv.rewinds() {
		if before.None == "" && at.Time().Sub(before.TS.Time()) <= cheapStep {
			step = &plan.JobStep{From: at, Job: jobs[0], To: before.TS}
		}
		return step
	}
	after := problem.GoodTime{TS: period.End}
	if period.End == 0 {
		after = problem.GoodTime{None: problem.NeverEnded}
	} else if consistentTS != 0 && period.End > consistentTS {
		after = problem.GoodTime{None: problem.NotConsistent}
	}
	n := min(len(jobs), jobsNamed)
	rv.notes.addProblem(&problem.JobAtT{T: at, Jobs: jobs[:n], More: len(jobs) - n,
		Before: rv.addPrice(before), After: rv.addPrice(after)})
	return step
}

// dropLeftovers removes the leftovers from jobs. A leftover is a restore that has never ended, most
// likely because it failed. It looks open for ever, and would block each later T. So a rewind only
// warns of a leftover that is open at T.
//
// There is one exception. If rows were ingested after T (late), that restore may really have been
// running. dropLeftovers then removes nothing.
func (rv *review) dropLeftovers(jobs []plan.Job, at mvcc.TS, late lateKeys) []plan.Job {
	var open []tidb.Job
	for _, j := range jobs {
		if j.MayBeLeftover() && j.Has(at) {
			open = append(open, j.Job)
		}
	}
	// A plan that only proposes T has no list of ingests. It leaves this check to the second plan.
	if len(open) > 0 && rv.rewinds() {
		if !late.isEmpty() {
			return jobs
		}
		rv.notes.needIngests() // late may be empty only because a store has yet to answer
		n := min(len(open), jobsNamed)
		rv.notes.addProblem(&problem.JobAtT{T: at, Jobs: open[:n], More: len(open) - n,
			Leftover: true})
	}
	return slices.DeleteFunc(jobs, plan.Job.MayBeLeftover)
}

// goodBefore returns the newest time up to ts at which no job is open. If no such time is usable,
// None says why. A rewind to before a restore would keep the restored rows, and a time below the GC
// safe point may lack versions.
func (rv *review) goodBefore(periods []plan.JobPeriod, ts mvcc.TS) problem.GoodTime {
	if p := periodAt(periods, ts); p != nil {
		if slices.ContainsFunc(p.Jobs, func(j plan.Job) bool { return j.Kind == tidb.JobRestore }) {
			return problem.GoodTime{None: problem.KeepsRestored}
		}
		ts = p.Begin - 1
	}
	if safePoint, _, _ := rv.SafePoint(); ts < safePoint {
		return problem.GoodTime{None: problem.BelowSafePoint}
	}
	return problem.GoodTime{TS: ts}
}

// addPrice adds the number of commits that a rewind to the suggested time t would delete. It skips
// the count if the operator has accepted JobAtT, and so needs no other time. The question is
// optional.
func (rv *review) addPrice(t problem.GoodTime) problem.GoodTime {
	if t.None != "" || slices.Contains(rv.opt.Forced, new(problem.JobAtT).Name()) {
		return t
	}
	if !rv.HasActivity() {
		return t
	}
	if answered := rv.ask(rv.priceQuestion(t.TS), answerOptional); answered {
		p := rv.commitsAfter(t.TS)
		t.Commits, t.Estimated = &p.Commits, p.Estimated
	}
	return t
}

func periodAt(periods []plan.JobPeriod, ts mvcc.TS) *plan.JobPeriod {
	if i := slices.IndexFunc(periods, func(p plan.JobPeriod) bool { return p.Has(ts) }); i >= 0 {
		return &periods[i]
	}
	return nil
}

// askJobs asks the stores for the jobs of all times. It returns nil if the cluster has no TiDB, or
// if a store has yet to answer. at does not filter the jobs. It only selects the schema with which
// the stores decode TiDB's job tables.
func (rv *review) askJobs(at mvcc.TS) []plan.Job {
	// If needed is true, the plan is not final without the answers.
	needed := (rv.rewinds() || rv.opt.Consistent) && rv.hasSystemTables()
	schema := rv.askSchema(at, needed)
	if schema == nil {
		return nil
	}
	// Jobs show in three places: the schema records, the DDL queues, and the job tables in the
	// database mysql. Only a table with the name of a job table has Info.
	spans := []plan.Span{userSpan(tidb.TableRange()), userSpan(tidb.DatabaseRange())}
	for _, r := range tidb.JobQueueRanges() {
		lower, upper := r[0], r[1]
		spans = append(spans, userSpan(lower, upper))
	}
	var tables []json.RawMessage
	for _, t := range schema.Tables {
		if t.Info != nil && t.DB == "mysql" {
			spans, tables = append(spans, userSpan(tidb.RowRange(t.ID))), append(tables, t.Info)
		}
	}
	answers, _, answered := askKept(rv, plan.AskJobs, spans, needed,
		"when DDL jobs, imports and restores were open",
		func(rows plan.KeptRows) plan.JobsQuery {
			return plan.JobsQuery{KeptRows: rows, Tables: tables}
		})
	if !answered {
		return nil
	}
	var jobs []plan.Job
	for _, a := range answers {
		jobs = append(jobs, a.Jobs...)
	}
	return jobs
}
