package pd

import (
	"testing"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

func TestLocksResolved(t *testing.T) {
	const tidb = "/tidb/store/gcworker/saved_safe_point"
	own := root + "/gc/safe_point"
	for what, c := range map[string]struct {
		keys map[string]string
		want mvcc.TS
	}{
		"GC never ran":           {nil, 0},
		"TiDB resolves locks":    {map[string]string{own: "10", tidb: "30"}, 16},
		"for the first time":     {map[string]string{tidb: "30"}, 0},
		"somebody has raised it": {map[string]string{own: "40", tidb: "30"}, 30},
		"keyspaces": {map[string]string{own: "10", root + "/keyspaces/meta/00000002": "\x08\x02"},
			0},
	} {
		k, err := decode("pd", view(basic(t, c.keys)))
		if err != nil {
			t.Fatal(err)
		}
		if got := k.locksResolved(); got != c.want {
			t.Errorf("%s: %d, want %d", what, got, c.want)
		}
	}
}
