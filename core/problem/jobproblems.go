package problem

import (
	"fmt"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// A rewind deletes versions by their timestamps. That is not enough to take back a DDL job, an
// import or a restore. A job that runs at T is left half done. And a job can ingest SSTs after T
// whose rows have timestamps before T, so the rewind keeps these rows.
//
// The problems in this file warn of such a T. Their messages are templates in texts.txt, which use
// the fields and methods below.

// JobAtT: a DDL job, an import or a restore is open at T.
type JobAtT struct {
	T    mvcc.TS    `json:"to_ts"`
	Jobs []tidb.Job `json:"jobs"` // the first few open jobs; More counts the rest
	More int        `json:"more_jobs,omitempty"`
	// Before and After are the nearest times without an open job.
	Before GoodTime `json:"before,omitzero"`
	After  GoodTime `json:"after,omitzero"`
	// Leftover is true if the jobs are restores that have never ended, and nothing was ingested
	// after T. They have probably failed before T, so the problem is only a warning.
	Leftover bool `json:"leftover,omitempty"`
	// Resumes is true if TiDB can continue or cancel all open jobs. The operator can then keep T.
	Resumes bool `json:"resumes,omitempty"`
}

func (*JobAtT) Name() string  { return "job-at-t" }
func (*JobAtT) Where() string { return "" }
func (p *JobAtT) Severity() Severity {
	if p.Leftover {
		return Warning
	}
	return Error
}

// JobNames lists the jobs.
func (p *JobAtT) JobNames() string {
	var names []string
	for _, j := range p.Jobs {
		names = append(names, j.String())
	}
	if p.More > 0 {
		names = append(names, humanize.Plural(p.More, "more job", "more jobs"))
	}
	return strings.Join(names, ", ")
}

// IsBeforeNear tells whether the good time before the jobs is at most 10 s before T. An earlier one
// is never the first advice: a job can run for hours.
func (p *JobAtT) IsBeforeNear() bool {
	return p.Before.TS != 0 && p.T.Time().Sub(p.Before.TS.Time()) <= 10*time.Second
}

// CancelSQL returns the statements that cancel the jobs which ingest SSTs, without semicolons.
func (p *JobAtT) CancelSQL() string {
	var all []string
	for _, j := range p.Jobs {
		if sql := j.CancelSQL(); sql != "" {
			all = append(all, strings.TrimSuffix(sql, ";"))
		}
	}
	return strings.Join(all, ", ")
}

// GoodTime is a T to choose instead, or the reason why there is none.
type GoodTime struct {
	TS mvcc.TS `json:"ts,omitempty"`
	// Commits is the number of commits that a rewind to TS deletes; nil if they were not counted.
	Commits   *int64     `json:"commits,omitempty"`
	Estimated bool       `json:"estimated,omitempty"`
	None      NoGoodTime `json:"none,omitempty"`
}

// NoGoodTime is the reason why no T on one side of a job is good.
type NoGoodTime string

// The reasons.
const (
	BelowSafePoint NoGoodTime = "below-safe-point"
	KeepsRestored  NoGoodTime = "keeps-restored-rows"
	NeverEnded     NoGoodTime = "never-ended"
	NotConsistent  NoGoodTime = "not-consistent"
)

func (g GoodTime) String() string {
	switch g.None {
	case BelowSafePoint:
		return "none, because it would be below the GC safe point"
	case KeepsRestored:
		return "none, because restored rows have the timestamps of their backup, and would stay"
	case NeverEnded:
		return "none, because a job is still open at the end of the data"
	case NotConsistent:
		return "none, because replicas lag by then"
	}
	s := fmt.Sprintf("%s (%s)", g.TS, g.TS.RFC3339())
	if g.Commits == nil {
		return s
	}
	s += ", which deletes "
	if g.Estimated {
		s += "about "
	}
	return s + humanize.Plural(*g.Commits, "commit", "commits")
}

// IngestedAfterT: a rewind keeps rows that came after T, because their timestamps are older.
type IngestedAfterT struct {
	T      mvcc.TS `json:"to_ts"`
	Data   string  `json:"data"` // names the affected data, for the message
	Tables []int64 `json:"table_ids,omitempty"`
	// Oldest is the oldest commit_ts of the rows that were looked at.
	Oldest mvcc.TS `json:"oldest_commit_ts"`
	// Logged is true if a raft log has the ingest command, which proves an import or a restore.
	// Otherwise the SSTs may have come with a raft snapshot, so the problem is only a warning.
	Logged bool `json:"in_raft_log"`
}

func (*IngestedAfterT) Name() string  { return "ingested-after-t" }
func (*IngestedAfterT) Where() string { return "" }
func (p *IngestedAfterT) Severity() Severity {
	if p.Logged {
		return Error
	}
	return Warning
}

// ReusedIDs: a rewind keeps rows of tables or indexes whose ids TiDB had not yet allocated at T. A
// new table or index would get such an id again, and begin with these rows.
type ReusedIDs struct {
	T            mvcc.TS `json:"to_ts"`
	NextGlobalID int64   `json:"next_global_id"`
	Data         string  `json:"data"` // names the affected data, for the message
}

func (*ReusedIDs) Name() string       { return "reused-ids" }
func (*ReusedIDs) Severity() Severity { return Error }
func (*ReusedIDs) Where() string      { return "" }
