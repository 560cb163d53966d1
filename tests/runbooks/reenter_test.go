package runbooks

import (
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// The times of tidb-types and tidb-tables.
const (
	typesEnd      = 471501728894681100
	tablesChanged = 471397457498210305
	tablesLoaded  = 471397455505915905
)

// beforeStatement returns the T before a wrong statement of tidb-types.
func beforeStatement(t *testing.T, name string) uint64 {
	var facts struct {
		Wrong map[string]struct{ Commit uint64 }
	}
	check(t, json.Unmarshal(fixtures.File(t, "tidb-types", "facts.json"), &facts))
	return facts.Wrong[name].Commit - 1
}

// A sink returns to T, whether it has a wrong statement or not.
func TestRevertOfWrongStatements(t *testing.T) {
	s := startSink(t)
	for name, tables := range map[string][]string{
		"update":  {"u_update", "u_delete", "u_insert", "u_unique"},
		"cascade": {"u_cascade", "u_cascade_child"}, "stamp": {"u_stamp"}, "case": {"u_case"},
		"prefix": {"u_prefix"}, "gbk": {"u_gbk"}, "bystander": {"u_bystander"},
	} {
		t.Run(name, func(t *testing.T) {
			c, to := newStores(t, "tidb-types"), beforeStatement(t, name)
			atT, atEnd := c.dump(t, to, tables...), c.dump(t, typesEnd, tables...)
			file, skipped := c.rewind(t, resetTo(to)), ""
			if name != "bystander" { // no DDL has followed the last statement
				file, skipped = withoutDDL(t, file), "Not reverted, because of --ignore-table"
			}
			revert := revertOnly(t, file, tables...)
			s.load(t, atT, tables...)
			want := s.readRows(t, tables...)
			s.reenter(t, file, revert, 0, skipped)
			s.wantRows(t, want, tables...)

			s.load(t, atEnd, tables...)
			if slices.Equal(s.readRows(t, tables...), want) {
				t.Fatal("the statement has changed nothing")
			}
			s.reenter(t, file, revert, 0, skipped)
			s.wantRows(t, want, tables...)
		})
	}
}

func TestRevertAtAnyCheckpoint(t *testing.T) {
	s, c, to := startSink(t), newStores(t, "tidb-types"), beforeStatement(t, "update")
	tables := []string{"u_update", "u_delete", "u_unique"}
	atT, atEnd := c.dump(t, to, tables...), c.dump(t, typesEnd, tables...)
	file := withoutDDL(t, c.rewind(t, resetTo(to)))
	revert := revertOnly(t, file, tables...)
	s.load(t, atT, tables...)
	want := s.readRows(t, tables...)

	t.Run("partial transactions", func(t *testing.T) {
		s.load(t, atEnd, tables...)
		s.query(t, `CREATE DATABASE later; RENAME TABLE shop.u_update TO later.u_update,
			shop.u_unique TO later.u_unique`)
		s.load(t, atT, tables...)
		s.query(t, `USE shop; REPLACE INTO u_update SELECT * FROM later.u_update WHERE id < 70;
			DELETE FROM u_delete WHERE id > 90; DELETE FROM u_unique WHERE id IN (1, 3);
			INSERT INTO u_unique SELECT * FROM later.u_unique WHERE id = 1001`)
		s.reenter(t, file, revert, 0)
		s.wantRows(t, want, tables...)
	})
	t.Run("behind T", func(t *testing.T) {
		// Row 1 is not in the file. At the checkpoint, it has the unique value that row 6 has at T.
		s.load(t, atT, tables...)
		s.query(t, `USE shop; CREATE TABLE pending SELECT * FROM u_delete WHERE id = 1;
			DELETE FROM u_delete WHERE id = 6; UPDATE u_delete SET who = 'maple6' WHERE id = 1`)
		s.reenter(t, file, revert, 1, "rejects a row")
		s.reenter(t, file, fmt.Sprint(revert, " --checkpoint ", to-1), 0, "1 outdated row again")
		s.query(t, "USE shop; REPLACE INTO u_delete SELECT * FROM pending") // as TiCDC would
		s.wantRows(t, want, tables...)
	})
	t.Run("a second run keeps newer rows", func(t *testing.T) {
		s.load(t, atEnd, tables...)
		s.reenter(t, file, revert, 0)
		s.query(t, "UPDATE shop.u_update SET total = 7")
		newer := s.readRows(t, tables...)
		s.reenter(t, file, revert, 0, "an earlier run")
		s.wantRows(t, newer, tables...)
	})
}

// --revert finds rows by keys of all types, and writes values of all types.
func TestRevertOfAllTypes(t *testing.T) {
	s, c := startSink(t), newStores(t, "tidb-tables")
	tables := []string{"numbers", "times", "key_mixed", "key_prefix", "key_short", "key_random"}
	loaded := c.dump(t, tablesLoaded, tables...)
	const beforeLoad = tablesLoaded - (10*60_000)<<18 // ten minutes
	file := withoutDDL(t, c.rewind(t, resetTo(beforeLoad)+" --force=nothing-left"))
	revert := revertOnly(t, file, tables...)
	s.load(t, loaded, tables...)
	want := s.readRows(t, tables...)
	inserted := s.query(t, "SELECT COUNT(*) FROM shop.numbers")
	s.reenter(t, file, revert, 0, " "+strings.TrimSpace(inserted)+"  shop.numbers")
	s.wantRows(t, nil, tables...)

	// These tables have only inserts. Turn them into deletions.
	s.query(t, "DROP DATABASE tidb_cdc")
	s.reenter(t, edit(file, func(l line) {
		if l["row"] != nil {
			l["change"], l["before"] = []byte(`"delete"`), l["row"]
			delete(l, "row")
		}
	}), revert, 0)
	s.wantRows(t, want, tables...)
}

func TestRevertWithGeneratedColumns(t *testing.T) {
	s, c, to := startSink(t), newStores(t, "tidb-types"), beforeStatement(t, "day")
	atT := c.dump(t, to, "u_day")
	file := withoutDDL(t, c.rewind(t, resetTo(to)))
	revert := revertOnly(t, file, "u_day")
	s.load(t, atT, "u_day")
	want := s.readRows(t, "u_day")
	s.query(t, "DELETE FROM shop.u_day")
	revert += fmt.Sprint(" --checkpoint ", to-1) // the sink has none of the rows yet
	s.reenter(t, file, revert+" --dry-run", 0, "time zone +05:00 was used for shop.u_day")
	s.wantRows(t, nil, "u_day")
	s.reenter(t, file, revert+" --time-zone +00:00", 0) // that of the dump
	s.wantRows(t, want, "u_day")
}

func TestRevertRefuses(t *testing.T) {
	s, c := startSink(t), newStores(t, "tidb-tables")
	changed := c.dump(t, tablesChanged, "orders")
	withDDL := c.rewind(t, resetTo(tablesLoaded))
	file := withoutDDL(t, withDDL)
	reversed := slices.Clone(file)
	slices.Reverse(reversed[:len(file)-1])
	ofOrders := func(change func(line)) []line {
		return edit(file, func(l line) {
			if string(l["table"]) == `"shop.orders"` {
				change(l)
			}
		})
	}
	for name, test := range map[string]struct {
		file       []line
		sql, cause string
	}{
		"DDL": {withDDL, "", "reverted DDL"},
		"more DDL": {newStores(t, "tidb-mistakes").rewind(t, resetTo(471501350278791169)), "",
			"reverted DDL"},
		"lost stores": {newStores(t, "tidb-torn-in-job").rewind(t, rewindPartialShop), "",
			"(other-loss)"},
		"truncated":       {file[:len(file)-1], "", "no field end"},
		"empty":           {nil, "", "it is empty"},
		"filtered":        {file[1:], "", fmt.Sprintf("%d of %d lines", len(file)-1, len(file))},
		"released format": {edit(file, func(l line) { delete(l, "end") }), "", "no field end"},
		"unreadable":      {ofOrders(func(l line) { delete(l, "row") }), "", "unreadable"},
		"unreadable at T": {ofOrders(func(l line) { delete(l, "before") }), "", "unreadable"},
		"unnamed": {ofOrders(func(l line) { l["table"] = []byte(`"table 7"`) }), "",
			"table 7"},
		"keyspace": {ofOrders(func(l line) {
			l["key_decoded"] = []byte(`{"kind":"row","keyspace_id":1}`)
		}), "", "keyspace"},
		"no key": {file, "ALTER TABLE orders MODIFY id BIGINT, DROP PRIMARY KEY", "cannot identify"},
		"routed": {file, "RENAME TABLE orders TO routed",
			"the sink has no table shop.orders"},
		"reversed":        {reversed, "", "original order"},
		"more columns":    {file, "ALTER TABLE orders ADD memo INT", "memo"},
		"fewer columns":   {file, "ALTER TABLE orders DROP total", "total"},
		"no transactions": {file, "ALTER TABLE orders ENGINE = MyISAM", "no transactions"},
		"a rejected row":  {file, "ALTER TABLE orders ADD CHECK (total <> 3.75)", "CONSTRAINT"},
		"another unique key": {file, "DELETE FROM orders WHERE id > 4; " +
			"ALTER TABLE orders ADD UNIQUE (who)", "unique keys"},
	} {
		t.Run(name, func(t *testing.T) {
			s.load(t, changed, "orders")
			s.query(t, "USE shop; "+test.sql)
			table := strings.TrimSpace(s.query(t, "SHOW TABLES FROM shop"))
			before := s.readRows(t, table)
			// Even a sink that is behind T is refused.
			flags := fmt.Sprint(revertOnly(t, test.file, "orders"), " --checkpoint ",
				tablesLoaded-1)
			s.reenter(t, test.file, flags, 1, test.cause)
			s.wantRows(t, before, table)
		})
	}

	s.load(t, changed, "orders")
	before := s.readRows(t, "orders")
	s.reenter(t, file, revert, 1, "no table shop.by_hash", "--ignore-table shop.by_hash")
	revert := revertOnly(t, file, "orders")
	s.reenterBytes(t, []byte(`{"commit_ts":"47`), revert, 1, "line 1 is damaged")
	s.reenter(t, file, "--revert --host localhost", 16, "needs --host and --port")
	// A table that the user cannot see is not a missing table.
	s.query(t, "CREATE USER guest@localhost")
	s.reenter(t, file, revert+" --user guest", 8, "denied")
	// The socket in .my.cnf does not replace another host.
	s.reenter(t, file, "--revert --host 127.0.0.1 --port "+listenAndHangUp(t), 8, "connect to")
	s.wantRows(t, before, "orders")

	// Without these obstacles, the sink gets the rows that TiDB has answered at T.
	s.reenter(t, file, revert, 0, "--ignore-table: shop.by_hash", "The other tables have")
	_, want, _ := strings.Cut(string(fixtures.File(t, "tidb-tables", "before/orders.tsv")), "\n")
	if got := s.query(t, "SELECT * FROM shop.orders ORDER BY id"); !slices.Equal(
		slices.Sorted(strings.Lines(got)), slices.Sorted(strings.Lines(want))) {
		t.Errorf("the sink has\n%s\nwant\n%s", got, want)
	}
}

// listenAndHangUp returns the port of a server that closes its first connection.
func listenAndHangUp(t *testing.T) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	t.Cleanup(func() { listener.Close() })
	go func() {
		if conn, err := listener.Accept(); err == nil {
			conn.Close()
		}
	}()
	return fmt.Sprint(listener.Addr().(*net.TCPAddr).Port)
}

const rewindPartialShop = "recover --failed-stores 1,2 --to-ts consistent --safe-point 1 " +
	"--force=job-at-t"

// Of the 14 partial transactions of this fixture, one is missing only an index entry.
func TestFileMarksMissingIndexEntries(t *testing.T) {
	t.Parallel()
	marks := map[string][]string{}
	for _, l := range newStores(t, "tidb-torn-in-job").rewind(t, rewindPartialShop) {
		mark := string(l["partial"]) + "," + string(l["only_indexes_missing"])
		if txn := string(l["transaction"]); !slices.Contains(marks[mark], txn) {
			marks[mark] = append(marks[mark], txn)
		}
	}
	if len(marks["true,"]) != 13 || len(marks[",true"]) != 0 ||
		!slices.Equal(marks["true,true"], []string{`"471501759487148034"`}) {
		t.Errorf("the transactions by their marks: %v", marks)
	}
}

// A partial transaction is entered only if it is missing nothing but index entries.
func TestReenterWithoutIndexEntries(t *testing.T) {
	s, c := startSink(t), newStores(t, "tidb-types")
	to := beforeStatement(t, "bystander")
	s.load(t, c.dump(t, to, "u_bystander"), "u_bystander")
	before := s.readRows(t, "u_bystander")
	partial := edit(c.rewind(t, resetTo(to)), func(l line) { l["partial"] = []byte("true") })
	const flags = atSink + " --shape shop.u_bystander=1"
	s.reenter(t, partial, flags, 1, "known to be partial")
	s.wantRows(t, before, "u_bystander")
	s.reenter(t, edit(partial, func(l line) { l["only_indexes_missing"] = []byte("true") }),
		flags, 0, "1 entered")
	s.wantRows(t, nil, "u_bystander")
}
