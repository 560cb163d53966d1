package real

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan/problem"
)

// This file has the scenarios with TiDB. None of them has ever run: see README.md.

const manyRows = 100_000

// The survivor of the accounts' rows lags, and that of their indexes does not.
func TestSQLBank(t *testing.T) {
	c := newTiDB(t, twoSurvivors, 1000)
	c.rowsApart("bank", "accounts")
	c.work(100)
	c.freeze(1)
	c.work(100)
	c.lose(2, 3)
	c.backInService(c.advised())
	c.tablesHold()
}

// The survivor of the schema lags, and the repair keeps all rows. So the counters are behind them.
func TestSQLCountersLag(t *testing.T) {
	c := newTiDB(t, twoSurvivors, 1000)
	c.apart([]byte("m"), []byte("n"), 1, 2, 3)
	c.freeze(1)
	c.exec("CREATE TABLE forgotten (id BIGINT PRIMARY KEY)")
	c.fill("forgotten", 50, "(%d)")
	c.work(300) // more than the caches have ids
	c.closeBank()
	c.lose(2, 3)
	c.backInService(c.recover())
	c.tablesHold()
}

// The survivor of the rows has only the first locks of one UPDATE.
func TestSQLLargeUpdate(t *testing.T) {
	c := newTiDB(t, twoSurvivors, 1000)
	c.fill("archive", manyRows, "(%[1]d, %[1]d)")
	id := c.rowsApart("bank", "archive")
	c.work(100)
	c.freezeAmongPrewrites(1, [][]byte{row(id, 1), row(id, manyRows/4), row(id, manyRows/2)},
		func() error { return c.try("UPDATE archive SET n = n + 1") })
	c.work(100)
	c.lose(2, 3)
	c.backInService(c.advised())
	c.wantRows(manyRows, "archive")
	c.wantRows(1, "(SELECT DISTINCT n - id FROM archive USE INDEX ()) AS steps")
	c.tablesHold()
}

func (c *sqlBank) wantRows(want int64, from string) {
	c.Helper()
	if got := c.number("SELECT COUNT(*) FROM " + from); got != want {
		c.Errorf("%s has %d rows, want %d", from, got, want)
	}
}

// The transfers change the column of the new index all the time.
func TestSQLAddIndex(t *testing.T) {
	aroundJob(t, manyRows, 1, "information_schema.tidb_indexes WHERE key_name = 'by_version'",
		func(*sqlBank) string { return "ALTER TABLE accounts ADD INDEX by_version (version)" })
}

func TestSQLImportInto(t *testing.T) {
	aroundJob(t, 1000, manyRows, "archive", func(c *sqlBank) string {
		var csv strings.Builder
		for id := 1; id <= manyRows; id++ {
			fmt.Fprintf(&csv, "%d,%d\n", id, id)
		}
		c.write("archive.csv", csv.String())
		return fmt.Sprintf("IMPORT INTO archive FROM '%s'", c.path("archive.csv"))
	})
}

// aroundJob rewinds to a T before, inside and after the job of a statement. The job adds so many
// rows to result. A rewind that takes the job back must leave none, and the job must work again.
func aroundJob(t *testing.T, accounts, rows int64, result string, prepare func(*sqlBank) string) {
	need(t, "tidb-server", installed.tidb)
	t.Parallel()
	for _, when := range []string{"before", "inside", "after"} {
		t.Run(when, func(t *testing.T) {
			c := newTiDB(t, threeStores, accounts)
			statement := prepare(c)
			before, inside, after := c.job(statement)
			c.work(30)
			c.crash()
			to := map[string]mvcc.TS{"before": before, "after": after}[when]
			if when == "inside" {
				var job problem.JobAtT
				c.refused(c.readme("A release or a person", inside), &job)
				if to = job.Before.TS; to == 0 || to >= inside || job.After.TS <= inside {
					t.Fatalf("the good times around %s are: %s; %s", inside, job.Before, job.After)
				}
			}
			c.backInService(c.readme("A release or a person", to))
			if when != "after" {
				c.wantRows(0, result)
				c.exec(statement)
			}
			c.wantRows(rows, result)
			c.tablesHold()
		})
	}
}

// T is before a DROP TABLE. The table returns with its rows, or the repair names their loss.
func TestSQLDropTable(t *testing.T) {
	need(t, "tidb-server", installed.tidb)
	t.Parallel()
	for _, gc := range []string{"before GC", "after GC"} {
		t.Run(gc, func(t *testing.T) {
			c := newTiDB(t, threeStores, 1000)
			c.fill("archive", manyRows, "(%[1]d, %[1]d)")
			c.closeBank()
			c.compact(c.all()...) // GC can then delete whole SSTs
			to := c.now()
			c.exec("DROP TABLE archive")
			if gc == "after GC" {
				c.destroyDropped()
			}
			c.lose(1, 2)
			preview := c.recover("--to-ts", to.String())
			if gc == "before GC" {
				c.backInService(preview)
				c.wantRows(manyRows, "archive")
			} else {
				var collected problem.SafePointAboveT
				c.refused(preview, &collected)
				if !strings.Contains(collected.Data, "archive") {
					t.Errorf("the problem names %q, and not the dropped table", collected.Data)
				}
				c.backInService(preview, collected.Name())
				c.wantRows(0, "archive")
			}
			c.tablesHold()
		})
	}
}

// go-tpc runs TPC-C while the survivor of the order lines lags. Then it checks its own rules.
func TestSQLTPCC(t *testing.T) {
	need(t, "tidb-server", installed.tidb)
	need(t, "go-tpc", installed.tpc)
	c := newTiDB(t, twoSurvivors, 1000)
	tpcc := func(args ...string) []string {
		return append([]string{"tpcc", "--host=127.0.0.1", "--port=" + port(c.address), "--db=tpcc",
			"--warehouses=1", "--threads=4"}, args...)
	}
	passes := func(args ...string) {
		t.Helper()
		stdout, stderr, status := c.execute(installed.tpc, tpcc(args...)...)
		out := string(stdout) + string(stderr)
		// A check that fails can end with 0.
		if status != 0 || strings.Contains(out, "failed") || !strings.Contains(out, "Finished") {
			t.Fatalf("go-tpc %v: exit status %d\n%s", args, status, out)
		}
	}
	newOrders := func(n int64) {
		const orders = "SELECT CAST(SUM(d_next_o_id) AS SIGNED) FROM tpcc.district"
		goal := c.number(orders) + n
		c.await(fmt.Sprint(n, " new orders"), func() bool { return c.number(orders) >= goal })
	}
	c.exec("CREATE DATABASE tpcc")
	c.quietly(func() { passes("prepare", "--no-check") })
	c.rowsApart("tpcc", "order_line")
	c.users = append(c.users, c.spawn("go-tpc", installed.tpc, tpcc("run", "--ignore-error")...))
	newOrders(100)
	c.freeze(1)
	newOrders(100)
	c.lose(2, 3)
	c.backInService(c.advised())
	passes("check")
	c.tablesHold()
}
