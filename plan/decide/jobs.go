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

// cheapStep is how far --to-ts consistent goes back by itself, to get before a job.
const cheapStep = 10 * time.Second

// jobsNamed is how many jobs a problem names.
const jobsNamed = 3

// Jobs returns the periods in which a rewind of these stores refuses T. The result is complete only
// if no question is left. It leaves out restores that have never ended: see dropLeftovers.
func Jobs(in plan.Input) (periods []plan.JobPeriod, questions []plan.Question) {
	in = in.Sorted().UnpackAll()
	facts, _ := cluster.New(in, plan.Options{})
	if facts == nil {
		return nil, nil
	}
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

// checkJobs tests whether a job is open at T. --to-ts consistent makes two plans, and checkJobs
// acts differently in each:
//   - The first plan does not rewind, and only proposes consistentTS as T. If a job is open then,
//     checkJobs returns a step back to a time before the job, if that costs at most cheapStep.
//   - A plan that rewinds gets the problem JobAtT if a job is open. checkJobs returns the step of
//     the first plan, if there was one.
//
// late has the keys that were ingested after T.
func (rv *review) checkJobs(late lateKeys, consistentTS mvcc.TS) (step *plan.JobStep) {
	// A plan that only finds T checks consistentTS. opt.Found is the verdict of such a plan.
	at := rv.opt.ToTS
	if !rv.rewinds() && (rv.opt.Consistent || rv.opt.FindsT) {
		at = consistentTS
	} else if rv.opt.Found != nil {
		step = rv.opt.Found.Step
	}
	// Without a later commit, a rewind leaves the state of a crash. TiDB continues jobs from there.
	if at == 0 || at >= rv.newestCommit() {
		return step
	}
	periods := plan.JobPeriods(rv.dropLeftovers(rv.askJobs(at), at, late))
	p := periodAt(periods, at)
	if p == nil {
		return step
	}
	// A job is open. before and after are the nearest good times; None says why there is none.
	jobs, before := p.At(at), rv.goodBefore(periods, min(at, cmp.Or(consistentTS, at)))
	if !rv.rewinds() {
		if before.None == "" && at.Time().Sub(before.TS.Time()) <= cheapStep {
			step = &plan.JobStep{From: at, Job: jobs[0], To: before.TS}
		}
		return step
	}
	after := problem.GoodTime{TS: p.End}
	if p.End == 0 {
		after = problem.GoodTime{None: problem.NeverEnded}
	} else if consistentTS != 0 && p.End > consistentTS {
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
	// A plan that only finds T knows no ingests. The plan of the rewind then looks at them.
	if len(open) > 0 && rv.rewinds() {
		if !late.isEmpty() {
			return jobs
		}
		rv.notes.needIngests()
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
	if answered := rv.ask(rv.newerQuestion(t.TS), answerOptional); answered {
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

// askJobs returns the jobs of all times; nil if an answer is missing. The schema at a time tells
// how to read the job tables.
func (rv *review) askJobs(at mvcc.TS) []plan.Job {
	needed := (rv.rewinds() || rv.opt.Consistent) && rv.hasSystemTables()
	schema := rv.askSchema(at, needed)
	if schema == nil {
		return nil
	}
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
