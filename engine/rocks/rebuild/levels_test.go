package rebuild_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/rebuild"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// neighbours are tables that each overlap with the next one, but share no key with it, as on two
// levels of a large database.
func neighbours(t *testing.T) vfs.FS {
	mem := vfs.NewMem()
	must(t, mem.MkdirAll("db", 0o755))
	for i := range 20 {
		seq := uint64(500 - 10*i)
		file{number: 300 + i, recs: slices.Concat(recs(seq-5, 20*i, 20*i+5, "row"),
			recs(seq, 20*i+25, 20*i+30, "row"))}.write(t, mem, 0)
	}
	return mem
}

func levelsOf(t *testing.T, mem vfs.FS) (tables []int) {
	t.Helper()
	db, err := rocks.Open(memfs.New(mem), "db", rocks.Options{Manifest: rocks.ManifestIgnored,
		Rebuild: rebuild.Options{Families: []string{"default"}}})
	must(t, err)
	for _, l := range db.State.CFs[0].Levels {
		tables = append(tables, len(l))
	}
	for _, v := range db.SelfCheck(nil) {
		t.Error(v)
	}
	must(t, db.Close())
	return tables
}

// Level 0 must stay empty: RocksDB sorts it by sequence numbers, which do not show the order of
// tables that a compaction made.
func TestNeighboursNeedTwoLevels(t *testing.T) {
	if got, want := levelsOf(t, neighbours(t)), []int{0, 0, 0, 0, 0, 10, 10}; !slices.Equal(got,
		want) {
		t.Errorf("tables by level: %d, want %d", got, want)
	}
}

// A deletion stays above the deleted row, although the row's table also has newer records.
func TestDeletionStaysAbove(t *testing.T) {
	mem := neighbours(t)
	file{number: 400, recs: deletions(498, 0, 1)}.write(t, mem, 0)
	if got, want := levelsOf(t, mem), []int{0, 0, 0, 0, 1, 10, 10}; !slices.Equal(got, want) {
		t.Errorf("tables by level: %d, want %d", got, want)
	}
}

// A table with a range tombstone stays above the rows that it deletes, although it shares no key
// with them.
func TestRangeTombstoneStaysAbove(t *testing.T) {
	mem := vfs.NewMem()
	must(t, mem.MkdirAll("db", 0o755))
	file{number: 300, recs: recs(5, 10, 20, "old")}.write(t, mem, 0)
	rows := slices.Concat(recs(10, 0, 5, "deleted"), recs(10, 20, 25, "row"))
	file{number: 301, recs: rows}.write(t, mem, 0)
	out, err := mem.Create("db/000302.sst", vfs.WriteCategoryUnspecified)
	must(t, err)
	w := sst.NewWriter(out, sst.WriterOptions{})
	must(t, w.Add(rec{20, "k006=new"}.key(), []byte("new")))
	must(t, w.AddRangeDel(ikey.RangeDel{Start: []byte("k000"), End: []byte("k005"), Seq: 20}))
	_, err = w.Finish()
	must(t, err)
	must(t, out.Close())
	if got, want := levelsOf(t, mem), []int{0, 0, 0, 0, 1, 1, 1}; !slices.Equal(got, want) {
		t.Errorf("tables by level: %d, want %d", got, want)
	}
}

// A table that has only a range tombstone is live, unless a younger table has rows of the range
// without their sequence numbers. The report then names the tombstone.
func TestLoneRangeTombstone(t *testing.T) {
	for _, c := range []struct {
		younger []rec
		rows    int
		unknown []string
	}{
		{nil, 15, nil}, {recs(30, 0, 2, "new"), 17, nil}, {recs(0, 10, 12, "row"), 15, nil},
		{recs(0, 0, 2, "row"), 20, []string{"db/000302.sst k000-k005"}},
	} {
		mem := vfs.NewMem()
		must(t, mem.MkdirAll("db", 0o755))
		file{number: 300, recs: recs(5, 0, 20, "row")}.write(t, mem, 0)
		if c.younger != nil {
			file{number: 303, recs: c.younger}.write(t, mem, 0)
		}
		out, err := mem.Create("db/000302.sst", vfs.WriteCategoryUnspecified)
		must(t, err)
		w := sst.NewWriter(out, sst.WriterOptions{})
		must(t, w.AddRangeDel(ikey.RangeDel{Start: []byte("k000"), End: []byte("k005"), Seq: 20}))
		_, err = w.Finish()
		must(t, err)
		must(t, out.Close())
		db, err := rocks.Open(memfs.New(mem), "db", rocks.Options{
			Manifest: rocks.ManifestIgnored,
			Rebuild:  rebuild.Options{Families: []string{"default"}}})
		must(t, err)
		var got []string
		for _, d := range db.Rebuilt.Ranges {
			got = append(got, fmt.Sprintf("%s %s-%s", d.Path, d.First, d.Last))
		}
		if !slices.Equal(got, c.unknown) {
			t.Errorf("tombstones of unknown age: %q, want %q", got, c.unknown)
		}
		in, err := db.CF("default").NewStream(nil, nil, nil)
		must(t, err)
		rows := 0
		for ok := in.First(); ok; ok = in.Next() {
			rows++
		}
		must(t, in.Err())
		in.Close()
		if rows != c.rows {
			t.Errorf("%d rows, want %d; the younger table has %v", rows, c.rows, c.younger)
		}
		for _, v := range db.SelfCheck(nil) {
			t.Error(v)
		}
		must(t, db.Close())
	}
}
