//go:build rocksdb

package rewind_test

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/linxGnu/grocksdb"

	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// suffix is TiKV's prefix extractor of the write column family: the key without its commit_ts.
type suffix struct{}

func (suffix) Name() string                { return "FixedSuffixSliceTransform" }
func (suffix) Transform(key []byte) []byte { return key[:len(key)-8] }
func (suffix) InDomain(key []byte) bool    { return len(key) >= 8 }
func (suffix) InRange([]byte) bool         { return true }
func (suffix) Destroy()                    {}

// Real RocksDB, opened with TiKV's prefix extractor, finds every version and every row of a rewound
// store through the filters of the new tables, and these spare it the absent ones.
func TestRealRocksDBUsesOurFilters(t *testing.T) {
	const name = "single-levels"
	ts := named(t, name)[2]
	// Every table of levels 0 and 4 to 6 has something above T, so that all are written again.
	mem := shapedMem(t, name, shape{rng: fixtures.Rand(t), deep: 3, junk: 0.2, junkAbove: ts})
	reset(t, fixtures.Disk(mem), dataDir, to(ts))
	s := open(t, fixtures.Disk(mem), dataDir)
	rows, _ := ownView(contentOf(t, s))
	names := s.DB.Names()
	closing(t, s)
	dir := filepath.Join(t.TempDir(), "db")
	fixtures.CopyToDisk(t, mem, dataDir+"/db", dir)
	// OPTIONS files of TiKV do not parse in stock RocksDB.
	for _, f := range must(filepath.Glob(filepath.Join(dir, "OPTIONS-*")))(t) {
		if err := os.Remove(f); err != nil {
			t.Fatal(err)
		}
	}
	db, write, stats := openLikeTiKV(t, dir, names)

	ro := grocksdb.NewDefaultReadOptions()
	ro.SetPrefixSameAsStart(true)
	it := db.NewIteratorCF(ro, write)
	defer it.Close()
	absent := func(key []byte) []byte {
		key = bytes.Clone(key)
		key[len(key)-9] ^= 0xa5
		key[len(key)-10] ^= 0x5a
		return key
	}
	present := map[string]bool{}
	for _, kv := range rows[scan.CFWrite] {
		present[string(kv.Key[:len(kv.Key)-8])] = true
	}
	took := func(what string, ask func(key, value []byte)) {
		began := time.Now()
		for range 5 {
			for _, kv := range rows[scan.CFWrite] {
				ask(kv.Key, kv.Value)
			}
		}
		n := 5 * len(rows[scan.CFWrite])
		t.Logf("%s: %d in %v each", what, n, time.Since(began)/time.Duration(n))
	}
	get := func(key []byte) []byte {
		v, err := db.GetCF(ro, write, key)
		if err != nil {
			t.Fatal(err)
		}
		defer v.Free()
		return bytes.Clone(v.Data())
	}
	took("Get", func(key, value []byte) {
		if got := get(key); !bytes.Equal(got, value) {
			t.Fatalf("%X: %X, want %X", key, got, value)
		}
	})
	took("Seek to a row", func(key, _ []byte) {
		row := key[:len(key)-8]
		it.Seek(append(bytes.Clone(row), make([]byte, 8)...))
		if !it.Valid() || !bytes.HasPrefix(it.Key().Data(), row) {
			t.Fatalf("row %X is not found", row)
		}
	})
	before := useful(t, stats())
	asked := 0
	took("Get of an absent row", func(key, _ []byte) {
		if key = absent(key); !present[string(key[:len(key)-8])] {
			asked++
			if len(get(key)) != 0 {
				t.Fatalf("%X is found", key)
			}
		}
	})
	if n := useful(t, stats()) - before; asked == 0 || n < asked*9/10 {
		t.Errorf("filters have spared %d tables for %d absent rows\n%s", n, asked, stats())
	}
	all := 0
	it = db.NewIteratorCF(grocksdb.NewDefaultReadOptions(), write)
	began := time.Now()
	for range 5 {
		for it.SeekToFirst(); it.Valid(); it.Next() {
			all++
		}
	}
	t.Logf("scan: %d records in %v", all, time.Since(began))
	if all != 5*len(rows[scan.CFWrite]) {
		t.Errorf("%d records, want %d", all, 5*len(rows[scan.CFWrite]))
	}
}

func useful(t *testing.T, stats string) int {
	t.Helper()
	n := 0
	for _, m := range regexp.MustCompile(
		`bloom\.filter\.(?:prefix\.)?useful COUNT : (\d+)`).FindAllStringSubmatch(stats, -1) {
		v, err := strconv.Atoi(m[1])
		if err != nil {
			t.Fatal(err)
		}
		n += v
	}
	return n
}

// openLikeTiKV opens a database for reading, with filters and TiKV's extractor for the write column
// family, and gives its statistics.
func openLikeTiKV(t *testing.T, dir string, names []string) (db *grocksdb.DB,
	write *grocksdb.ColumnFamilyHandle, stats func() string) {
	t.Helper()
	o := grocksdb.NewDefaultOptions()
	o.EnableStatistics()
	opts := make([]*grocksdb.Options, len(names))
	for i, n := range names {
		opts[i] = grocksdb.NewDefaultOptions()
		table := grocksdb.NewDefaultBlockBasedTableOptions()
		table.SetFilterPolicy(grocksdb.NewBloomFilter(10))
		if n == scan.CFWrite {
			table.SetWholeKeyFiltering(false)
			opts[i].SetPrefixExtractor(suffix{})
		}
		opts[i].SetBlockBasedTableFactory(table)
	}
	db, handles, err := grocksdb.OpenDbForReadOnlyColumnFamilies(o, dir, names, opts, false)
	if err != nil {
		t.Fatal(err)
	}
	for i, n := range names {
		if n == scan.CFWrite {
			write = handles[i]
		}
	}
	return db, write, o.GetStatisticsString
}
