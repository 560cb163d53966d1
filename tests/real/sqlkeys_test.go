package real

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// printedKey finds the keys of tables in errors and logs, with the names of their fields.
var printedKey = regexp.MustCompile(`(\\*"?\w+\\*"?(=|: ?))?(` +
	`\\*"748000[[:xdigit:]]{16,}\\*"|748000[[:xdigit:]]{16,}|\\*"t\\+200[^"]*"|` +
	`\{tableID=[^{}]*(\{[^{}]*\})?\}|\[\]byte\{0x74[^}]*\}|\[116,? 128[\d, ]*\])|handle: \d+`)

// TiDB has write conflicts, a lock wait, and a row without its index entry. Each key in the errors
// and in the logs must be found, or refused with a cause.
func TestSQLKeysFromErrors(t *testing.T) {
	c := newEmptyTiDB(t, layout{zones: "a b c"})
	c.exec(`CREATE TABLE parts (id BIGINT PRIMARY KEY, n INT, KEY by_n (n))
			PARTITION BY HASH(id) PARTITIONS 2;
		CREATE TABLE users (name VARCHAR(20), day DATE, n INT, PRIMARY KEY (name, day) CLUSTERED);
		CREATE TABLE mails (id INT PRIMARY KEY, mail VARCHAR(20), price DECIMAL(5,2),
			UNIQUE (mail), UNIQUE (price));
		INSERT INTO parts VALUES (1, 1), (2, 2); INSERT INTO users VALUES ('ann', '2020-01-02', 1);
		INSERT INTO mails VALUES (1, 'first', 1)`)
	// client-go logs locks only at this level.
	response, err := http.PostForm("http://"+c.statusAddress+"/settings",
		map[string][]string{"log_level": {"debug"}})
	check(t, err)
	response.Body.Close()
	logs := c.markLogs()
	messages := c.provokeErrors()
	c.crash()

	found, refused := 0, 0
	pasted := printedKey.FindAllString(messages+logs(), -1)
	slices.Sort(pasted)
	for _, key := range slices.Compact(pasted) {
		out, status := c.attempt(append([]string{"mvcc", "--key", key}, c.dirs()...)...)
		// A transaction that has failed may never have written its primary key.
		mayBeAbsent := strings.Contains(strings.ToLower(key), "primary")
		isStored := !strings.Contains(out, "nothing is stored")
		switch {
		case status == 16 && regexp.MustCompile("originalKey|one complete key").MatchString(out):
			refused++
			c.Log("refused:", key)
		case status == 0 && strings.Contains(out, "\ntable ") && (isStored || mayBeAbsent):
			found++
			c.Logf("stored %t: %s", isStored, key)
		default:
			c.Errorf("%s: status %d\n%s", key, status, out)
		}
	}
	c.Logf("%d keys are read, and %d refused", found, refused)
	if found <= refused {
		c.Error("too few keys are read")
	}
}

// markLogs returns a function that reads the lines about conflicts, locks and inconsistencies that
// the servers have logged since.
func (c *cluster) markLogs() func() string {
	read := func(p *process) []byte {
		b, err := os.ReadFile(p.log)
		check(c.T, err)
		return b
	}
	marks := map[*process]int{}
	for _, p := range c.processes {
		marks[p] = len(read(p))
	}
	relevant := regexp.MustCompile(`(?i).*(conflict|lock|assert|inconsisten).*\n`)
	return func() (lines string) {
		for p, mark := range marks {
			lines += string(bytes.Join(relevant.FindAll(read(p)[mark:], -1), nil))
		}
		return lines
	}
}

// provokeErrors returns the messages of errors 9007, 1205, 8223 and 8141, and the keys of lock
// waits.
func (c *sqlBank) provokeErrors() (messages string) {
	session, err := c.db.Conn(c.Context())
	check(c.T, err)
	defer session.Close()
	expect := func(code string, err error) {
		if !strings.Contains(fmt.Sprint(err), "Error "+code) {
			c.Errorf("got %v, want error %s", err, code)
		}
		c.Log(err)
		messages += fmt.Sprintln(err)
	}
	inSession := func(statement string) error {
		_, err := session.ExecContext(c.Context(), statement)
		return err
	}
	for _, statement := range []string{
		"UPDATE parts SET n = %d0 WHERE id = 1",
		"UPDATE users SET n = %d0",
		"REPLACE INTO mails VALUES (%d0, 'a@b', NULL)",
		"REPLACE INTO mails VALUES (%d1, NULL, 2.5)",
	} {
		check(c.T, inSession("BEGIN OPTIMISTIC; "+fmt.Sprintf(statement, 1)))
		c.exec(fmt.Sprintf(statement, 2))
		expect("9007", inSession("COMMIT"))
	}

	const update = "UPDATE parts SET n = 5 WHERE id = 2"
	check(c.T, inSession("BEGIN PESSIMISTIC; "+update))
	waited := make(chan error)
	go func() {
		waited <- c.try("SET innodb_lock_wait_timeout = 4; BEGIN PESSIMISTIC; " + update)
	}()
	c.await("a transaction waits", func() bool {
		keys := column[string](c, "SELECT `key` FROM information_schema.data_lock_waits")
		messages += strings.Join(keys, "\n") + "\n"
		return len(keys) > 0
	})
	expect("1205", <-waited)
	check(c.T, inSession("ROLLBACK"))

	table := c.number("SELECT tidb_table_id FROM information_schema.tables " +
		"WHERE table_name = 'mails'")
	tx, err := c.bank.Begin()
	check(c.T, err)
	index, _ := tidb.IndexRange(table, 1)
	const stringFlag = 1
	entry := mvcc.EncodeBytes(append(index, stringFlag), []byte("first"))
	check(c.T, errors.Join(tx.Delete(entry), tx.Commit(c.Context())))
	expect("8223", inSession("ADMIN CHECK TABLE mails"))
	expect("8141",
		inSession("SET tidb_txn_assertion_level = STRICT; DELETE FROM mails WHERE id = 1"))
	return messages
}
