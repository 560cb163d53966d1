package export

import (
	"io"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/oracle/mariadb"
	"github.com/tikv-repair/tikv-repair/tests/shop"
)

// afterDDL returns the script and the verdict for a deleted, a changed and an added row of the
// table t (id, a, b), whose definition has changed since.
func afterDDL(t *testing.T, ddl ...put) (script, verdict string) {
	_, s := storeWith(t, append(ddl, define(7000, "t", columnA+","+columnB, "", shop.Begin),
		put{handleKey(7000, 1), row(2, 1), shop.T1}, put{handleKey(7000, 1), nil, shop.T2},
		put{handleKey(7000, 2), row(2, 2, 3, 20), shop.T1},
		put{handleKey(7000, 2), row(2, 7, 3, 70), shop.T2},
		put{handleKey(7000, 3), row(2, 3, 3, 30), shop.T2})...)
	old, _ := tablesAt(t, s, shop.T1)
	now, tables := tablesAt(t, s, shop.T2, "t")
	u := &Undo{From: old, To: now, Tables: tables}
	return printed(t, u), verdictOf(t, u)
}

var columnA, columnB = column(2, 1, "a", intType, ""), column(3, 2, "b", intType, "")

func altered(name, more string, columns ...string) put {
	return define(7000, name, strings.Join(columns, ","), more, shop.T3)
}

func TestMariaDBRevertsUnderTheNewestSchema(t *testing.T) {
	db := mariadb.Start(t)
	const rows, reverted = "values (2,7,70),(3,3,30);", "1\t1\tNULL\n2\t2\t20\n"
	moved := altered("t", "", columnA, columnB)
	moved.key = metaKey("DB:51", "Table:7000")
	added := column(4, 3, "c", intType, `,"origin_default":"5"`)
	uniqueA := strings.ReplaceAll(uniquePos, "pos", "a")
	for _, c := range []struct {
		ddl               []put
		live, query, want string
	}{
		{[]put{altered("old", "", columnA, columnB), define(7001, "t", columnA, "", shop.T3)},
			"create table t (id int primary key, a int, b int); create table old like t;" +
				"insert old " + rows,
			"old", reverted},
		{[]put{moved, {metaKey("DB:50", "Table:7000"), nil, shop.T3},
			{metaKey("DBs", "DB:51"), []byte(`{"id":51,"db_name":"Other","state":5}`), shop.T3}},
			"create table Other.t (id int primary key, a int, b int); insert Other.t " + rows,
			"Other.t", reverted},
		{[]put{altered("t", "", column(2, 1, "b", intType, ""), column(3, 2, "a", intType, ""))},
			"create table t (id int primary key, b int, a int); insert t " + rows, "t", reverted},
		{[]put{altered("t", "", columnA)},
			"create table t (id int primary key, a int); insert t values (2,7),(3,3)",
			"t", "1\t1\n2\t2\n"},
		{[]put{altered("t", "", columnA, columnB, added)},
			"create table t (id int primary key, a int, b int, c int default 6);" +
				"insert t values (2,7,70,8),(3,3,30,5)", "t", "1\t1\tNULL\t5\n2\t2\t20\t8\n"},
		// Row 3 may be row 1 under another key. Its value in the new column could not follow it.
		{[]put{altered("t", "", columnA, columnB, added)},
			"create table t (id int primary key, a int, b int, c int);" +
				"insert t values (2,7,70,5),(3,3,30,9)", "t", "2\t7\t70\t5\n3\t3\t30\t9\n"},
		// A moved row would lose its value in the new column, so nothing changes.
		{[]put{altered("t", uniqueA, columnA, columnB, added)},
			"create table t (id int primary key, a int unique, b int, c int);" +
				"insert t values (2,7,70,8),(3,3,30,5)", "t", "2\t7\t70\t8\n3\t3\t30\t5\n"},
	} {
		script, verdict := afterDDL(t, c.ddl...)
		db.Run(t, []byte("create or replace database Other; create or replace database Audit;"+
			"use Audit;"+c.live))
		said := try(db, script)
		if got := db.Run(t, nil, "Audit", "-e", "select * from "+c.query+" order by id"); got !=
			c.want || verdict != "" {
			t.Errorf("%s: %s%s\n%s", c.live, verdict, said, got)
		}
	}
}

func TestNewestSchemaThatForbidsTheScript(t *testing.T) {
	withType := func(old, new string) put {
		return altered("t", "", columnA,
			column(3, 2, "b", strings.Replace(intType, old, new, 1), ""))
	}
	for want, ddl := range map[string]put{
		"the table was dropped":  {metaKey("DB:50", "Table:7000"), nil, shop.T3},
		"was dropped, truncated": {metaKey("DBs", "DB:50"), nil, shop.T3},
		"column b was rewritten": altered("t", "", columnA, column(4, 2, "b", textType, "")),
		"column b has got":       withType(`"Flag":0`, `"Flag":1`), // NOT NULL
		"may not hold":           withType(`"Tp":8`, `"Tp":1`),
		"another primary key":    withType(`"Flag":0`, `"Flag":2`),
		"the partition": altered("t", `,"partition":{"enable":true,"definitions":[{"id":7001}]}`,
			columnA, columnB),
	} {
		script, verdict := afterDDL(t, ddl)
		if !strings.HasPrefix(verdict, "later-schema Audit.t") ||
			!strings.Contains(verdict, want) || strings.Contains(script, "`t`") ||
			!strings.Contains(script, "nothing was changed") {
			t.Errorf("%s: %s\n%s", want, verdict, script)
		}
	}
}

func TestScriptKnowsTheNewestOptions(t *testing.T) {
	const refers = `,"fk_info":[{"ref_table":"t","ref_cols":["id"],"cols":["a"],"version":1}]`
	for want, ddl := range map[string]put{
		"TTL_ENABLE='OFF'":     altered("t", `,"ttl_info":{"enable":true}`, columnA, columnB),
		"`Audit`.`child` AS c": define(7001, "child", columnA, refers, shop.T3),
		"index pos depends on the session": altered("t", uniquePos,
			column(4, 1, "pos", intType, `,"generated_expr_string":"a / 2"`), columnA, columnB),
	} {
		if script, verdict := afterDDL(t, ddl); !strings.Contains(script, want) || verdict != "" ||
			strings.Contains(script, probeName) {
			t.Errorf("%s: %s\n%s", want, verdict, script)
		}
	}
}

func TestOpaqueJSONIsADoubt(t *testing.T) {
	_, s := storeWith(t, define(7000, "t", column(2, 1, "v", `{"Tp":245}`, ""), "", shop.Begin),
		put{handleKey(7000, 1), row(2, "\x0d\xfc\x01a"), shop.T1},
		put{handleKey(7000, 1), nil, shop.T2})
	old, dumped := tablesAt(t, s, shop.T1, "t")
	now, tables := tablesAt(t, s, shop.T2, "t")
	u := &Undo{From: old, To: now, Tables: tables}
	if script := printed(t, u); !strings.Contains(script, "\nINSERT") {
		t.Error(script)
	}
	_, err := old.Print(t.Context(), dumped[0], Options{Format: SQL, Meter: new(scan.Meter)},
		io.Discard, io.Discard)
	must(t, err)
	for _, of := range []*Undo{u, {To: old, Tables: dumped}} {
		if verdict := verdictOf(t, of); !strings.HasPrefix(verdict, "inexact-values") {
			t.Errorf("the verdict is %q", verdict)
		}
	}
}
