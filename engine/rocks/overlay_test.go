package rocks

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// external writes a table to be ingested, with value for each of the keys.
func external(t *testing.T, fs vfs.FS, path string, keys []string, value string) {
	t.Helper()
	f, err := memfs.New(fs).Create(path, fsys.DiskWriteCategory)
	if err != nil {
		t.Fatal(err)
	}
	w := sst.NewWriter(f, sst.WriterOptions{External: true, BlockSize: 64})
	for _, k := range keys {
		if err := w.Add(ikey.Key{User: []byte(k), Kind: ikey.KindPut}, []byte(value)); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := w.Finish(); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
}

// However writes, deletes, range deletes and ingested tables follow each other, and however little
// fits into memory, readers find what came last. So do they when each chunk has become a table of
// its level: a Get stops at the first table that has the key.
func TestOverlayKeepsTheOrder(t *testing.T) {
	const seed = 11
	t.Logf("seed %d", seed)
	closed, bottom := 0, 0
	for round := range uint64(fixtures.Sample(12, 60)) {
		rng := rand.New(rand.NewPCG(seed, round))
		fs := fixtures.Mem(t, "single-levels")
		db, err := Open(memfs.New(fs), "/data/db",
			Options{Spill: Spill{Dir: "/spill", Limit: 4 << 10 << (round % 3 * 8)}})
		if err != nil {
			t.Fatal(err)
		}
		want := map[string]string{}
		key := func() string { return fmt.Sprintf("zz%02d", rng.IntN(60)) }
		ov := db.NewOverlay()
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		for i := range 120 {
			value := fmt.Sprintf("%d%0*d", i, rng.IntN(80), 0)
			a, b := key(), key()
			if a > b {
				a, b = b, a
			}
			switch n := rng.IntN(10); {
			case n < 6:
				want[a] = value
				must(ov.Add("write", ikey.KindPut, []byte(a), []byte(value)))
			case n < 7:
				delete(want, a)
				must(ov.Add("write", ikey.KindDelete, []byte(a), nil))
			case n < 8 && round%2 == 0:
				for k := range want {
					if k >= a && k < b {
						delete(want, k)
					}
				}
				must(ov.Add("write", ikey.KindRangeDelete, []byte(a), []byte(b)))
			default:
				var keys []string
				for n := rng.IntN(12); n >= 0; n-- {
					keys = append(keys, key())
				}
				slices.Sort(keys)
				keys = slices.Compact(keys)
				for _, k := range keys {
					want[k] = value
				}
				path := fmt.Sprintf("/%d.sst", i)
				external(t, fs, path, keys, value)
				x, err := db.External("write", path)
				must(err)
				must(ov.Ingest(x))
			}
		}
		ov.Close()
		cf := db.CF("write")
		v, err := cf.NewStream([]byte("zz"), []byte("z{"), nil)
		must(err)
		got := map[string]string{}
		for ok := v.First(); ok; ok = v.Next() {
			got[string(v.User())] = string(v.Value())
		}
		must(v.Err())
		must(v.Close())
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Fatalf("round %d: %v, want %v", round, got, want)
		}
		closed += len(cf.Log().closed)
		bottom += getsStopAtTheFirst(t, cf, want)
		must(db.Close())
	}
	t.Logf("%d chunks closed, %d tables on a deeper level", closed, bottom)
	if closed == 0 ||
		bottom == 0 {
		t.Error("the test shows less than it should")
	}
}

// getsStopAtTheFirst looks each key up as RocksDB does once every chunk is a table, and counts the
// tables that go deeper than L0.
func getsStopAtTheFirst(t *testing.T, cf *CF, want map[string]string) (bottom int) {
	t.Helper()
	type table struct {
		level int
		seq   uint64
		c     *LogChunk
	}
	var all []table
	for _, c := range cf.log.Chunks() {
		tb := table{c: c}
		it := c.Iter()
		for ok := it.First(); ok; ok = it.Next() {
			tb.seq = max(tb.seq, it.Key().Seq)
		}
		for _, d := range c.RangeDels() {
			tb.seq = max(tb.seq, d.Seq)
		}
		if err := it.Close(); err != nil {
			t.Fatal(err)
		}
		if c.Ingested() != nil {
			level, err := c.Level()
			if err != nil {
				t.Fatal(err)
			}
			tb.level = level
			if level > 0 {
				bottom++
			}
		}
		all = append(all, tb)
	}
	slices.SortFunc(all, func(a, b table) int {
		if a.level != b.level {
			return a.level - b.level
		}
		return int(int64(b.seq) - int64(a.seq))
	})
	for i := range 60 {
		key := fmt.Appendf(nil, "zz%02d", i)
		got, covered := "", uint64(0)
		for _, tb := range all {
			for _, d := range tb.c.RangeDels() {
				if bytes.Compare(d.Start, key) <= 0 && bytes.Compare(d.End, key) > 0 {
					covered = max(covered, d.Seq)
				}
			}
			it := tb.c.Iter()
			found := it.SeekGE(key) && bytes.Equal(it.Key().User, key)
			if found && it.Key().Kind == ikey.KindPut && it.Key().Seq > covered {
				got = string(it.Value())
			}
			it.Close()
			if found {
				break
			}
		}
		if got != want[string(key)] {
			t.Fatalf("a Get of %s finds %q, want %q", key, got, want[string(key)])
		}
	}
	return bottom
}

// The MANIFEST of a draft gives an ingested table its own epoch, by sequence.
func TestDraftOrdersBySequence(t *testing.T) {
	db, err := Open(memfs.New(fixtures.Mem(t, "single-levels")), "/data/db", Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	next, err := db.FreeNumber()
	if err != nil {
		t.Fatal(err)
	}
	add := func(number, seq uint64) Added {
		k := ikey.Key{User: []byte("zz"), Seq: seq, Kind: ikey.KindPut}
		m := MetaOf(number, sst.Meta{Size: 1, Smallest: k, Largest: k, SmallestSeq: seq,
			LargestSeq: seq}, nil, time.Unix(1, 0))
		return Added{CF: "write", Meta: m}
	}
	c := Change{Add: []Added{add(next, db.LastSeq+3), add(next+1, db.LastSeq+1),
		add(next+2, db.LastSeq+2)}, LastSeq: db.LastSeq + 3, NextNumber: next + 3}
	after, _, err := db.Draft(c, next+3)
	if err != nil {
		t.Fatal(err)
	}
	cf := after.CF("write")
	var order []uint64
	for _, f := range cf.Levels[0] {
		order = append(order, f.Number)
	}
	if !slices.Equal(order[:3], []uint64{next, next + 2, next + 1}) {
		t.Errorf("%v", order)
	}
}
