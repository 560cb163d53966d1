package export

import (
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/shop"
)

func TestUndecodableOldDefinitionIsADoubt(t *testing.T) {
	intact := define(300, "log", column(2, 1, "n", intType, ""), "", shop.Begin)
	broken := put{intact.key, []byte(`{"id":300,"name":`), shop.Begin}
	drop, again := put{intact.key, nil, shop.T2}, put{intact.key, intact.value, shop.T2}
	aRow := put{handleKey(300, 1), row(2, 7), shop.T1}
	for name, c := range map[string]struct {
		puts                []put
		since               mvcc.TS // 0: search for dropped tables
		isFound, isDoubtful bool
	}{
		"former":                    {[]put{intact, aRow, drop}, shop.Begin, true, false},
		"former, broken":            {[]put{broken, aRow, drop}, shop.Begin, false, true},
		"dropped before the period": {[]put{broken, aRow, drop}, shop.T2, false, false},
		"still exists":              {[]put{broken, aRow, again}, shop.Begin, false, false},
		"dropped":                   {[]put{intact, aRow, drop}, 0, true, false},
		"dropped, broken":           {[]put{broken, aRow, drop}, 0, false, true},
	} {
		t.Run(name, func(t *testing.T) {
			_, s := storeWith(t, c.puts...)
			view, _ := tablesAt(t, s, shop.T3)
			search, at := view.Former, c.since
			if c.since == 0 {
				search, at = view.Dropped, shop.T3
			}
			found, err := search(t.Context(), at, view.All())
			must(t, err)
			v, err := view.Judge(t.Context(), found)
			must(t, err)
			isFound := slices.ContainsFunc(found, func(x *Table) bool { return x.Info.ID == 300 })
			isDoubtful := slices.ContainsFunc(v.Doubts, func(d Doubt) bool {
				return d.Reason == unreadableSchema &&
					strings.Contains(d.What, "table 300 of Audit")
			})
			if isFound != c.isFound || isDoubtful != c.isDoubtful {
				t.Errorf("found: %v, doubts: %q", isFound, v.Lines())
			}
		})
	}
}
