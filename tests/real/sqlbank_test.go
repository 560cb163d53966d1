package real

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"math/rand"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/tikv-repair/tikv-repair/tests/bank"
	"github.com/tikv-repair/tikv-repair/tests/oracle/mariadb"
)

// This file has the bank in SQL. MariaDB runs it, too: each server skips the other's comments.

// sqlTables use each kind of counter. With a small cache, TiDB writes the counters often.
var sqlTables = []string{
	`accounts (id BIGINT PRIMARY KEY AUTO_INCREMENT, name VARCHAR(20), balance BIGINT,
		version BIGINT, UNIQUE KEY (name), KEY (balance))`,
	`transfers (id BIGINT PRIMARY KEY AUTO_INCREMENT, account BIGINT, version BIGINT,
		UNIQUE KEY (account, version)) /*T![auto_id_cache] AUTO_ID_CACHE=100 */`,
	`receipts (id BIGINT PRIMARY KEY /*T![auto_rand] AUTO_RANDOM */ /*M! AUTO_INCREMENT */,
		amount BIGINT) /*T![auto_id_cache] AUTO_ID_CACHE=100 */`,
	`notes (amount BIGINT /*M! , _tidb_rowid BIGINT INVISIBLE AUTO_INCREMENT UNIQUE */)
		/*T![auto_id_cache] AUTO_ID_CACHE=100 */`,
	`archive (id BIGINT PRIMARY KEY AUTO_INCREMENT, n BIGINT, KEY (n))`, // no transfer writes it
}

// counted has the number that a counter has given to a row, for tables where that is not "id". An
// AUTO_RANDOM has a sign and five random bits before it.
var counted = map[string]string{"notes": "_tidb_rowid", "receipts": "(id & ((1 << 58) - 1))"}

// sqlBank is a cluster whose clients speak SQL. Its ledger has only the times of the commits.
type sqlBank struct {
	*cluster
	db                     *sql.DB
	address, statusAddress string // of TiDB
	accounts               int64
	// regionPerTable: TiDB gives each table a region, as it does by default.
	regionPerTable bool
	// typesLate: the operator types the printed SQL only after TiDB has ended its jobs.
	typesLate bool
}

// login waits for a server, and connects to its database "bank".
func (c *sqlBank) login(network, address string) {
	c.Helper()
	config := mysql.NewConfig()
	config.User, config.Net, config.Addr = "root", network, address
	config.InterpolateParams, config.MultiStatements = true, true
	config.ReadTimeout, config.Logger = 5*patience, &mysql.NopLogger{}
	open := func() *sql.DB {
		connector, err := mysql.NewConnector(config)
		check(c.T, err)
		db := sql.OpenDB(connector)
		db.SetMaxIdleConns(2 * workers)
		c.Cleanup(func() { db.Close() })
		return db
	}
	c.db = open()
	c.await("the SQL server answers", func() bool {
		ctx, cancel := context.WithTimeout(c.Context(), 5*time.Second)
		defer cancel()
		return c.db.PingContext(ctx) == nil
	})
	if c.accounts == 0 {
		c.exec("CREATE DATABASE bank")
	}
	config.DBName = "bank"
	c.db = open()
}

// try runs a statement. Any goroutine may call it.
func (c *sqlBank) try(statement string) error {
	if _, err := c.db.ExecContext(c.Context(), statement); err != nil {
		return fmt.Errorf("%.200s: %w", statement, err)
	}
	return nil
}

func (c *sqlBank) exec(statement string) {
	c.Helper()
	check(c.T, c.try(statement))
	c.tell("> %s", statement)
}

// column returns the result of a query that has one column.
func column[T any](c *sqlBank, query string, args ...any) (all []T) {
	c.Helper()
	rows, err := c.db.QueryContext(c.Context(), query, args...)
	for err == nil && rows.Next() {
		all = append(all, *new(T))
		err = rows.Scan(&all[len(all)-1])
	}
	if err == nil {
		err = rows.Err()
	}
	if err != nil {
		c.Fatalf("%s: %v", query, err)
	}
	return all
}

func (c *sqlBank) number(query string, args ...any) int64 {
	c.Helper()
	all := column[int64](c, query, args...)
	if len(all) != 1 {
		c.Fatalf("%s: %d rows for %v, want 1", query, len(all), args)
	}
	return all[0]
}

// fill inserts rows with the ids from 1 to n. values has a %[1]d for the id.
func (c *sqlBank) fill(table string, n int64, values string) {
	c.Helper()
	var batch []string
	for id := int64(1); id <= n; id++ {
		if batch = append(batch, fmt.Sprintf(values, id)); len(batch) == 1000 || id == n {
			check(c.T, c.try("INSERT INTO "+table+" VALUES "+strings.Join(batch, ",")))
			batch = nil
		}
	}
	c.tell("%s has %d rows", table, n)
}

// open creates the tables and the accounts, and starts the load.
func (c *sqlBank) open(accounts int64) {
	c.Helper()
	c.createBooks(accounts)
	c.load(c.transfer)
}

func (c *sqlBank) createBooks(accounts int64) {
	c.Helper()
	c.accounts = accounts
	for _, table := range sqlTables {
		c.exec("CREATE TABLE " + table)
	}
	c.fill("accounts", accounts, "(%[1]d, 'name %[1]d', 1000, 0)")
}

// transfer changes two accounts, and adds a transfer, a receipt and a note.
func (c *sqlBank) transfer(ctx context.Context, r *rand.Rand) error {
	return c.transferWith(ctx, r)
}

// transferWith is transfer with more statements in its transaction.
func (c *sqlBank) transferWith(ctx context.Context, r *rand.Rand, more ...string) error {
	from := 1 + r.Int63n(c.accounts-1)
	to := from + 1 + r.Int63n(c.accounts-from) // all lock in this order, so none deadlocks
	amount := r.Int63n(199) - 99
	tx, err := c.db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	const update = "UPDATE accounts SET balance = balance + %d, version = version + 1 WHERE id = %d"
	for _, statement := range append([]string{
		fmt.Sprintf(update, -amount, from),
		fmt.Sprintf(update, amount, to),
		fmt.Sprint("INSERT INTO transfers (account, version) ",
			"SELECT id, version FROM accounts WHERE id = ", from),
		fmt.Sprintf("INSERT INTO receipts (amount) VALUES (%d)", amount),
		fmt.Sprintf("INSERT INTO notes (amount) VALUES (%d)", amount),
	}, more...) {
		if _, err := tx.ExecContext(ctx, statement); err != nil {
			return err
		}
	}
	if err = tx.Commit(); err == nil {
		c.bank.note(bank.Commit{Protocol: "sql"})
	}
	return err
}

// unbalanced returns the rules that the books break. They must have each transfer that was
// acknowledged before a time.
func (c *sqlBank) unbalanced(before time.Time) []string {
	c.Helper()
	kept := slices.DeleteFunc(slices.Clone(c.bank.ledger()), func(x bank.Commit) bool {
		return x.UnixMilli >= before.UnixMilli()
	})
	const transfers = "(SELECT COUNT(*) FROM transfers)"
	return slices.DeleteFunc([]string{
		fmt.Sprint("(SELECT COUNT(*) FROM accounts) = ", c.accounts),
		fmt.Sprint("(SELECT SUM(balance) FROM accounts) = ", 1000*c.accounts),
		"(SELECT SUM(version) FROM accounts) = 2 * " + transfers,
		"(SELECT COUNT(*) FROM receipts) = " + transfers,
		"(SELECT COUNT(*) FROM notes) = " + transfers,
		fmt.Sprint(transfers, " >= ", len(kept)),
	}, func(rule string) bool { return c.number("SELECT COALESCE("+rule+", 0)") == 1 })
}

// reusingIDs adds a row to each table of the bank. It returns the tables in which that fails, or in
// which the row gets no higher id than all others.
func (c *sqlBank) reusingIDs() []string {
	c.Helper()
	return slices.DeleteFunc(column[string](c, "SHOW TABLES"), func(table string) bool {
		id := cmp.Or(counted[table], "id")
		highest := c.number("SELECT COALESCE(MAX(" + id + "), 0) FROM " + table)
		if err := c.try("INSERT INTO " + table + " () VALUES ()"); err != nil {
			c.tell("%s", err)
		}
		return c.number("SELECT COUNT(*) FROM "+table+" WHERE "+id+" > ?", highest) == 1
	})
}

// MariaDB tries the clients of the bank, and shows its rules wrong results.
func TestBankOnMariaDB(t *testing.T) {
	if mariadb.Installed() != nil {
		need(t, "MariaDB", "")
	}
	c := &sqlBank{cluster: newCluster(t, layout{})}
	c.bank = &clients{stop: func() {}}
	c.login("unix", mariadb.Start(t).Socket())
	c.open(1500)
	c.closeBank()
	end := time.Now()
	if broken := c.unbalanced(end); len(broken) > 0 {
		t.Fatalf("intact books break %q", broken)
	}
	for i, wrong := range []string{
		"UPDATE accounts SET balance = balance + 1 WHERE id = 1",
		"UPDATE accounts SET version = version + 1 WHERE id = 1",
		"DELETE FROM receipts LIMIT 1",
		"DELETE FROM notes LIMIT 1",
		"INSERT INTO accounts () VALUES ()",
		"DELETE FROM transfers LIMIT 2",
	} {
		c.exec(wrong)
		if broken := c.unbalanced(end); len(broken) != i+1 {
			t.Errorf("after %s, the books break %q; want %d rules", wrong, broken, i+1)
		}
	}
	c.exec("CREATE TABLE behind (id BIGINT PRIMARY KEY DEFAULT 1)")
	c.exec("CREATE TABLE colliding (id BIGINT PRIMARY KEY DEFAULT 2)")
	c.fill("behind", 2, "(2 * %d)")
	c.fill("colliding", 2, "(%d)")
	if got := c.reusingIDs(); !slices.Equal(got, []string{"behind", "colliding"}) {
		t.Errorf("%q reuse ids, want behind and colliding", got)
	}
}

// loadLightly leaves most of the machine to another cluster, or to Kubernetes.
func (c *sqlBank) loadLightly() {
	c.load(func(ctx context.Context, r *rand.Rand) error {
		time.Sleep(time.Second)
		return c.transfer(ctx, r)
	})
}
