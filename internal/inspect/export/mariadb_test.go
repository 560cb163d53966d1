package export

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/oracle/mariadb"
	"github.com/tikv-repair/tikv-repair/tests/shop"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// load writes the folder of a time and loads it into a server.
func load(t *testing.T, db *mariadb.Server, at mvcc.TS) {
	t.Helper()
	c, tables := open(t, at, openShop(t))
	dir := t.TempDir()
	_, err := c.Write(t.Context(), fsys.NewOS(), dir, tables, Options{Format: SQL,
		Threads: 2, Meter: new(scan.Meter), ChunkSize: 1})
	must(t, err)
	loadFolder(t, db, dir)
}

// loadFolder loads a folder with its own script.
func loadFolder(t *testing.T, db *mariadb.Server, dir string) {
	t.Helper()
	cmd := exec.Command("sh", append([]string{filepath.Join(dir, "load.sh"), "mysql"},
		db.Connect()...)...)
	cmd.Env = append(os.Environ(), "MYSQL=mariadb")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("load.sh: %v\n%s", err, out)
	}
}

// A real server loads the folder, and has every value as it was. Its time zone is not UTC.
func TestMariaDBLoadsTheTables(t *testing.T) {
	db := mariadb.Start(t)
	load(t, db, shop.T1)
	if got := db.Run(t, nil, "Shop", "-e", "select id, later from orders order by id"); got !=
		"-7\t7\n1\t7\n" {
		t.Errorf("the rows are %q", got)
	}
	if got := db.Run(t, nil, "Shop", "-e", "select nextval(tickets)"); got != "3001\n" {
		t.Errorf("the sequence goes on with %s", got)
	}
	const items = "select *, (select count(*) from `both`) from items order by n"
	if got := db.Run(t, nil, "Shop", "-e", items); got !=
		"sku\t4\t8\t2\nsku\t7\t14\t2\n" {
		t.Errorf("the partitioned table has %q", got)
	}
	compare(t, db, "1")
	random := Table{Info: &tidb.TableInfo{AutoRandomBits: 5}}
	db.Run(t, []byte(random.session()+"select 1;\n"))
	// The cluster goes on to T2, and diff takes that back.
	db.Run(t, nil, "-e", "drop database Shop")
	load(t, db, shop.T2)
	s := openShop(t)
	from, _ := open(t, shop.T1, s)
	to, tables := open(t, shop.T2, s)
	db.Run(t, []byte(undoText(t, from, to, tables[2])))
	if got := db.Run(t, nil, "Shop", "-e", "select id from orders order by id"); got !=
		"-7\n1\n" {
		t.Errorf("after diff the rows are %q", got)
	}
	compare(t, db, "1")
	compare(t, db, "-7")
}

// compare compares all values of a row.
func compare(t *testing.T, db *mariadb.Server, id string) {
	t.Helper()
	for _, c := range shop.Cells {
		value := cmp.Or(c.Select, "`"+c.Name+"`")
		got := db.Run(t, nil, "Shop", "-e", "set time_zone='+00:00'; select "+value+
			" from orders where id = "+id)
		if got = strings.TrimSuffix(got, "\n"); got != c.Want {
			t.Errorf("%s of row %s is %q, expected %q", c.Name, id, got, c.Want)
		}
	}
}

// Names and values as people have them, in a cluster that was made by an old release.
func TestMariaDBLoadsOddTables(t *testing.T) {
	db := mariadb.Start(t)
	var puts []put
	odd := []string{"a/b", `it's "x"; $(exit 3)`, "back`tick", "-x", "a.b", "0a", "sp ace", "[a]", "100%"}
	for i, n := range odd {
		id := int64(7100 + i)
		puts = append(puts, define(id, n, column(2, 1, "a", textType, "")+","+column(3, 2, "active",
			`{"Tp":16,"Flag":4129,"Flen":1}`, `,"origin_default":"","origin_default_bit":""`), "",
			shop.Begin), put{handleKey(id, 1), row(2, n), shop.T1})
	}
	// A table of TiDB 2.1, whose utf8 has all characters.
	puts = append(puts, put{metaKey("DB:50", "Table:7200"), []byte(`{"id":7200,"name":"old",
		"charset":"utf8","collate":"utf8_bin","state":5,"version":1,"cols":[{"id":2,"name":"a",
		"state":5,"type":{"Tp":15,"Flen":40,"Charset":"utf8","Collate":"utf8_bin"}}]}`), shop.Begin},
		put{handleKey(7200, 1), row(2, "ok 🙂 more"), shop.T1})
	_, s := storeWith(t, puts...)
	c, tables := tablesAt(t, s, shop.T1, append(odd, "old")...)
	dir := t.TempDir()
	done, err := c.Write(t.Context(), fsys.NewOS(), dir, tables, Options{Format: SQL,
		Threads: 2, Meter: new(scan.Meter), ChunkSize: 1})
	must(t, err)
	loadFolder(t, db, dir)
	for i, n := range append(odd, "old") {
		got := db.Run(t, nil, "Audit", "-e", "select hex(a) from "+tidb.Quote(n))
		want := cmp.Or(map[string]string{"old": "ok 🙂 more"}[n], n)
		if got != fmt.Sprintf("%X\n", want) ||
			done[i].Unfit > 0 {
			t.Errorf("table %s has %q, %+v", n, got, done[i])
		}
	}
	const collation = "select default_collation_name from information_schema.schemata where " +
		"schema_name='Audit'"
	if got := db.Run(t, nil, "-e", collation); got != "utf8mb4_general_ci\n" {
		t.Errorf("the database has the collation %s", got)
	}
}
