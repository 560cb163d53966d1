// Package summarize makes the loss summary of a repair: from its plan, or from the result of a
// command that has changed one store. It reads no file.
package summarize

import (
	"cmp"
	"encoding/json"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Evidence is what the run that makes a plan knows besides that plan.
type Evidence struct {
	// Names are the tables of TiDB's schema, by id.
	Names map[int64]report.TableName
	// Rewound are the tables in which the rewind deletes versions.
	Rewound []*rewrite.TableTally
	// Problems are those of the stores and of the rewind. They may repeat those of the plan.
	Problems []problem.Record
}

// Plan returns the summary that a plan has stored. If there is none, as in an outline, it derives
// the summary.
func Plan(p *plan.Plan) *loss.Summary {
	if p.LossSummary != nil {
		return p.LossSummary
	}
	return New(p, Evidence{})
}

// New makes the summary of a plan.
func New(p *plan.Plan, e Evidence) *loss.Summary {
	newest := cmp.Or(p.Verdict(), new(report.Consistency)).Newest // 0 if it is unknown
	s := &loss.Summary{Deleted: Rewind(p.ToTS, findDeletedCommits(p), newest)}
	if s.Deleted != nil {
		s.Deleted.Tables = listRewound(e.Rewound)
		// Without the evidence, p may be an outline.
		s.Deleted.OnlyRows = e.Rewound != nil && len(p.JobsTakenBack)+len(p.SchemaChanges) == 0
	}
	if l := p.Loss(); l != nil {
		s.Tables = listTables(l, e.Names)
	} else {
		s.Tables = listTablesFromTotals(p)
	}
	problems := slices.Concat(p.Problems, e.Problems)
	s.Tables, s.Missing = orLossesOfProblems(s.Tables, problems), findPeriod(p)
	if c := p.Verdict(); c != nil {
		s.PartialTxns, s.MayBePartial, s.MayBeCollected =
			c.PartialCount, !c.HoldsWithoutGC(), c.Collected
	}
	for _, found := range p.Problems {
		var ingested problem.IngestedAfterT
		if found.Name == ingested.Name() && json.Unmarshal(found.Details, &ingested) == nil &&
			!ingested.Logged {
			s.MayBeImported = append(s.MayBeImported, ingested.Data)
		}
	}
	for _, check := range p.OpenChecks() {
		s.Unchecked = append(s.Unchecked, string(check))
	}
	return AddTasks(s, p.PD).Accept(listAccepted(p, problems)...)
}

// AddTasks returns s with those replication tasks of a PD that may have copied lost commits. Both
// may be nil.
func AddTasks(s *loss.Summary, pd *pdstate.ClusterState) *loss.Summary {
	if pd == nil {
		return s
	}
	var tasks []loss.ReplicationTask
	for _, f := range pd.Tasks {
		if s.Overlaps(f.Start, f.Checkpoint) {
			tasks = append(tasks, loss.ReplicationTask{Program: string(f.Program), Name: f.Name,
				Checkpoint: f.Checkpoint, CheckpointTime: f.Checkpoint.RFC3339()})
		}
	}
	return s.WithTasks(tasks)
}

// listAccepted returns the names in --force whose problems have occurred.
func listAccepted(p *plan.Plan, problems []problem.Record) []string {
	names := listErrors(problems)
	if len(p.LivingNodes) > 0 { // the deployment has found this problem, before the planner
		names = append(names, new(problem.LivingStore).Name())
	}
	return slices.DeleteFunc(names, func(n string) bool { return !slices.Contains(p.Forced, n) })
}

// listErrors returns the names of the problems that need --force.
func listErrors(problems []problem.Record) (names []string) {
	for _, p := range problems {
		if p.Severity == problem.Error && !slices.Contains(names, p.Name) {
			names = append(names, p.Name)
		}
	}
	return names
}

// findDeletedCommits returns what the rewind of a plan deletes; nil if nobody has counted it.
func findDeletedCommits(p *plan.Plan) *report.DeletedCommits {
	if c := p.Consistency; p.DeletedCommits == nil && p.Consistent && c != nil {
		return c.DeletedCommits // the planner has chosen T, and has estimated its data loss
	}
	return p.DeletedCommits
}

// Rewind returns the commits that a rewind to t deletes; nil if t is 0, or if it deletes none.
// deleted is nil if nobody has counted them.
func Rewind(t mvcc.TS, deleted *report.DeletedCommits, newest mvcc.TS) *loss.Rewind {
	if t == 0 || deleted != nil && deleted.IsFree() {
		return nil
	}
	counts := *cmp.Or(deleted, new(report.DeletedCommits))
	counts.Newest = cmp.Or(counts.Newest, newest)
	return &loss.Rewind{T: t, ToTime: t.RFC3339(), DeletedCommits: counts}
}

// findPeriod returns the period in which commits may be missing; nil if there is none. It leaves
// out the tables that lose rows of any age, because no period limits their loss.
func findPeriod(p *plan.Plan) *loss.Period {
	since, until := findPeriodOfTables(p.Loss())
	c := p.Verdict()
	if c == nil || c.Outage == nil || c.Outage.WorkedUntil == 0 {
		if since == 0 {
			return nil
		}
		return loss.NewPeriod(since, until, false).BeginLikelyAt(findLikelyBegin(p))
	}
	// Lost stores may have had later commits, of which no survivor knows.
	if c.Outage.WorkedUntilTime == "" { // the data has no timestamps, as with RawKV
		return loss.NewPeriod(since, 0, true)
	}
	worked := findLastSignOfWork(p, c.Outage)
	since = cmp.Or(since, min(cmp.Or(c.TS, c.Newest), worked))
	period := loss.NewPeriod(since, max(since, until, worked), true).
		BeginLikelyAt(findLikelyBegin(p))
	if p.ToTS != 0 {
		period = period.WithRewind(p.ToTS)
	}
	if made, err := time.Parse(time.RFC3339, p.Made); err == nil { // it has only seconds
		period.EndBy(mvcc.FromTime(made.Add(time.Second), false))
	}
	return period
}

// findLikelyBegin returns the time of the first sign of a lag; 0 if it is unknown. The doubt about
// a quiet region begins up to a minute before that, although nothing shows that it misses a write.
func findLikelyBegin(p *plan.Plan) mvcc.TS {
	c, l := p.Verdict(), p.Loss()
	if c == nil || l == nil || c.Silent.Regions > 0 { // these signs are older than c.TS
		return 0
	}
	begin := c.TS
	for _, t := range l.Tables {
		isKnown := t.Fate == plan.FateLost || t.Cause == replicastate.LossEntries
		if isKnown && t.Since != 0 {
			begin = min(begin, t.Since)
		}
	}
	return begin
}

// findPeriodOfTables returns the bounds of the missing writes. since is 0 if there are none, and
// until is 0 if their end is unknown.
func findPeriodOfTables(l *plan.Losses) (since, until mvcc.TS) {
	if l == nil {
		return 0, 0
	}
	recent := slices.DeleteFunc(slices.Clone(l.Tables),
		func(t plan.TableFate) bool { return t.Fate == plan.FateIdle || t.Since == 0 })
	// TiDB writes some of its tables only every few minutes. Their periods begin that much earlier,
	// and would hide the time that matters.
	ofPeople := slices.DeleteFunc(slices.Clone(recent),
		func(t plan.TableFate) bool { return t.Owner == loss.Housekeeping })
	if len(ofPeople) > 0 {
		recent = ofPeople
	}
	hasEnd := true
	for _, t := range recent {
		since, until = min(cmp.Or(since, t.Since), t.Since), max(until, t.Until)
		hasEnd = hasEnd && t.Until != 0
	}
	if !hasEnd {
		return since, 0
	}
	return since, until
}

// findLastSignOfWork returns the last time at which the regions of the lost stores are known to
// have accepted commits.
func findLastSignOfWork(p *plan.Plan, o *report.Outage) mvcc.TS {
	if !o.IsPartial() || o.Stopped == 0 || p.ToTS != 0 {
		return o.WorkedUntil
	}
	// The other regions have kept serving, and their commits stay. But the checkpoint of a
	// changefeed or a log backup advances only while all its regions have leaders.
	return min(max(o.Stopped, p.PD.LastCheckpoint()), o.WorkedUntil)
}
