package export

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/tests/shop"
)

func TestDDLOfAPeriod(t *testing.T) {
	a, b := column(2, 1, "a", intType, ""), column(3, 2, "b", intType, "")
	parts := func(ids ...int) string {
		var all []string
		for _, id := range ids {
			all = append(all, fmt.Sprintf(`{"id":%d,"name":"p%d"}`, id, id%10))
		}
		return `,"partition":{"type":1,"enable":true,"definitions":[` +
			strings.Join(all, ",") + "]}"
	}
	const at = shop.T2
	before := fmt.Sprintf("--at %s --table ", at-1)
	dropped := fmt.Sprintf("--at %s --include-dropped --table ", shop.T3)
	table, drop := define(300, "t", a, "", shop.Begin), put{metaKey("DB:50", "Table:300"), nil, at}
	split := define(300, "t", a, parts(301, 302), shop.Begin)
	for want, c := range map[string]struct {
		dump string
		puts []put
	}{
		"DROP TABLE Audit.t": {dropped + "300", []put{table, drop}},
		"TRUNCATE TABLE Audit.t": {dropped + "300",
			[]put{table, drop, define(310, "t", a, "", at)}},
		"DROP DATABASE Audit": {before + "'`Audit`.*'", []put{table, drop,
			define(310, "u", a, "", shop.Begin), {metaKey("DB:50", "Table:310"), nil, at},
			{metaKey("DBs", "DB:50"), nil, at}}},
		"RENAME TABLE Audit.t to Audit.u": {"", []put{table, define(300, "u", a, "", at)}},
		"CREATE TABLE Audit.t":            {"", []put{define(300, "t", a, "", at)}},
		"DROP PARTITION Audit.t p1": {dropped + "301",
			[]put{split, define(300, "t", a, parts(302), at)}},
		"DROP PARTITION Audit.t p2": {"", // it has no rows
			[]put{split, define(300, "t", a, parts(301), at)}},
		"TRUNCATE PARTITION Audit.t p1": {dropped + "301",
			[]put{split, define(300, "t", a, parts(311, 302), at)}},
		"ALTER TABLE Audit.t column a was dropped, column b was added": {before + "300",
			[]put{table, define(300, "t", b, "", at)}},
		"ALTER TABLE Audit.t column b was added": {"",
			[]put{table, define(300, "t", a+","+b, "", at)}},
	} {
		t.Run(want, func(t *testing.T) {
			_, s := storeWith(t, append(c.puts, put{handleKey(300, 1), row(2, 7), shop.T1},
				put{handleKey(301, 1), row(2, 7), shop.T1})...)
			view, _ := tablesAt(t, s, shop.T3)
			former, err := view.Former(t.Context(), shop.T1, view.All())
			must(t, err)
			named := slices.DeleteFunc(append(view.All(), former...), func(x *Table) bool {
				return !slices.Contains(x.Aliases, "Audit.t") && x.Name() != "Audit.u"
			})
			all, err := view.DDL(t.Context(), shop.T1, named)
			if err != nil || len(all) != 1 {
				t.Fatal(all, err)
			}
			d := all[0]
			if got := strings.TrimSpace(d.Action + " " + d.Table + " " + d.Detail); got != want ||
				d.Commit != at || (d.Dump == nil) != (c.dump == "") ||
				!strings.Contains(d.Dump.String(), c.dump) {
				t.Errorf("%+v", d)
			}
		})
	}
}

// The copy is loaded beside the original, so it needs other names, of at most 64 characters.
func TestDroppedTableHasFreeNames(t *testing.T) {
	long, a := strings.Repeat("é", 64), column(2, 1, "a", intType, "")
	table := define(300, long, a, `,"constraint_info":[
		{"constraint_name":"positive","expr_string":"a>0","state":5},
		{"constraint_name":"`+long+`","expr_string":"a<9","state":5}]`, shop.Begin)
	_, s := storeWith(t, table, put{handleKey(300, 1), row(2, 7), shop.T1},
		put{table.key, nil, shop.T2})
	view, _ := tablesAt(t, s, shop.T3)
	found, err := view.Dropped(t.Context(), shop.T3, view.All())
	must(t, err)
	for _, want := range []string{"`" + strings.Repeat("é", 52) + "_dropped_300`",
		"`positive_dropped_300`", "`chk_2_dropped_300`"} {
		if create := found[0].Create(); !strings.Contains(create, want) {
			t.Errorf("want %s in %s", want, create)
		}
	}
	if !slices.Equal(found[0].Aliases, []string{"Audit." + long}) {
		t.Error(found[0].Aliases)
	}
}
