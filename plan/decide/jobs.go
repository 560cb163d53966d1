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

// cheapStep is how far --to-ts consistent goes back by itself, to get before a job.
const cheapStep = 10 * time.Second

// jobsNamed is how many jobs a problem names.
const jobsNamed = 3

// Jobs returns the periods in which a rewind of these stores refuses T. The result is whole only
// if no question is left. It leaves out restores that have never ended: see dropLeftovers.
func Jobs(in plan.Input) (periods []plan.JobPeriod, questions []plan.Question) {
	in = in.Sorted().UnpackAll()
	facts, _ := cluster.New(in, plan.Options{})
	if facts == nil {
		return nil, nil
	}
	pl := newPlanner(facts, in, plan.Options{}, nil)
	pl.choose()
	pl.transactions()
	periods = plan.JobPeriods(slices.DeleteFunc(pl.allJobs(mvcc.MaxTS), plan.Job.MayBeLeftover))
	for _, id := range slices.Sorted(maps.Keys(pl.ask)) {
		questions = append(questions, *pl.ask[id])
	}
	return periods, questions
}

// jobs refuses a T at which a job is open. In the plan that finds T, it steps before the job if
// that is cheap. It runs after consistency.
func (pl *planner) jobs(c *plan.Consistency) {
	at := pl.opt.ToTS
	if !pl.rewind() && (pl.opt.Consistent || pl.opt.FindsT) {
		at = c.TS
	} else if pl.opt.Found != nil {
		c.Step = pl.opt.Found.Step
	}
	// Without a later commit, a rewind leaves the state of a crash. TiDB continues jobs from there.
	if at == 0 || at >= pl.newest() {
		return
	}
	periods := plan.JobPeriods(pl.dropLeftovers(pl.allJobs(at), at))
	p := periodAt(periods, at)
	if p == nil {
		return
	}
	jobs, before := p.At(at), pl.goodBefore(periods, min(at, cmp.Or(c.TS, at)))
	if !pl.rewind() {
		if before.None == "" && at.Time().Sub(before.TS.Time()) <= cheapStep {
			c.Step = &plan.JobStep{From: at, Job: jobs[0], To: before.TS}
		}
		return
	}
	after := problem.GoodTime{TS: p.End}
	if p.End == 0 {
		after = problem.GoodTime{None: problem.NeverEnded}
	} else if c.TS != 0 && p.End > c.TS {
		after = problem.GoodTime{None: problem.NotConsistent}
	}
	n := min(len(jobs), jobsNamed)
	pl.problem(&problem.JobAtT{T: at, Jobs: jobs[:n], More: len(jobs) - n,
		Before: pl.priced(before), After: pl.priced(after)})
}

// dropLeftovers returns the jobs without the restores that have never ended, and warns of those
// that are open at T. Otherwise one failed restore would refuse each later T, and hide the good
// times around other jobs. If rows were ingested after T, a restore may have been at work, and
// dropLeftovers keeps all jobs.
func (pl *planner) dropLeftovers(jobs []plan.Job, at mvcc.TS) []plan.Job {
	var open []tidb.Job
	for _, j := range jobs {
		if j.MayBeLeftover() && j.Has(at) {
			open = append(open, j.Job)
		}
	}
	// A plan that only finds T knows no ingests. The plan of the rewind then looks at them.
	if len(open) > 0 && pl.rewind() {
		if len(pl.ingested)+len(pl.reused) > 0 {
			return jobs
		}
		pl.needIngests()
		n := min(len(open), jobsNamed)
		pl.problem(&problem.JobAtT{T: at, Jobs: open[:n], More: len(open) - n, Leftover: true})
	}
	return slices.DeleteFunc(jobs, plan.Job.MayBeLeftover)
}

// needIngests keeps the plan from being final until all stores have named their ingests after T.
func (pl *planner) needIngests() {
	for id, q := range pl.ask {
		if plan.AskIngests.Is(*q) {
			pl.optional[id] = false
		}
	}
}

// goodBefore returns the newest time without an open job, up to a time.
func (pl *planner) goodBefore(periods []plan.JobPeriod, ts mvcc.TS) problem.GoodTime {
	if p := periodAt(periods, ts); p != nil {
		if slices.ContainsFunc(p.Jobs, func(j plan.Job) bool { return j.Kind == tidb.JobRestore }) {
			return problem.GoodTime{None: problem.KeepsRestored}
		}
		ts = p.Begin - 1
	}
	if safePoint, _, _ := pl.SafePoint(); ts < safePoint {
		return problem.GoodTime{None: problem.BelowSafePoint}
	}
	return problem.GoodTime{TS: ts}
}

// priced adds the price to a time, unless the operator has decided against that time.
func (pl *planner) priced(t problem.GoodTime) problem.GoodTime {
	if t.None != "" || slices.Contains(pl.opt.Forced, new(problem.JobAtT).Name()) {
		return t
	}
	if pl.HasActivity() && pl.ev.has(pl.newerQuestion(t.TS), false) {
		p := pl.commitsAfter(t.TS)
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

// allJobs returns the jobs of all times; nil if an answer is missing. The schema at a time tells
// how to read the job tables.
func (pl *planner) allJobs(at mvcc.TS) []plan.Job {
	needed := (pl.rewind() || pl.opt.Consistent) && pl.hasSystemTables()
	schema := pl.schemaAt(at, needed)
	if schema == nil {
		return nil
	}
	spans := []plan.Span{userSpan(tidb.TableRange()), userSpan(tidb.DatabaseRange())}
	for _, r := range tidb.JobQueueRanges() {
		spans = append(spans, userSpan(r[0], r[1]))
	}
	var tables []json.RawMessage
	for _, t := range schema.Tables {
		if t.Info != nil && t.DB == "mysql" {
			spans, tables = append(spans, userSpan(tidb.RowRange(t.ID))), append(tables, t.Info)
		}
	}
	answers, _, answered := askKept(pl, plan.AskJobs, spans, needed,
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

// hasSystemTables tells whether a TiDB has bootstrapped the cluster.
func (pl *planner) hasSystemTables() bool {
	for _, t := range pl.in.Tables {
		if t.DB == "mysql" {
			return true
		}
	}
	return false
}
