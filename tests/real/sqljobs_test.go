package real

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/bank"
)

// This file has the scenarios in which T, or the loss of stores, is inside a job of TiDB.

// job is a statement that runs as a job.
type job struct {
	table, statement string
	// index is the id of an index that the job fills.
	index int64
	// The job adds so many rows to result, which is a table with a condition.
	result string
	rows   int64
	// cure is what the repair advises if the table fails its check, or is half imported.
	cure string
}

// The transfers change the column of the new index all the time.
func TestSQLAddIndex(t *testing.T) {
	newTiDB(t, twoSurvivors, manyRows()).cut(job{table: "accounts", index: 3,
		statement: "ALTER TABLE accounts ADD INDEX by_version (version)",
		result:    "information_schema.tidb_indexes WHERE key_name = 'by_version'", rows: 1,
		cure: "ALTER TABLE accounts DROP INDEX by_version"})
}

// The job rewrites all rows, and builds the index of the column anew.
func TestSQLModifyColumn(t *testing.T) {
	newTiDB(t, twoSurvivors, manyRows()).cut(job{table: "accounts", index: 3,
		statement: "ALTER TABLE accounts MODIFY balance DECIMAL(20, 2)",
		result: "information_schema.columns WHERE table_name = 'accounts' AND " +
			"data_type = 'decimal'", rows: 1,
		cure: "ALTER TABLE accounts DROP INDEX balance; ALTER TABLE accounts ADD INDEX (balance)"})
}

func TestSQLImportInto(t *testing.T) {
	c := newTiDB(t, twoSurvivors, 1000)
	var csv strings.Builder
	for id := range manyRows() {
		fmt.Fprintf(&csv, "%d,%[1]d\n", id+1)
	}
	c.write("archive.csv", csv.String())
	c.cut(job{table: "archive", index: 1,
		statement: fmt.Sprintf("IMPORT INTO archive FROM '%s'", c.path("archive.csv")),
		result:    "archive", rows: manyRows(), cure: "TRUNCATE archive"})
}

// cut runs a job once. Then it plays losses of stores during the job, and rewinds around it. The
// table of the job survives on store 1, and the records of the job on store 0.
func (c *sqlBank) cut(j job) {
	id := c.tableID("bank", j.table)
	c.tableApart(id, 1, 2, 3)
	c.work(30)
	before := c.now()
	// A DDL job waits for this transaction, so that no cheap T lies before the job.
	blocker, err := c.db.BeginTx(c.Context(), nil)
	check(c.T, err)
	_, err = blocker.Exec("SELECT 1 FROM " + j.table + " LIMIT 1")
	check(c.T, err)
	ended := make(chan error, 1)
	go func() { ended <- c.try(j.statement) }()
	c.await("the job is open", func() bool { return c.openJobs() > 0 })
	inside := c.now()
	if strings.HasPrefix(j.statement, "ALTER") {
		time.Sleep(16 * time.Second)
	}
	early := c.saveMoment()
	check(c.T, blocker.Rollback())
	c.await("the job has written index entries", func() bool { return c.hasEntries(id, j.index) })
	writing := c.saveMoment()
	check(c.T, <-ended)
	late := c.saveMoment()
	c.awaitJobs()
	after := c.now()
	c.work(30)
	end := c.saveMoment()

	loseStores := func(c *sqlBank) {
		c.lose(2, 3)
		c.settle(j, c.backInService(c.advised(), "most-rows-lost"))
	}
	c.from(early, "early loss", loseStores)
	c.from(writing, "loss while it writes", loseStores)
	c.from(late, "late loss", loseStores)
	c.from(late, "the survivor lacks its writes", func(c *sqlBank) {
		c.restoreFrom(early, "store1")
		c.typesLate = true
		loseStores(c)
	})

	rewind := func(c *sqlBank, to mvcc.TS) []string { return c.readme("A release or a person", to) }
	c.from(end, "T before", func(c *sqlBank) {
		p := c.backInService(rewind(c, before), "most-rows-lost")
		c.wantRows(0, j.result)
		c.settle(j, p)
	})
	c.from(end, "T inside", func(c *sqlBank) {
		var open problem.JobAtT
		c.refused(rewind(c, inside), &open)
		if open.Before.TS == 0 || open.Before.TS >= inside || open.After.TS <= inside {
			c.Errorf("the good times around %s are: %s; %s", inside, open.Before, open.After)
		}
		c.typesLate = true
		c.settle(j, c.backInService(rewind(c, inside), open.Name(), "most-rows-lost"))
	})
	c.from(end, "T after", func(c *sqlBank) {
		p := c.backInService(rewind(c, after))
		c.wantRows(j.rows, j.result)
		c.settle(j, p)
	})
}

// hasEntries tells whether an index has a hundred entries. The transfers alone write fewer.
func (c *sqlBank) hasEntries(table, index int64) bool {
	c.Helper()
	start := func(index int64) []byte {
		const signBit = 1 << 63
		return binary.BigEndian.AppendUint64(append(bank.TableStart(table), "_i"...),
			uint64(index)^signBit)
	}
	it, err := c.bank.GetSnapshot(uint64(c.now())).Iter(start(index), start(index+1))
	n := 0
	for ; err == nil && it.Valid() && n < 100; err = it.Next() {
		n++
	}
	check(c.T, err)
	return n == 100
}

// settle follows the advice of a repair for a job, and runs the job again if it has no result. Its
// table may need the cure only if the repair has named the job as open.
func (c *sqlBank) settle(j job, p *plan.Plan) {
	c.Helper()
	count := func() int64 { return c.number("SELECT COUNT(*) FROM " + j.result) }
	failure, rows := c.try("ADMIN CHECK TABLE "+j.table), count()
	c.Logf("open at T: %v; the result has %d of %d rows; the check fails with: %v", p.OpenJobs, rows,
		j.rows, failure)
	if failure != nil || rows != 0 && rows != j.rows {
		if len(p.OpenJobs) == 0 {
			c.Error("the table is wrong, and the repair has named no job")
		}
		c.exec(j.cure)
	}
	if count() == 0 {
		c.exec(j.statement)
	}
	c.wantRows(j.rows, j.result)
	c.tablesHold()
}
