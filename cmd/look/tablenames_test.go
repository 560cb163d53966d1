package look

import "testing"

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
