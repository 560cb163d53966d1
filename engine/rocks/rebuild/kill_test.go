package rebuild_test

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/maphash"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/rebuild"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	oracle "github.com/tikv-repair/tikv-repair/tests/oracle/rocksdb"
)

// kills returns the numbers of the databases that TestKilledRocksDB kills: "300" for the first 300,
// "1000-1300" for others.
func kills(t testing.TB) (from, to int) {
	s := cmp.Or(os.Getenv("TIKV_REPAIR_KILLS"), "12")
	first, last, ok := strings.Cut(s, "-")
	if !ok {
		first, last = "0", s
	}
	from, err := strconv.Atoi(first)
	must(t, err)
	to, err = strconv.Atoi(last)
	must(t, err)
	return from, to
}

// RocksDB is killed while it compacts. Without its MANIFEST, the tables still give all rows, with
// and without the info log. If a deleted row or an old value may be back, the report names a table
// with its key.
func TestKilledRocksDB(t *testing.T) {
	from, to := kills(t)
	for i := from; i < to; i++ {
		t.Run(strconv.Itoa(i), func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "db")
			what := kill(t, dir, i)
			want, _ := rowsOf(t, dir, rocks.ManifestNeeded)
			before := filepath.Join(t.TempDir(), "before")
			must(t, os.CopyFS(before, os.DirFS(dir)))
			withoutManifest(t, vfs.Default, dir)
			if i/3%2 == 0 {
				what += ", without the info log"
				logs, err := filepath.Glob(filepath.Join(dir, "LOG*"))
				must(t, err)
				for _, l := range logs {
					must(t, os.Remove(l))
				}
			}
			got, db := rowsOf(t, dir, rocks.ManifestMended)
			r := db.Rebuilt
			doubts := slices.Concat(r.Unsure, r.Unfinished)
			missing, old, back, silent := 0, 0, 0, 0
			for k, v := range want {
				if w, ok := got[k]; !ok {
					missing++
				} else if v != w {
					old++
					silent += count(!named(doubts, k))
				}
			}
			for k := range got {
				if _, ok := want[k]; !ok {
					back++
					silent += count(!named(doubts, k))
				}
			}
			t.Logf("%s: %d rows, %d missing, %d old, %d back; %d tables live, %d replaced, "+
				"%d unfinished, %d unsure, %d unreadable", what, len(want), missing, old, back,
				r.Tables, len(r.Replaced), len(r.Unfinished), len(r.Unsure), len(r.Unreadable))
			if missing+silent > 0 || 100*(old+back) > len(want) {
				t.Errorf("rows are lost, or %d wrong ones are not named; go test -artifacts keeps "+
					"the database", silent)
				must(t, os.CopyFS(filepath.Join(t.ArtifactDir(), "db"), os.DirFS(before)))
			}
		})
	}
}

func count(b bool) int {
	if b {
		return 1
	}
	return 0
}

// kill makes a database of the kind i, and says which one it is.
func kill(t testing.TB, dir string, i int) (what string) {
	t.Helper()
	rnd := rand.New(rand.NewPCG(uint64(i), 0))
	args := []string{"--benchmarks=fillrandom,overwrite,overwrite"}
	table := 30 + rnd.Uint64N(300)
	what = "small tables"
	if i%4 == 3 {
		what = "large tables"
		args = append(args, "--write_buffer_size=4194304", "--target_file_size_base=1048576",
			"--max_bytes_for_level_base=16777216")
		table = 20 + rnd.Uint64N(40)
	}
	if i/4%2 == 1 {
		what += ", with deletions"
		args = append(args, "--num=60000", "--benchmarks=fillrandom,deleterandom,overwrite,"+
			"deleterandom,overwrite,deleterandom,overwrite,deleterandom,overwrite")
	}
	held, begin := map[string]string{}, rnd.Uint64N(table) // of the read
	reached := func(n uint64) bool {
		if i%3 == 2 && n > begin && len(held) == 0 {
			if held = hold(t, dir); len(held) > 0 {
				what += ", under a long read"
			}
		}
		return n >= table
	}
	oracle.BenchKilled(t, dir, reached, args...)
	if i/8%2 == 1 {
		what += ", with an ingested one"
		ingest(t, rnd, dir)
		more := 20 + rnd.Uint64N(100)
		held, begin = map[string]string{}, table+rnd.Uint64N(more) // reads end with their process
		table += more
		oracle.BenchKilled(t, dir, reached, append(args, "--use_existing_db=1",
			"--benchmarks=overwrite,overwrite")...)
	}
	for path, kept := range held {
		if err := os.Link(kept, path); err != nil && !errors.Is(err, os.ErrExist) {
			t.Fatal(err)
		}
	}
	return what
}

// hold keeps the tables of the current version, as a read does while it runs: RocksDB deletes them
// only afterwards. The result has a second name for each of them.
func hold(t testing.TB, db string) map[string]string {
	t.Helper()
	for range 100 {
		s, err := manifest.Load(fsys.NewOS(), db)
		if err != nil {
			continue // the MANIFEST is just being written
		}
		aside, held := t.TempDir(), map[string]string{}
		for _, f := range slices.Concat(s.CFs[0].Levels[:]...) {
			name := manifest.TableName(f.Number)
			path, kept := filepath.Join(db, name), filepath.Join(aside, name)
			if err = os.Link(path, kept); err != nil {
				break // a compaction has just replaced the table
			}
			held[path] = kept
		}
		if err == nil {
			return held
		}
	}
	t.Log("no version could be held")
	return map[string]string{}
}

// ingest adds rows to a closed database, as a table that was made for ingestion.
func ingest(t testing.TB, rnd *rand.Rand, db string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "ingest.sst")
	f, err := vfs.Default.Create(path, vfs.WriteCategoryUnspecified)
	must(t, err)
	w := sst.NewWriter(f, sst.WriterOptions{External: true, CFID: sst.NoCF})
	first, step := rnd.IntN(300000), 1+rnd.IntN(20)
	for i := range 2000 {
		// db_bench has such keys, too
		key := append(binary.BigEndian.AppendUint64(nil, uint64(first+i*step)), "00000000"...)
		must(t, w.Add(ikey.Key{User: key, Kind: ikey.KindPut}, fmt.Appendf(nil, "row %d", i)))
	}
	_, err = w.Finish()
	must(t, err)
	must(t, f.Close())
	oracle.Ingest(t, db, path)
}

var seed = maphash.MakeSeed()

// rowsOf reads a database with one column family. It returns the hashes of the values.
func rowsOf(t testing.TB, dir string, use rocks.ManifestUse) (map[string]uint64, *rocks.DB) {
	t.Helper()
	db, err := rocks.Open(fsys.NewOS(), dir, rocks.Options{Manifest: use,
		Rebuild: rebuild.Options{Families: []string{"default"},
			Family: func(_, _ []byte) string { return "default" }}})
	must(t, err)
	defer db.Close()
	out := map[string]uint64{}
	s, err := db.CF("default").NewStream(nil, nil, nil)
	must(t, err)
	defer s.Close()
	for ok := s.First(); ok; ok = s.Next() {
		out[string(s.User())] = maphash.Bytes(seed, s.Value())
	}
	must(t, s.Err())
	return out, db
}
