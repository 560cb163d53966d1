package export

import (
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/tests/shop"
)

// A table whose rows cannot be compared with the earlier ones gets no statements. The reason says
// what changed, and when.
func TestOtherSchema(t *testing.T) {
	a := column(2, 1, "a", intType, "")
	parts := func(first string) string {
		return `,"partition":{"type":1,"enable":true,"num":2,"expr":"id","definitions":[{"id":` +
			first +
			`,"name":"p0","less_than":["10"]},{"id":7202,"name":"p1","less_than":["20"]}]}`
	}
	_, s := storeWith(t,
		define(7000, "orders", a, "", shop.Begin), define(7100, "orders_new", a, "", shop.Begin),
		define(7000, "orders_old", a, "", shop.T2), define(7100, "orders", a, "", shop.T2),
		define(7001, "typed", a, "", shop.Begin),
		define(7001, "typed", column(3, 1, "A", textType, ""), "", shop.T2),
		define(7002, "dropped", a+","+column(3, 2, "b", textType, ""), "", shop.Begin),
		define(7002, "dropped", a, "", shop.T2),
		define(7200, "parts", a, parts("7201"), shop.Begin),
		define(7200, "parts", a, parts("7203"), shop.T2),
		define(7004, "same", a, "", shop.Begin),
		define(7004, "same", a, `,"comment":"new"`, shop.T2),
		put{handleKey(7100, 1), row(2, 5), shop.T1}, put{handleKey(7000, 1), row(2, 5), shop.T1})
	old, _ := tablesAt(t, s, shop.T1)
	now, tables := tablesAt(t, s, shop.T2, "orders", "typed", "dropped", "parts", "same")
	kept, altered, err := now.Comparable(t.Context(), old, tables, true)
	must(t, err)
	if len(kept) != 1 || kept[0].Name() != "Audit.same" {
		t.Errorf("%q are kept", names(kept))
	}
	for i, want := range []string{
		"Audit.orders: the schema has changed: orders_new was renamed to orders",
		"Audit.typed: the schema has changed: column a bigint(20) became A varchar(40)",
		"Audit.dropped: the schema has changed: column b was dropped",
		"Audit.parts: the schema has changed: partitions were"} {
		if i >= len(altered) || !strings.HasPrefix(altered[i], want) ||
			!strings.Contains(altered[i], " at "+shop.T2.RFC3339()) {
			t.Errorf("%q, expected %q", altered, want)
		}
	}
	if _, _, err := now.Comparable(t.Context(), old, tables[:1], true); err == nil {
		t.Error("there are statements for a table that took the place of another one")
	}
}

// Two transactions can commit at the same timestamp. Only one is taken back.
func TestOneTransaction(t *testing.T) {
	_, s := storeWith(t, define(7000, "t", column(2, 1, "a", intType, ""), "", shop.Begin),
		put{handleKey(7000, 1), row(2, 10), shop.T1}, put{handleKey(7000, 2), row(2, 20), shop.T1},
		put{handleKey(7000, 1), row(2, 0), shop.T2},
		put{handleKey(7000, 3), row(2, 30), shop.T2 - 9})
	now, tables := tablesAt(t, s, shop.T2, "t")
	old, _ := tablesAt(t, s, shop.T2-1)
	one, err := now.Find(t.Context(), shop.T2, tables, false)
	must(t, err)
	if one.Start != shop.T2-1 || one.Commit != shop.T2 {
		t.Errorf("%+v", one)
	}
	now.Only(one)
	if undo := undoText(t, old, now, tables...); strings.Count(undo, "\nUPDATE ") != 1 ||
		strings.Contains(undo, "DELETE ") {
		t.Error(undo)
	}
	one.Start-- // the row is now that of the other one
	now.Only(one)
	if undo := undoText(t, old, now, tables...); !strings.Contains(undo, "nothing to revert") {
		t.Error(undo)
	}
}

// A table of the user called tidb has no GC safe point.
func TestSafePointOfMySQL(t *testing.T) {
	_, s := storeWith(t, put{metaKey("DBs", "DB:0"), []byte(`{"id":0,"db_name":"test","state":5}`),
		shop.Begin}, put{metaKey("DB:0", "Table:7000"), []byte(`{"id":7000,"name":"tidb","state":5,
		"cols":[` + column(2, 0, "a", intType, "") + `]}`), shop.Begin})
	c, err := openAt(t, shop.Begin-1, s)
	must(t, err)
	got, err := c.SafePoint(t.Context())
	if err != nil || got != (SafePoint{TS: shop.Begin, Found: true, Certain: true}) {
		t.Errorf("%+v, %v", got, err)
	}
}
