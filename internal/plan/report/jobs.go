package report

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// A job is a DDL job of TiDB, an import or a restore. It consists of many transactions, so a rewind
// to a time at which it is open leaves it half done. With the questions of this file, the planner
// finds such times, and the SSTs that were ingested after T.

// AskJobs asks a store for all jobs that are recorded in the replicas that the plan keeps. The
// answer goes back as far as GC has left old versions.
const AskJobs Kind[JobsQuery, Jobs] = "jobs"

// JobsQuery names the rows in which a store must look for the records of jobs.
type JobsQuery struct {
	KeptRows
	// Tables has the TableInfo of each table in which TiDB records jobs, from SchemaTable.Info.
	Tables []json.RawMessage `json:"job_tables,omitempty"`
}

// Jobs answers AskJobs.
type Jobs struct {
	Jobs []Job `json:"jobs,omitempty"`
	// Imported are the tables of the imports that have ended, at any time.
	Imported []int64 `json:"imported_table_ids,omitempty"`
}

// Job is a job of TiDB, with the period in which it is open.
type Job struct {
	tidb.Job
	Period
}

// MayBeLeftover tells whether the job is a restore that has never ended. After an error, BR keeps
// its databases and its row in the registry for the next try, which may never come.
func (j Job) MayBeLeftover() bool { return j.Kind == tidb.JobRestore && j.End == 0 }

// Period has the times from Begin on, and before End.
type Period struct {
	Begin mvcc.TS `json:"begin_ts"`
	End   mvcc.TS `json:"end_ts,omitempty"` // 0: it lasts to the end of the data
}

// Has tells whether a time is in the period.
func (p Period) Has(ts mvcc.TS) bool { return p.Begin <= ts && (p.End == 0 || ts < p.End) }

// JobPeriod is a period in which at least one job is open at every moment. No job is open just
// before Begin, or at End.
type JobPeriod struct {
	Period
	Jobs []Job `json:"jobs"` // by Begin
}

// JobPeriods joins jobs that overlap or touch into periods, and returns these in the order of time.
// It reorders its argument.
func JobPeriods(jobs []Job) (out []JobPeriod) {
	slices.SortStableFunc(jobs, func(a, b Job) int { return cmp.Compare(a.Begin, b.Begin) })
	for _, j := range jobs {
		last := len(out) - 1
		continuesLast := last >= 0 && (out[last].Has(j.Begin-1) || out[last].Has(j.Begin))
		if !continuesLast {
			out = append(out, JobPeriod{Period: j.Period})
		}
		p := &out[len(out)-1]
		p.Jobs = append(p.Jobs, j)
		if p.End != 0 && j.Has(p.End) {
			p.End = j.End
		}
	}
	return out
}

// At returns the jobs that are open at a time. Tasks and changes are only parts of other jobs, so
// At returns them only if no other job is open.
func (p *JobPeriod) At(ts mvcc.TS) []tidb.Job {
	var jobs, parts []tidb.Job
	for _, j := range p.Jobs {
		switch {
		case !j.Has(ts):
		case j.Kind == tidb.JobTask || j.Kind == tidb.JobChange:
			parts = append(parts, j.Job)
		default:
			jobs = append(jobs, j.Job)
		}
	}
	if jobs == nil {
		return parts
	}
	return jobs
}

// JobStep moves T back from a time at which jobs are open to a time just before them. It applies if
// the planner chooses T itself (--to-ts consistent).
type JobStep struct {
	From mvcc.TS  `json:"from_ts"` // the T that was found first: Consistency.TS of that plan
	Job  tidb.Job `json:"job"`     // a job that is open at From
	To   mvcc.TS  `json:"to_ts"`
}

// AskIngests asks a store for evidence that it has ingested SSTs after a time. A rewind cannot undo
// such an ingest if the rows have old timestamps. For example, a restore at 12:00 brings rows that
// were committed at 9:00, and a rewind to 11:00 keeps them.
const AskIngests Kind[IngestsQuery, Ingests] = "ingests"

// IngestsQuery names a time, and the regions whose raft logs have ingests.
type IngestsQuery struct {
	At      mvcc.TS  `json:"at_ts"`
	Regions []uint64 `json:"region_ids,omitempty"`
}

// Ingests answers AskIngests.
type Ingests struct {
	// Logged are the ingests after IngestsQuery.At that the raft logs show.
	Logged []LoggedIngest `json:"logged,omitempty"`
	// SSTs are the key ranges of the SSTs that were ingested after that time, but show no version
	// newer than it. Raft snapshots leave such SSTs, too. The ranges are sorted and disjoint.
	SSTs []keyrange.Span `json:"ssts,omitempty"`
}

// LoggedIngest is a log entry that ingests an SST.
type LoggedIngest struct {
	keyrange.Span
	RegionID uint64 `json:"region_id"`
	Index    uint64 `json:"index,omitempty"` // 0: the store has applied the entry
}
