package restart

import (
	"fmt"

	"github.com/tikv-repair/tikv-repair/tidb"
)

// OpenJob is a job that ingests SSTs, and that the repair leaves unfinished.
type OpenJob struct {
	tidb.Job
	SQLName string `json:"table_sql"` // the name of its table, quoted
}

// Step returns the step that makes the table of the job right. tests/real/sqljobs_test.go has the
// trials.
func (j OpenJob) Step() Step {
	step := Step{Kind: KindJob,
		What: fmt.Sprintf("When TiDB runs, cancel %s, and check its table", j),
		Why: "it may be missing index entries, or keep entries of deleted commits. " +
			"The rows are right",
		Commands: []string{j.CancelSQL(), "ADMIN CHECK TABLE " + j.SQLName + ";"},
		Warnings: []string{"check when ADMIN SHOW DDL JOBS shows its end. If it was cancelled, " +
			"run its statement again. If the check fails, drop the index that it names, and " +
			"add it again"}}
	if j.Kind == tidb.JobImport {
		step.Why = "its table may have only some of the rows and index entries"
		step.Warnings = []string{fmt.Sprintf("unless SHOW IMPORT JOB %d says finished and the "+
			"check passes, empty the table with TRUNCATE, and import again", j.ID)}
	}
	return step
}
