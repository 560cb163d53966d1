package rocks_test

import (
	"bytes"
	"errors"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

type entry struct {
	key   ikey.Key
	value string
}

func visible(t *testing.T, cf *rocks.CF, lower, upper []byte) (out []entry) {
	t.Helper()
	v, err := cf.NewStream(lower, upper, nil)
	if err != nil {
		t.Fatal(err)
	}
	for ok := v.First(); ok; ok = v.Next() {
		k := ikey.Key{User: v.User(), Seq: v.Seq(), Kind: v.Kind()}
		out = append(out, entry{k.Clone(), string(v.Value())})
	}
	if err := errors.Join(v.Err(), v.Close()); err != nil {
		t.Fatal(err)
	}
	return out
}

// A database that is cut at any keys and joined again shows the same records, on all its levels.
func TestJoin(t *testing.T) {
	fs := memfs.New(fixtures.Mem(t, "v857-levels"))
	if err := fs.MkdirAll("/empty", 0o755); err != nil {
		t.Fatal(err)
	}
	db, err := rocks.Open(fs, "/data/db", rocks.Options{WALDir: "/empty"})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	all := visible(t, db.CF("write"), nil, nil)
	for _, n := range []int{1, 2, 7, 40} {
		var pieces []rocks.Piece
		from := []byte{0}
		for i := range n {
			to := []byte{0xFF}
			if i < n-1 {
				to = all[len(all)*(i+1)/n].key.User
			}
			pieces = append(pieces, rocks.Piece{DB: db, Lower: from, Upper: to})
			from = to
		}
		joined, err := rocks.Join(fs, "/empty", db.Names(), pieces, rocks.Options{})
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range db.Names() {
			cf := joined.CF(name)
			want := visible(t, db.CF(name), nil, nil)
			got := visible(t, cf, nil, nil)
			for i := 0; i < max(len(want), len(got)); i++ {
				if i >= len(want) || i >= len(got) || ikey.Compare(got[i].key, want[i].key) != 0 ||
					got[i].value != want[i].value {
					t.Fatalf("%d pieces, family %s: record %d of %d differs, want %d", n, name, i,
						len(got), len(want))
				}
			}
			for i := 0; i < len(want); i += 1 + len(want)/50 {
				v, _, ok, err := cf.Get(want[i].key.User)
				if err != nil || !ok || !bytes.Equal(v, []byte(want[i].value)) {
					t.Fatalf("%d pieces: Get(%X) = %X, %v, %v", n, want[i].key.User, v, ok, err)
				}
			}
		}
		// A piece without its neighbours shows only its own keys.
		one, err := rocks.Join(fs, "/empty", db.Names(), pieces[n/2:n/2+1], rocks.Options{})
		if err != nil {
			t.Fatal(err)
		}
		p := pieces[n/2]
		if got, want := visible(t, one.CF("write"), nil, nil), visible(t, db.CF("write"), p.Lower,
			p.Upper); len(got) != len(want) {
			t.Errorf("piece %d of %d has %d records, want %d", n/2, n, len(got), len(want))
		}
		if err := errors.Join(joined.Close(), one.Close()); err != nil {
			t.Error(err)
		}
	}
}
