package readcmd

import (
	"path"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

func TestTableName(t *testing.T) {
	for in, want := range map[string]string{
		"Shop.orders":        "shop.orders",
		" shop.* ":           "shop.*",
		"`Shop`.`orders`":    "shop.orders",
		"shop.`a*`":          `shop.a\*`,
		"`a.b`.c.d":          "a.b.c.d",
		"`a``b`.`c``d`":      "a`b.c`d",
		"`odd.name":          "`odd.name",
		"shop.`half` quoted": "shop.`half` quoted",
		"orders":             "",
		"`orders`":           "",
	} {
		if got, ok := tableName(in, noWildcards.Replace); ok != (want != "") || ok && got != want {
			t.Errorf("%s: %q, %v", in, got, ok)
		}
	}
}

// In backquotes, any name means its table, alone and in a list.
func FuzzTableName(f *testing.F) {
	f.Add("Shop", "a*, `b`.c")
	f.Add("0", "\n")
	f.Add("a=1", "[x] \\")
	f.Fuzz(func(t *testing.T, db, table string) {
		tableName(db, noWildcards.Replace)
		addTableIDs(map[string][]int64{}, table)
		if db == "" || table == "" || strings.Contains(db+table, "\x00") || !utf8.ValidString(db) ||
			!utf8.ValidString(table) || db[0] == '`' || table[0] == '`' {
			return
		}
		quote := func(s string) string { return "`" + strings.ReplaceAll(s, "`", "``") + "`" }
		name, want := quote(db)+"."+quote(table), strings.ToLower(db+"."+table)
		pattern, ok := tableName(name, noWildcards.Replace)
		if is, err := path.Match(noSlashes.Replace(pattern), noSlashes.Replace(want)); !ok || !is {
			t.Errorf("%s is the pattern %q, %v", name, pattern, err)
		}
		ids := map[string][]int64{}
		if !addTableIDs(ids, name+"=7, 8, `other db`.`other table`=9") ||
			!slices.Equal(ids[want], []int64{7, 8}) {
			t.Errorf("%s: %v", name, ids)
		}
	})
}
