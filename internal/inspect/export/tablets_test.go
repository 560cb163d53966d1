package export

import (
	"bytes"
	"testing"

	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/replay"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/shop"
)

// The tables of a store of partitioned-raft-kv are those of any other store.
func TestTablets(t *testing.T) {
	s, err := scan.Open(memfs.New(shop.Tablets(t)), "/data",
		scan.Options{Tablets: replay.Tablets})
	must(t, err)
	defer s.Close()
	if d := s.Damage(); len(d) > 0 || len(s.Tablets) < 5 {
		t.Fatalf("%d tablets, damage %v", len(s.Tablets), d)
	}
	print := func(s *scan.Store) string {
		var out bytes.Buffer
		from, _ := open(t, shop.T1, s)
		to, tables := open(t, shop.T3, s)
		for _, table := range tables {
			_, err := to.Print(t.Context(), table, Options{Format: SQL, Meter: new(scan.Meter)},
				&out, &out)
			must(t, err)
			_, err = PrintChanges(t.Context(), from, to, table, &out)
			must(t, err)
		}
		return out.String()
	}
	if got, want := print(s), print(openShop(t)); got != want || len(got) < 1000 {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}
