package collect

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
)

var _ = define(report.AskJobs, (*collector).readJobs)

// readJobs returns TiDB's jobs, such as DDL, each with the period in which it was open. It finds
// them in the old versions of the rows that q names.
func (c *collector) readJobs(ctx context.Context, q report.JobsQuery) (a report.Jobs, err error) {
	tables := make([]*tidb.TableInfo, len(q.Tables))
	for i, info := range q.Tables {
		if tables[i], err = tidb.ParseTableInfo(info); err != nil {
			return a, err
		}
	}
	reader := tidb.NewJobs(tables)
	_, err = c.eachRepairedRow(ctx, q.KeptRows, func(r *repairedRow) error {
		jobs, err := r.jobs(reader)
		a.Jobs = append(a.Jobs, jobs...)
		if table, _ := tidb.SplitRow(r.user); err != nil || table == 0 {
			return err
		}
		newest, err := r.at(mvcc.MaxTS)
		if table := reader.Imported(r.user, newest); table != 0 {
			a.Imported = append(a.Imported, table)
		}
		return err
	})
	return a, err
}

// jobs reads the versions of the row, the oldest first. A job begins with the first version that
// shows it as open, and ends with the next one that does not. Unreadable versions are skipped.
func (r *repairedRow) jobs(reader *tidb.Jobs) (jobs []report.Job, _ error) {
	_, _, isTable := tidb.TableKey(r.user)
	// Skip counters, and table definitions with a single version: these show no finished change.
	_, _, _, isCounter := tidb.CounterKey(r.user)
	unchangedTable := isTable && len(r.versions) < 2
	if isCounter || unchangedTable {
		return nil, nil
	}
	open := false
	for _, v := range slices.Backward(r.versions) {
		value, err := r.value(v)
		if isUnreadableRow(err) {
			continue
		}
		if err != nil {
			return jobs, err
		}
		var job *tidb.Job // nil if this version shows no open job
		if value != nil {
			job, err = reader.Open(r.user, value)
			if err != nil {
				continue // the value does not decode
			}
		}
		switch {
		case job != nil && !open:
			jobs = append(jobs, report.Job{Job: *job, Begin: v.commit})
		case job == nil && open:
			jobs[len(jobs)-1].End = v.commit
		}
		open = job != nil
	}
	// Leave out an unfinished change of a table definition. Either another row has its open job, or
	// it is a leftover of a bug in TiDB.
	if isTable && open {
		jobs = jobs[:len(jobs)-1]
	}
	return jobs, nil
}
