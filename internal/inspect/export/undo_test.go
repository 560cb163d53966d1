package export

import (
	"bytes"
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/pingcap/tidb/pkg/parser"
	_ "github.com/pingcap/tidb/pkg/parser/test_driver"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/oracle/mariadb"
	"github.com/tikv-repair/tikv-repair/tests/shop"
)

// undoOf returns the statements that take back what happened to the tables between two times.
func undoOf(t testing.TB, s *scan.Store, from, to mvcc.TS, names ...string) string {
	t.Helper()
	old, _ := tablesAt(t, s, from)
	now, tables := tablesAt(t, s, to, names...)
	return undoText(t, old, now, tables...)
}

func undoText(t testing.TB, old, now *Cluster, tables ...*Table) string {
	t.Helper()
	return printed(t, &Undo{From: old, To: now, Tables: tables,
		About: []string{"About this:\nDROP TABLE x;"}})
}

func printed(t testing.TB, u *Undo) string {
	t.Helper()
	var b bytes.Buffer
	u.Warn, u.Selected = func(string) {}, true
	_, err := u.Print(t.Context(), &b)
	must(t, err)
	return b.String()
}

// TiDB's grammar takes every statement, and the comments hold what is in them.
func TestTiDBParsesUndo(t *testing.T) {
	undo := undoOf(t, world(t), shop.T1, shop.T2, worldTables...)
	all, _, err := parser.New().ParseSQL(undo)
	if err != nil || len(all) < 30 || strings.Contains(undo, "\nDROP") {
		t.Errorf("%d statements, %v\n%s", len(all), err, undo)
	}
	// TiDB v8.5.3 takes the variable for 0 then.
	if s := regexp.MustCompile(`(?m)^SET .*@\w+\+\(SELECT.*`).FindString(undo); s != "" {
		t.Errorf("a variable beside a subquery: %s", s)
	}
}

const uniquePos = `,"index_info":[{"id":1,"idx_name":"pos","state":5,"is_unique":true,
	"idx_cols":[{"name":"pos","offset":1,"length":-1}]}]`

// world has rows before and after a wrong transaction: positions that moved by one, two that were
// swapped, customers with orders, and a table without a key.
func world(t testing.TB) *scan.Store {
	orders := column(2, 1, "customer", intType, "") + "," + column(3, 2, "state", textType, "")
	const refers = `,"fk_info":[{"id":1,"fk_name":"f","ref_schema":"","ref_table":"customers",
		"ref_cols":["id"],"cols":["customer"],"on_delete":2,"state":5,"version":1}]`
	puts := []put{
		define(7000, "places", column(2, 1, "pos", intType, ""), uniquePos, shop.Begin),
		define(7001, "customers", column(2, 1, "name", textType, ""), "", shop.Begin),
		define(7002, "orders", orders, refers, shop.Begin),
		{metaKey("DB:50", "Table:7003"), []byte(`{"id":7003,"name":"notes","charset":"utf8mb4",
			"collate":"utf8mb4_bin","state":5,"version":5,"cols":[` +
			column(2, 0, "a", intType, "") + `]}`), shop.Begin},
		{handleKey(7003, 4), row(2, 10), shop.T1}, {handleKey(7003, 4), nil, shop.T2},
		// Ann goes with her order, Bob is renamed, and Cy is new.
		{handleKey(7001, 1), row(2, "Ann"), shop.T1}, {handleKey(7001, 1), nil, shop.T2},
		{handleKey(7001, 2), row(2, "Bob"), shop.T1}, {handleKey(7001, 2), row(2, "bob"), shop.T2},
		{handleKey(7001, 3), row(2, "Cy"), shop.T2},
		{handleKey(7002, 1), row(2, 1, 3, "open"), shop.T1}, {handleKey(7002, 1), nil, shop.T2},
		{handleKey(7002, 5), row(2, 2, 3, "open"), shop.T1},
		{handleKey(7002, 5), row(2, 2, 3, "lost"), shop.T2},
	}
	for i := range int64(5) {
		puts = append(puts, put{handleKey(7000, i), row(2, int(i)+1), shop.T1},
			put{handleKey(7000, i), row(2, int(i)), shop.T2})
	}
	puts = append(puts, put{handleKey(7000, 8), row(2, 80), shop.T1},
		put{handleKey(7000, 9), row(2, 90), shop.T1}, put{handleKey(7000, 8), row(2, 90), shop.T2},
		put{handleKey(7000, 9), row(2, 80), shop.T2})
	_, s := storeWith(t, puts...)
	return s
}

var worldTables = []string{"places", "customers", "orders", "notes"}

// The tables of the world after the wrong transaction. MariaDB has no hidden column _tidb_rowid.
const after = `create database Audit; use Audit;
create table places (id bigint primary key, pos bigint, unique key pos (pos));
create table customers (id bigint primary key, name varchar(40)) collate utf8mb4_general_ci;
create table orders (id bigint primary key, customer bigint, state varchar(40),
	constraint f foreign key (customer) references customers (id) on delete cascade);
create table notes (a bigint, _tidb_rowid bigint primary key);
insert into places values (0,0),(1,1),(2,2),(3,3),(4,4),(8,90),(9,80);
insert into customers values (2,'bob'),(3,'Cy');
insert into orders values (5,2,'lost');
`

const everything = `use Audit; select 'p',id,pos from places order by id; select 'c',id,name from customers
	order by id; select 'o',id,customer,state from orders order by id; select 'n',a,_tidb_rowid from notes`

// A real server takes the statements, and has the old rows. A second run changes nothing, and nor
// does any run after somebody has written one of the rows, or refers to one, with any client.
func TestMariaDBTakesBack(t *testing.T) {
	db := mariadb.Start(t)
	undo := undoOf(t, world(t), shop.T1, shop.T2, worldTables...)
	const before = "p\t0\t1\np\t1\t2\np\t2\t3\np\t3\t4\np\t4\t5\np\t8\t80\np\t9\t90\n" +
		"c\t1\tAnn\nc\t2\tBob\no\t1\t1\topen\no\t5\t2\topen\nn\t10\t4\n"
	const written = "a row was written since"
	for _, c := range []struct {
		what, since string
		cause       string // "": the script works
	}{
		{"nobody has written", "", ""},
		{"other rows", "insert into customers values (4,'Di'); insert into orders values (9,4,'x')", ""},
		{"a new customer has an order", "insert into orders values (9,3,'paid')", "its parent"},
		{"a name has another case", "update customers set name='BOB' where id=2", written},
		{"a position changed", "update places set pos=77 where id=8", written},
		{"a row that moved is gone", "delete from places where id=8", written},
		{"a new row has another key", "update customers set id=33 where id=3", written},
		{"a position is taken", "insert into places values (10,5)", written},
		{"a deleted row is there again", "insert into customers values (1,'Eve')", written},
		{"a new row is another one", "update customers set name='Cyd' where id=3", written},
		{"a column was added", "alter table places add note text default 'mine'", "other columns"},
	} {
		db.Run(t, []byte("drop database if exists Audit;"+after+c.since))
		was := db.Run(t, nil, "-e", everything)
		for _, client := range [][]string{{"--force"}, {}, {}} {
			err := try(db, undo, client...)
			got := db.Run(t, nil, "-e", everything)
			if c.cause != "" && (!strings.Contains(err, c.cause) || got != was) {
				t.Errorf("%s: %q\n%s", c.what, err, got)
			}
			if c.cause == "" && err != "" || c.since == "" && got != before {
				t.Errorf("%s: %q\n%s", c.what, err, got)
			}
		}
	}
}

// With KeepNewer, values that somebody has written since stay, and the others come back.
func TestMariaDBKeepsNewer(t *testing.T) {
	db := mariadb.Start(t)
	w := world(t)
	old, _ := tablesAt(t, w, shop.T1)
	now, tables := tablesAt(t, w, shop.T2, worldTables...)
	undo := printed(t, &Undo{From: old, To: now, Tables: tables, KeepNewer: true})
	const (
		places = "p\t0\t1\np\t1\t2\np\t2\t3\np\t3\t4\np\t4\t5\np\t8\t80\np\t9\t90\n"
		notes  = "n\t10\t4\n"
	)
	for _, c := range []struct{ since, rows, want string }{
		{"select 1", "13 of 13", places + "c\t1\tAnn\nc\t2\tBob\no\t1\t1\topen\no\t5\t2\topen\n" + notes},
		// The order has another customer, and its state comes back.
		{"update customers set name='BOB' where id=2; update orders set customer=3 where id=5;" +
			"update customers set name='Cyd' where id=3", "11 of 13",
			places + "c\t1\tAnn\nc\t2\tBOB\nc\t3\tCyd\no\t1\t1\topen\no\t5\t3\topen\n" + notes},
		{"insert into customers values (1,'Eve'); delete from orders", "11 of 13",
			places + "c\t1\tEve\nc\t2\tBob\no\t1\t1\topen\n" + notes},
		// These rows change a unique key.
		{"delete from places where id=8", "", ""},
		{"insert into places values (10,5)", "", ""},
		{"update places set pos=77 where id=8", "12 of 13", strings.Replace(places, "80", "77", 1) +
			"c\t1\tAnn\nc\t2\tBob\no\t1\t1\topen\no\t5\t2\topen\n" + notes},
	} {
		db.Run(t, []byte("drop database if exists Audit;"+after+c.since))
		if c.want == "" {
			c.want = db.Run(t, nil, "-e", everything)
		}
		said := try(db, undo)
		if got := db.Run(t, nil, "-e", everything); got != c.want ||
			!strings.Contains(said, c.rows) {
			t.Errorf("%s: %s\n%s", c.since, said, got)
		}
	}
}

// try runs statements, and returns the errors.
func try(db *mariadb.Server, sql string, args ...string) string {
	cmd := exec.Command("mariadb", append(append(db.Connect(), "--comments"), args...)...)
	cmd.Stdin = strings.NewReader(sql)
	out, err := cmd.CombinedOutput()
	if err == nil && len(out) == 0 {
		return ""
	}
	return fmt.Sprint(string(out), err)
}

// For each subset of columns that somebody has written since, exactly the others come back.
func TestMariaDBKeepsNewerByColumn(t *testing.T) {
	db := mariadb.Start(t)
	columns := column(2, 1, "pos", intType, "") + "," + column(3, 2, "a", intType, "") + "," +
		column(4, 3, "b", intType, "")
	for _, unique := range []string{"", uniquePos} {
		puts := []put{define(7000, "t", columns, unique, shop.Begin)}
		live, want := "", ""
		for id := range 8 { // its bits say which columns are newer
			puts = append(puts, put{handleKey(7000, int64(id)), row(2, id, 3, id, 4, id), shop.T1},
				put{handleKey(7000, int64(id)), row(2, 10+id, 3, 10+id, 4, 10+id), shop.T2})
			pos, a, b := id&1, id>>1&1, id>>2
			live += fmt.Sprintf("insert into t values (%d,%d,%d,%d);", id, 10+id+10*pos, 10+id+10*a,
				10+id+10*b)
			want += fmt.Sprintf("%d\t%d\t%d\t%d\n", id, id+20*pos, id+20*a, id+20*b)
		}
		_, s := storeWith(t, puts...)
		old, _ := tablesAt(t, s, shop.T1)
		now, tables := tablesAt(t, s, shop.T2, "t")
		undo := printed(t, &Undo{From: old, To: now, Tables: tables, KeepNewer: true})
		db.Run(t, []byte("create or replace database Audit; use Audit; create table t "+
			"(id int primary key, pos int unique, a int, b int);"+live))
		for range 2 {
			said := try(db, undo)
			got := db.Run(t, nil, "-e", "select * from Audit.t order by id")
			if got != want || !strings.Contains(said, "1 of 8") {
				t.Errorf("unique %t: %s\n%s", unique != "", said, got)
			}
		}
	}
}

// With --schema, no statement can name the partitions of two rows that share a _tidb_rowid.
func TestTwinsWithoutPartitionNames(t *testing.T) {
	_, s := storeWith(t, put{metaKey("DB:50", "Table:7000"), []byte(`{"id":7000,"name":"t",
		"state":5,"partition":{"enable":true,"definitions":[{"id":7001},{"id":7002}]},"cols":[` +
		column(2, 0, "p", intType, "") + "," + column(3, 1, "v", intType, "") + `]}`), shop.Begin},
		put{handleKey(7001, 1), row(2, 1, 3, 7), shop.T1},
		put{handleKey(7001, 1), row(2, 1, 3, 0), shop.T2},
		put{handleKey(7002, 1), row(2, 2, 3, 8), shop.T1},
		put{handleKey(7002, 1), row(2, 2, 3, 0), shop.T2},
		put{handleKey(7001, 2), row(2, 1, 3, 5), shop.T1},
		put{handleKey(7002, 2), row(2, 2, 3, 6), shop.T1}, put{handleKey(7002, 2), nil, shop.T2})
	old, _ := tablesAt(t, s, shop.T1)
	now, tables := tablesAt(t, s, shop.T2, "t")
	now.schemaGiven = true
	undo := printed(t, &Undo{From: old, To: now, Tables: tables, KeepNewer: true})
	if !strings.Contains(undo, "SET `v`=8 WHERE _tidb_rowid=1 AND `p`<=>2 AND `v`<=>0;") ||
		!strings.Contains(undo, "VALUES\n(2,6,2)") { // although its twin is there
		t.Error(undo)
	}
}

// No zone helps if an index lacks the entry with which the script would test it.
func TestMissingIndexEntryIsNamed(t *testing.T) {
	columns := column(2, 1, "pos", intType, `,"generated_expr_string":"a / 2"`) + "," +
		column(3, 2, "a", intType, "")
	_, s := storeWith(t, define(7000, "t", columns, uniquePos, shop.Begin),
		put{handleKey(7000, 1), row(3, 8), shop.T1}, put{handleKey(7000, 1), nil, shop.T2})
	old, _ := tablesAt(t, s, shop.T1)
	now, tables := tablesAt(t, s, shop.T2, "t")
	u := &Undo{From: old, To: now, Tables: tables}
	probe, _, _ := strings.Cut(printed(t, u), "\nPREPARE ")
	if verdict := verdictOf(t, u); !strings.Contains(verdict, "will change nothing") {
		t.Errorf("the verdict is %q", verdict)
	}
	if !strings.Contains(probe, "index pos of Audit.t is missing the entry") ||
		strings.Contains(probe, "pass the --time-zone") || strings.Contains(probe, "`Audit`.`t`") {
		t.Error(probe)
	}
}

// Different values can have the same text. The script takes back each change between them.
func TestValuesWithTheSameText(t *testing.T) {
	const blob, itsText = "\x0d\xfc\x01a", "\x0c\x13base64:type252:YQ=="
	for _, c := range []struct {
		columnType string
		values     []any
	}{
		{`{"Tp":247,"Elems":["2","","0"]}`, []any{nil, 0, 1, 2, 3}},       // ENUM
		{`{"Tp":248,"Elems":["","1","0"]}`, []any{nil, 0, 1, 2, 3, 4, 5}}, // SET
		{`{"Tp":245}`, []any{nil, blob, itsText}},                         // JSON
	} {
		puts := []put{define(7000, "t", column(2, 1, "v", c.columnType, ""), "", shop.Begin)}
		var changes [][2]any
		for _, was := range c.values {
			for _, now := range c.values {
				key := handleKey(7000, int64(len(changes)))
				puts = append(puts, put{key, row(2, was), shop.T1}, put{key, row(2, now), shop.T2})
				changes = append(changes, [2]any{was, now})
			}
		}
		_, s := storeWith(t, puts...)
		undo := undoOf(t, s, shop.T1, shop.T2, "t")
		for id, values := range changes {
			updated := regexp.MustCompile(fmt.Sprintf("\nUPDATE .*`id`=%d ", id)).MatchString(undo)
			if updated != (values[0] != values[1]) {
				t.Errorf("%s, %#v: updated: %t", c.columnType, values, updated)
			}
		}
	}
}

// TiDB does not see that a hidden row id is taken, so the script must look before its INSERT.
func TestHiddenRowIDMustBeFree(t *testing.T) {
	undo := undoOf(t, world(t), shop.T1, shop.T2, "notes")
	if !strings.Contains(undo, "`notes` WHERE _tidb_rowid=4)=0,\n'INSERT INTO") ||
		strings.Contains(undo, "\nINSERT") {
		t.Error(undo)
	}
}
