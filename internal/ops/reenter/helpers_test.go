package reenter

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/ops/sqlclient"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/oracle/mariadb"
)

// testT is the recovery point of the files of these tests. Transaction n commits n seconds later.
const testT = mvcc.TS(471501758398726144)

func idOf(n int) mvcc.TS     { return testT + mvcc.TS(n*1000)<<18 }
func commitOf(n int) mvcc.TS { return idOf(n) + 1 }

type columns = map[string]any

// history builds a deleted-rows file.
type history struct {
	lines  []map[string]any
	rows   map[string]columns
	doubts []string
}

func keyOf(table string, handle int) string { return fmt.Sprintf("%X%016X", table, handle) }

// atT sets a row without a line.
func (h *history) atT(table string, handle int, r columns) {
	if h.rows == nil {
		h.rows = map[string]columns{}
	}
	h.rows[keyOf(table, handle)] = r
}

// put adds a change of transaction n. A nil row deletes.
func (h *history) put(n int, table string, handle int, r columns) {
	key := keyOf(table, handle)
	l := map[string]any{"commit_ts": commitOf(n), "transaction": idOf(n), "table": table,
		"change": "delete", "key": key, "key_decoded": columns{"kind": "row"},
		"before": h.rows[key]}
	if r != nil {
		l["change"], l["row"] = "put", r
	}
	h.lines = append(h.lines, l)
	h.atT(table, handle, r)
}

func (h *history) write(t testing.TB) string {
	lines := slices.Clone(h.lines)
	slices.Reverse(lines)
	slices.SortStableFunc(lines,
		func(a, b map[string]any) int {
			return strings.Compare(a["key"].(string),
				b["key"].(string))
		})
	lines[len(lines)-1]["end"] = columns{"to_ts": testT, "lines": len(lines), "doubts": h.doubts}
	var content strings.Builder
	for _, l := range lines {
		check(t, json.NewEncoder(&content).Encode(l))
	}
	return writeFile(t, "lost.jsonl", content.String())
}

func writeFile(t testing.TB, name, content string) string {
	path := filepath.Join(t.TempDir(), name)
	check(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if err == nil || !strings.Contains(err.Error(), part) {
			t.Fatalf("the error is %v, want %q", err, part)
		}
	}
}

// testServer is a MariaDB with the database shop.
type testServer struct {
	*mariadb.Server
	t *testing.T
}

func startServer(t *testing.T, sql string, flags ...string) testServer {
	t.Parallel()
	s := testServer{mariadb.Start(t, flags...), t}
	s.Run(t, []byte("CREATE DATABASE shop CHARACTER SET utf8mb4"))
	s.query(sql)
	return s
}

func (s testServer) query(sql string) string {
	s.t.Helper()
	out := s.Run(s.t, []byte("SET NAMES utf8mb4; SET time_zone = '+00:00'; USE shop; "+sql))
	return strings.Join(strings.Fields(out), " ")
}

func (s testServer) want(sql, want string) {
	s.t.Helper()
	if got := s.query(sql); got != want {
		s.t.Errorf("%s: %s, want %s", sql, got, want)
	}
}

func (s testServer) options(file string) Options {
	return Options{FS: fsys.NewOS(), File: file,
		Server: sqlclient.Server{Host: "localhost", User: "root",
			OptionFile: writeFile(s.t, "my.cnf", "[client]\nsocket="+s.Socket())}}
}

const bankSQL = `CREATE TABLE accounts (id INT PRIMARY KEY, name VARCHAR(99), balance DECIMAL(9, 2),
		updated_at TIMESTAMP NOT NULL ON UPDATE CURRENT_TIMESTAMP);
	CREATE TABLE orders (id INT PRIMARY KEY, weight FLOAT);
	INSERT INTO accounts VALUES (1, 'a', 1000, '2026-01-01'), (2, 'a', 1000, '2026-01-01'),
		(3, 'a', 1000, '2026-01-01');`

const orderShape = "shop.accounts=2,shop.orders=1"

func account(id int, name string, balance, second int) columns {
	return columns{"id": fmt.Sprint(id), "name": name, "balance": fmt.Sprint(balance, ".00"),
		"updated_at": fmt.Sprintf("2026-01-01 00:%02d:%02d+00:00", second/60, second%60)}
}

// newBank returns the history of bankSQL in which each transaction moves 1 from account 1 to 2.
func newBank(orders int) *history {
	h := new(history)
	for id := 1; id <= 3; id++ {
		h.atT("shop.accounts", id, account(id, "a", 1000, 0))
	}
	for n := 1; n <= orders; n++ {
		h.put(n, "shop.accounts", 1, account(1, "a", 1000-n, n))
		h.put(n, "shop.accounts", 2, account(2, "a", 1000+n, n))
		h.put(n, "shop.orders", n, columns{"id": fmt.Sprint(n), "weight": "87.65432"})
	}
	return h
}

const bankSummary = "SELECT FLOOR(balance) FROM accounts; SELECT COUNT(*) FROM orders"

func (s testServer) enterOptions(file string) EnterOptions {
	return EnterOptions{Options: s.options(file), Shapes: []string{orderShape},
		Amounts: []string{"shop.accounts.balance"}, Memory: 64 << 20, TempDir: s.t.TempDir(),
		OnConflict: func(Conflict) {}}
}

// enter must end with these numbers of transactions: entered, entered before, failed.
func (s testServer) enter(o EnterOptions, want ...int64) *EnterResult {
	s.t.Helper()
	r, err := Enter(s.t.Context(), o)
	check(s.t, err)
	if got := []int64{r.Entered, r.EnteredBefore, r.Failed}; !slices.Equal(got, want) {
		s.t.Fatalf("the counts are %d, want %d: %.500s", got, want, fmt.Sprint(r.Conflicts))
	}
	return r
}
