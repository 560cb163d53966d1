package deletedrows

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/tidb"
)

func TestChangesOfOneTable(t *testing.T) {
	const (
		id    = `{"id":1,"name":{"O":"id"},"state":5,"type":{"Tp":3}}`
		memo  = `{"id":2,"name":{"O":"memo"},"state":5,"type":{"Tp":15}}`
		index = `,"index_info":[{"id":1,"idx_name":{"O":"i"},"state":5}],"max_idx_id":1`
	)
	define := func(columns, rest string) namedTable {
		info, err := tidb.ParseTableInfo([]byte(`{"id":9,"cols":[` + columns + `]` + rest + `}`))
		if err != nil {
			t.Fatal(err)
		}
		return namedTable{"d.t", info}
	}
	for want, newest := range map[string]namedTable{
		"[{ADD COLUMN d.t memo}]":                      define(id+","+memo, ""),
		"[{ADD COLUMN d.t memo} {DROP COLUMN d.t id}]": define(memo, ""),
		"[{MODIFY COLUMN d.t id}]": define(strings.Replace(id, `3`, `8`, 1),
			""),
		"[{ADD INDEX d.t i}]": define(strings.Replace(id, `3`,
			`3,"Flag":8`, 1), index),
		"[{ALTER TABLE d.t }]":  define(id, `,"comment":"new"`),
		"[{RENAME TABLE d.u }]": {"d.u", define(id, "").TableInfo},
		"[]": define(id+","+strings.Replace(memo,
			`"state":5`, `"state":2`, 1), ""),
	} {
		if got := fmt.Sprint(compareTables(define(id, ""), newest)); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}
