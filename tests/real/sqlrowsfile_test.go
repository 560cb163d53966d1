package real

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// The survivor of the accounts lags. TiDB first shows which transfers the survivors have, after a
// repair that keeps all commits. After the advised rewind, each of them must be in the cluster or
// in the deleted-rows file, and that file must be enough to insert it again. A sequence must not
// repeat a number.
func TestSQLRowsFile(t *testing.T) {
	c := newTiDB(t, twoSurvivors, 1000)
	c.exec("CREATE SEQUENCE test.invoices NOCACHE")
	c.rowsApart("bank", "accounts")
	c.work(100)
	c.freeze(1)
	c.work(50)
	const nextInvoice = "SELECT NEXTVAL(test.invoices)"
	invoice := c.number(nextInvoice)
	c.work(50)
	outage := c.saveMoment()

	const transfers = "SELECT CONCAT_WS(',', id, account, version) FROM transfers USE INDEX () " +
		"ORDER BY id"
	var survived []string
	c.from(outage, "all commits are kept", func(c *sqlBank) {
		c.lose(2, 3)
		c.run(0, c.recover("--yes")...)
		c.resume()
		c.startTiDB()
		survived = column[string](c, transfers)
	})
	c.from(outage, "the advised rewind", func(c *sqlBank) {
		c.lose(2, 3)
		p := c.backInService(c.advised())
		if next := c.number(nextInvoice); next <= invoice {
			c.Errorf("the sequence gives %d after %d", next, invoice)
		}
		kept := len(column[string](c, transfers))
		c.reenter(0, p.DeletedRows, "--shape", wholeTransfer)
		for _, rule := range c.unbalanced(p.ToTS.Time()) {
			c.Error("reenter has entered a partial transfer:", rule)
		}
		file, err := os.ReadFile(p.DeletedRows)
		check(c.T, err)
		for text := range bytes.Lines(file) {
			var line struct {
				Table string
				Row   struct{ ID, Account, Version any }
			}
			check(c.T, json.Unmarshal(text, &line))
			if r := line.Row; line.Table == "bank.transfers" {
				check(c.T, c.try(fmt.Sprintf("REPLACE INTO transfers VALUES (%s, %s, %s)",
					r.ID, r.Account, r.Version)))
			}
		}
		all := column[string](c, transfers)
		c.Logf("%d transfers were acknowledged, and the survivors had %d. The cluster has %d, "+
			"and the receipt %d", len(outage.ledger), len(survived), kept, len(all)-kept)
		if kept == len(all) || !slices.Equal(all, survived) {
			c.Error("the cluster and the file do not add up to the transfers of the survivors")
		}
	})
}

// wholeTransfer is the shape of a transfer, as reenter prints it.
const wholeTransfer = "bank.accounts=2,bank.notes=1,bank.receipts=1,bank.transfers=1"

// A rewind deletes 500 transfers, a new column, and changes of rows of many types. reenter
// must restore all of them once, and must keep a newer change.
func TestSQLReenter(t *testing.T) {
	c := newTiDB(t, threeStores, 1000)
	const columns = `n BIGINT UNSIGNED, d DECIMAL(30,10), f FLOAT, g DOUBLE, j JSON, b BLOB,
		x BIT(9), e ENUM('a', 'b'), ts TIMESTAMP(3) NULL, y YEAR`
	const values = `18446744073709551615, -0.0000000001, 0.1, 1e-300, '{"a": [1, "\\\\"]}',
		x'00ff27', 257, 'b', '2020-02-03 04:05:06.789', 2020`
	others := map[string]string{"keyed": " COLLATE utf8mb4_general_ci PRIMARY KEY", "keyless": ""}
	for table, key := range others {
		c.exec(fmt.Sprintf("CREATE TABLE %s (k VARCHAR(20)%s, %s)", table, key, columns))
		c.fill(table, 3, "('It''s %d%%', "+values+")")
	}
	var to mvcc.TS
	c.quietly(func() { to = c.now() })
	c.work(500)
	c.closeBank()
	const addColumn = "ALTER TABLE keyed ADD COLUMN memo TEXT"
	c.exec(addColumn)
	for table := range others {
		c.exec(fmt.Sprintf(`DELETE FROM %s LIMIT 1; UPDATE %[1]s SET n = n - 1, f = NULL LIMIT 1;
			INSERT INTO %[1]s (k, b) VALUES ('new', '')`, table))
	}
	readAll := func() (rows []string) {
		const typed = "k, n, d, f, g, j, HEX(b), x + 0, e, ts, y"
		for table, columns := range map[string]string{"keyed": typed, "keyless": typed,
			"accounts": "id, balance, version", "transfers": "id, account, version",
			"receipts": "id, amount", "notes": "amount"} {
			rows = append(rows, column[string](c,
				fmt.Sprintf("SELECT CONCAT_WS(',', '%s', %s) FROM %[1]s", table, columns))...)
		}
		return slices.Sorted(slices.Values(rows))
	}
	want := readAll()
	time.Sleep(2 * time.Second) // the survivor receives the last commits
	c.lose(1, 2)
	c.skipsLeases = true
	p := c.backInService(c.recover("--to-ts", to.String()), "most-rows-lost")
	if got := fmt.Sprint(p.SchemaChanges); got != "[{ADD COLUMN bank.keyed memo}]" {
		t.Error("the plan reverts", got)
	}

	c.exec("UPDATE accounts SET balance = balance + 7")
	args := []string{p.DeletedRows, "--shape", wholeTransfer, "--shape", "bank.keyed=1",
		"--shape", "bank.keyless=1"}
	c.reenter(1, args...) // the column is missing
	c.exec(addColumn)
	beforeDryRun := readAll()
	c.reenter(0, append(args, "--dry-run")...)
	if !slices.Equal(readAll(), beforeDryRun) {
		t.Error("the dry run has changed rows")
	}
	c.reenter(0, args...)
	c.exec("UPDATE accounts SET balance = balance - 7")
	if got := readAll(); !slices.Equal(got, want) {
		t.Errorf("the %d rows differ from the %d before the rewind", len(got), len(want))
	}
}

// reenter runs that command, which must exit with a status.
func (c *sqlBank) reenter(want int, args ...string) {
	c.Helper()
	c.run(want, slices.Concat([]string{"reenter"}, args, []string{"--port", port(c.address),
		"--amount", "bank.accounts.balance", "--amount", "bank.accounts.version"})...)
}

// A bad release runs for 300 transfers, and reset with its default flags reverts them on three
// replicas. The deleted-rows file must have each acknowledged transfer, and lead from the rows that
// SQL has read at T to those that it has read at the end.
func TestSQLResetSavesTheLedger(t *testing.T) {
	c := newTiDB(t, threeStores, 1000)
	c.work(50)
	// readBooks returns "id,balance,version" of the accounts and "id,account,version" of the
	// transfers, by the table and the id.
	readBooks := func() map[string]string {
		books := map[string]string{}
		for table, other := range map[string]string{"accounts": "balance", "transfers": "account"} {
			for _, row := range column[string](c,
				fmt.Sprintf("SELECT CONCAT_WS(',', id, %s, version) FROM %s", other, table)) {
				id, _, _ := strings.Cut(row, ",")
				books["bank."+table+" "+id] = row
			}
		}
		return books
	}
	var to mvcc.TS
	var atT map[string]string
	var earlier int
	c.quietly(func() { to, atT, earlier = c.now(), readBooks(), len(c.bank.ledger()) })
	c.work(300)
	c.closeBank()
	atEnd, acknowledged := readBooks(), len(c.bank.ledger())-earlier
	c.stop()
	c.skipsLeases = true
	p := c.backInService(slices.Concat([]string{"reset", "--pd", "pd", "--to-ts", to.String()},
		c.dirs()))

	file, err := os.ReadFile(p.DeletedRows)
	check(t, err)
	books, transactions := maps.Clone(atT), map[mvcc.TS]bool{}
	for _, text := range slices.Backward(slices.Collect(bytes.Lines(file))) { // the oldest first
		var line struct {
			Table       string
			Transaction mvcc.TS
			Row, Before *bookEntry
		}
		check(t, json.Unmarshal(text, &line))
		if line.Table != "bank.accounts" && line.Table != "bank.transfers" {
			continue
		}
		key := line.Table + " " + line.Row.ID
		if books[key] != line.Before.String() {
			c.Errorf("the row was %q before %s", books[key], text)
		}
		books[key], transactions[line.Transaction] = line.Row.String(), true
	}
	c.Logf("%d transfers were acknowledged after T, and the file has %d", acknowledged,
		len(transactions))
	if len(transactions) != acknowledged || !maps.Equal(books, atEnd) {
		c.Error("the file differs from the ledger")
	}
}

// bookEntry is an account or a transfer in the deleted-rows file.
type bookEntry struct{ ID, Balance, Account, Version string }

// String returns the columns with commas; "" if e is nil.
func (e *bookEntry) String() string {
	if e == nil {
		return ""
	}
	return strings.Join([]string{e.ID, e.Balance + e.Account, e.Version}, ",")
}
