package reenter

import (
	"crypto/sha256"
	"fmt"
	"os"
	"testing"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// startSink returns a sink that has all 600 orders of a file, as TiCDC would have written them.
func startSink(t *testing.T) (testServer, RevertOptions) {
	s := startServer(t, bankSQL)
	o := s.enterOptions(newBank(600).write(t))
	s.enter(o, 600, 0, 0)
	s.query("DROP DATABASE tikv_repair")
	return s, RevertOptions{Options: o.Options}
}

const bankAtT, bankAtEnd = "1000 1000 1000 0", "400 1600 1000 600"

// revert must succeed, and returns whether an earlier run has used the file.
func (s testServer) revert(o RevertOptions) bool {
	s.t.Helper()
	r, err := Revert(s.t.Context(), o)
	check(s.t, err)
	return r.WasRevertedBefore
}

func TestRevertLogOutlivesTheJournal(t *testing.T) {
	s, o := startSink(t)
	o.DryRun = true
	s.revert(o)
	s.want(bankSummary+"; SHOW DATABASES LIKE 'tidb_cdc'", bankAtEnd)
	o.DryRun = false
	s.revert(o)
	s.want(bankSummary, bankAtT)

	// TiCDC replicates the entered transactions, and the end of their journal.
	s.enter(s.enterOptions(o.File), 600, 0, 0)
	s.query("DROP DATABASE tikv_repair")
	content, err := os.ReadFile(o.File)
	check(t, err)
	o.File = writeFile(t, "again", " "+string(content)) // the same rewind, in other bytes
	if !s.revert(o) {
		t.Error("the second run has not noticed the first")
	}
	s.want(bankSummary, bankAtEnd)
}

func TestRevertLogOfTheScriptIsHonouredAndMoved(t *testing.T) {
	s, o := startSink(t)
	content, err := os.ReadFile(o.File)
	check(t, err)
	s.query(fmt.Sprintf(`CREATE DATABASE tikv_repair;
		CREATE TABLE tikv_repair.reverted (sha256 CHAR(64) PRIMARY KEY);
		INSERT INTO tikv_repair.reverted VALUES ('%x')`, sha256.Sum256(content)))
	for range 2 {
		if !s.revert(o) {
			t.Error("the earlier run was not noticed")
		}
		s.want(bankSummary+"; DROP DATABASE IF EXISTS tikv_repair", bankAtEnd)
	}
}

func TestRevertKeepsRowsOfTheSink(t *testing.T) {
	s, o := startSink(t)
	s.query("CREATE TABLE saved SELECT * FROM accounts")
	for _, c := range []struct{ sql, cause string }{
		{"UPDATE accounts SET balance = balance + IF(id = 1, 0.5, -0.5) WHERE id <> 2",
			"the row id = 1 of shop.accounts equals no version in the file: it differs in balance"},
		{"UPDATE accounts SET name = 'A', updated_at = updated_at WHERE id = 2", "differs in name"},
		{"DELETE FROM accounts WHERE id = 2", "the row id = 2 of shop.accounts is missing"},
		{"UPDATE orders SET weight = 87.65433 WHERE id = 599", "differs in weight"},
	} {
		s.query("REPLACE INTO accounts SELECT * FROM saved; " + c.sql)
		before := s.query("CHECKSUM TABLE accounts, orders")
		for _, o.Checkpoint = range []mvcc.TS{0, testT} {
			_, err := Revert(t.Context(), o)
			wantError(t, err, "changes of its own", c.cause)
		}
		s.want("CHECKSUM TABLE accounts, orders", before)
	}

	// Behind T, such a row is one that the changefeed will write.
	s.query("DELETE FROM orders; UPDATE accounts SET balance = 7 WHERE id = 1")
	o.Checkpoint = testT - 1
	r, err := Revert(t.Context(), o)
	check(t, err)
	if r.Tables[0] != (RevertedTable{"shop.accounts", 2, 1, 0}) {
		t.Error(r.Tables)
	}
	s.want(bankSummary, "7 1000 1000 0")
}

func TestRevertRefusesTheClusterAndMissingTables(t *testing.T) {
	s := startServer(t, bankSQL)
	entered := s.enterOptions(newBank(5).write(t))
	s.enter(entered, 5, 0, 0)
	o := RevertOptions{Options: entered.Options}
	_, err := Revert(t.Context(), o)
	wantError(t, err, "the cluster itself")

	s.query("DROP DATABASE tikv_repair; RENAME TABLE orders TO routed")
	_, err = Revert(t.Context(), o)
	wantError(t, err, "no table shop.orders")
	s.want("SELECT MIN(balance) FROM accounts", "995.00")
	o.IgnoredTables = []string{"shop.order"}
	_, err = Revert(t.Context(), o)
	wantError(t, err, "no row of shop.order")
	o.IgnoredTables = []string{"shop.orders"}
	s.revert(o)
	s.want("SELECT MIN(balance) FROM accounts", "1000.00")

	o.IgnoredTables = nil // the revert log does not make the skipped table a reverted one
	_, err = Revert(t.Context(), o)
	wantError(t, err, "no table shop.orders")
}

func TestRevertRefusesTriggers(t *testing.T) {
	s, o := startSink(t)
	s.query("CREATE TRIGGER closed AFTER DELETE ON accounts FOR EACH ROW DELETE FROM orders")
	_, err := Revert(t.Context(), o)
	wantError(t, err, "shop.accounts has a trigger")
	s.want(bankSummary, bankAtEnd)
}

// The user of a changefeed needs no rights on the tables of reenter.
func TestRevertNeedsOnlyTheRightsOfTheChangefeed(t *testing.T) {
	s, o := startSink(t)
	s.query("CREATE USER feed@localhost; GRANT ALL ON shop.* TO feed@localhost; " +
		"GRANT ALL ON tidb_cdc.* TO feed@localhost")
	o.Server.User = "feed"
	s.revert(o)
	s.want(bankSummary, bankAtT)
}

// TiCDC writes JSON in its own way, and a sink in another zone has the same times.
func TestRevertComparesJSONByItsMeaning(t *testing.T) {
	s := startServer(t, `CREATE TABLE t (id INT PRIMARY KEY, j JSON, at TIMESTAMP NULL,
			hour INT AS (HOUR(at)) STORED);
		INSERT INTO t (id, j, at) VALUES (1, '{"b":7,"a":"*/"}', '2026-01-01 10:00:00')`)
	h := new(history)
	h.atT("shop.t", 1, columns{"id": "1", "j": "[]", "at": "2026-01-01 01:00:00+00:00"})
	h.put(1, "shop.t", 1,
		columns{"id": "1", "j": `{"a": "*/", "b": 7.0}`, "at": "2026-01-01 10:00:00+00:00"})
	s.revert(RevertOptions{Options: s.options(h.write(t))})
	s.want("SELECT * FROM t", "1 [] 2026-01-01 01:00:00 6") // the server's zone is +05:00
}
