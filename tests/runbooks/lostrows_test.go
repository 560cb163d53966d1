package runbooks

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/oracle/mariadb"
)

// The commands of sinks.md bring the rows of a sink into a cluster that has lost them, and then
// reload the sink. MariaDB plays TiDB here; tests/real has the same with TiDB and TiCDC.
func TestLostRowsComeBackFromASink(t *testing.T) {
	from := startSink(t)
	cluster := &sink{Server: mariadb.Start(t)}
	const atT = `CREATE DATABASE shop CHARACTER SET utf8mb4; USE shop;
		CREATE TABLE accounts (name VARCHAR(9) NOT NULL UNIQUE, balance INT, memo TEXT);
		CREATE TABLE orders (id INT, kind INT, memo BLOB, at TIMESTAMP(3) NULL, items JSON,
			weight FLOAT, x BIT(9), twice INT AS (id * 2) STORED, ` + "`it's ``@`" + ` TEXT,
			PRIMARY KEY (id, kind)) PARTITION BY HASH (kind) PARTITIONS 2;
		CREATE TABLE audit (note TEXT);
		INSERT INTO accounts VALUES ('a', 10, 'x'), ('b', 10, 'x'), ('c', 10, 'x');
		INSERT INTO orders (id, kind, weight) VALUES (1, 1, 1.2345678), (4, 1, 1.2345678);`
	cluster.query(t, atT)
	from.query(t, atT+`UPDATE accounts SET balance = 5 WHERE name = 'a';
		UPDATE accounts SET memo = 'X' WHERE name = 'b';
		UPDATE orders SET weight = 1.2345679 WHERE id = 4;
		INSERT INTO orders VALUES (2, 0, x'00ff27', '2026-01-02 03:04:05.678', '{"a": "é\\""}',
			87.654321, 257, DEFAULT, '😀\r\n-- table x\n\\'), (3, 1, '', NULL, NULL, 0, 0, DEFAULT, '')`)
	readAll := func(s *sink) []string {
		return append(s.readRows(t, "accounts", "orders"),
			s.query(t, "SELECT weight + 0e0 FROM shop.orders ORDER BY id"))
	}
	want := readAll(from)

	root, err := fixtures.ModuleRoot()
	check(t, err)
	text, err := os.ReadFile(filepath.Join(root, "docs/runbooks/sinks.md"))
	check(t, err)
	page, _, _ := strings.Cut(string(text), "\n## Return a sink to T")
	page = strings.NewReplacer(
		"--host SINK-HOST --port SINK-PORT", "--no-defaults --socket "+from.Socket(),
		"--host TIDB-HOST --port TIDB-PORT", "--no-defaults --socket "+cluster.Socket(),
		"@@tidb_current_ts", "7", "SET tidb_snapshot", "SET @snapshot").Replace(page)
	var blocks []string
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(page,
		-1) {
		blocks = append(blocks, block[1]+"[ $? = 0 ] || exit\n")
	}
	w := &world{root: t.TempDir()}
	check(t, os.Mkdir(w.path("/repair"), 0o755))
	// Before the reload, the sink gets a row that the cluster does not have.
	last := len(blocks) - 1
	out, status := w.shell(t, strings.Join(blocks[:last], "")+
		"sink shop -e \"INSERT INTO accounts (name) VALUES ('z')\"\n"+blocks[last])
	screen := strings.Join(strings.Fields(strings.Join(out, " ")), " ")
	for _, part := range []string{"TiCDC ignores audit", "2 `accounts` changed",
		"1 `orders` changed", "2 `orders` lost", "COPY_TS=7", "reloaded"} {
		if status != 0 || !strings.Contains(screen, part) {
			t.Fatalf("status %d, want %q:\n%s", status, part, strings.Join(out, "\n"))
		}
	}
	for name, s := range map[string]*sink{"cluster": cluster, "sink": from} {
		if got := readAll(s); !slices.Equal(got, want) {
			t.Errorf("the %s has\n%q, want\n%q", name, got, want)
		}
	}

	// The copy is private, and pasting the command again does not overwrite it.
	st, err := os.Stat(w.path("/repair/sink-shop.sql"))
	check(t, err)
	if _, status := w.shell(t, blocks[0]); status == 0 || st.Mode().Perm() != 0o600 {
		t.Errorf("a second copy exits with %d, and the first has the mode %s", status, st.Mode())
	}
}
