package lossanalysis

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/placement"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// This file describes TiDB's jobs as the repair leaves them: which are open, which a rewind takes
// back, and which have ended.
//
// TiDB continues an open job as after a crash. That is enough for a job that writes only
// transactions. But SSTs have older timestamps than their ingest. A rewind can keep index entries
// of rows that it deletes, and a survivor can lack an SST that the job has noted as done.

// jobsLeft is the result of findJobsLeft.
type jobsLeft struct {
	open      []restart.OpenJob // only those that ingest
	takenBack []tidb.Job
	periods   []report.JobPeriod // of all jobs but leftovers
	// ingesting has the keys of the tables of open.
	ingesting []keyrange.Span
	// ended has, by the id of a table or a partition, the strongest sign of an import that its
	// finished jobs explain. It lacks the tables of open.
	ended map[int64]report.Ingest
}

// findJobsLeft asks the stores for the jobs, if the repair can have cut one. definitions has the
// history of DDL jobs, and may be nil.
func (la *Analysis) findJobsLeft(definitions *placement.Schema) (left jobsLeft) {
	if !la.HasSystemTables() || !la.Rewinds() && !la.MayLag() {
		return left
	}
	at := la.LastTS()
	jobs := la.askJobs(at)
	schema := la.schemas[at]
	if schema == nil {
		return left
	}
	left.ended = map[int64]report.Ingest{}
	explain := func(table int64, sign report.Ingest) {
		for _, id := range idsOf(schema.Table(table)) {
			left.ended[id] = sign
		}
	}
	for _, j := range cmp.Or(definitions, &placement.Schema{}).History {
		if j.Backfills {
			explain(j.TableID, report.IngestedIndex)
		}
	}
	for _, table := range jobs.Imported {
		explain(table, report.IngestedRows)
	}
	slices.SortStableFunc(jobs.Jobs,
		func(a, b report.Job) int { return cmp.Compare(a.Begin, b.Begin) })
	for _, j := range jobs.Jobs {
		switch table := schema.Table(j.TableID); {
		case j.Kind != tidb.JobDDL && j.Kind != tidb.JobImport:
		case j.Begin > at:
			left.takenBack = append(left.takenBack, j.Job)
		case j.Has(at) && j.Ingests() && table != nil:
			left.addOpen(j.Job, table)
		}
	}
	left.periods = report.JobPeriods(slices.DeleteFunc(jobs.Jobs, report.Job.MayBeLeftover))
	left.ingesting = keyrange.Union(left.ingesting)
	return left
}

func (left *jobsLeft) addOpen(j tidb.Job, t *report.SchemaTable) {
	left.open = append(left.open,
		restart.OpenJob{Job: j, SQLName: tidb.Quote(t.DB) + "." + tidb.Quote(t.Name)})
	for _, id := range idsOf(t) {
		left.ingesting = append(left.ingesting, keyrange.TableSpan(id))
		delete(left.ended, id)
	}
}

// idsOf returns the ids under which a table has rows or index entries; none for nil.
func idsOf(t *report.SchemaTable) []int64 {
	if t == nil {
		return nil
	}
	return append(t.RowIDs(), t.ID)
}

// withoutEnded returns the activity of a table without the import, if its job has ended. TiKV never
// compacts a log of a few entries, so the log of a new index can end with its ingest for ever.
func (left *jobsLeft) withoutEnded(writes report.TableActivity) report.TableActivity {
	if writes.Ingest != 0 && writes.Ingest <= left.ended[writes.Table] {
		writes.Importing = false
	}
	return writes
}
