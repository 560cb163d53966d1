package rebuild_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	oracle "github.com/tikv-repair/tikv-repair/tests/oracle/rocksdb"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// content is what a reader finds in all column families.
func content(t testing.TB, fs fsys.FS, dir string, use rocks.ManifestUse) map[string]string {
	t.Helper()
	s, err := scan.Open(fs, dir, scan.Options{NoRaft: true, Manifest: use})
	must(t, err)
	out := map[string]string{}
	for _, name := range s.DB.Names() {
		v, err := s.DB.CF(name).NewStream(nil, nil, nil)
		must(t, err)
		for ok := v.First(); ok; ok = v.Next() {
			out[fmt.Sprintf("%s %X", name, v.User())] = fmt.Sprintf("%s %X", v.Kind(), v.Value())
		}
		must(t, v.Err())
		v.Close()
	}
	for _, v := range s.DB.SelfCheck(nil) {
		t.Errorf("%s: %s", dir, v)
	}
	must(t, s.Close())
	return out
}

func same(t testing.TB, what string, got, want map[string]string) {
	t.Helper()
	n := 0
	for k, v := range want {
		if got[k] != v {
			if n++; n < 5 {
				t.Errorf("%s: %.120s is %.60q, want %.60q", what, k, got[k], v)
			}
		}
	}
	for k, v := range got {
		if _, ok := want[k]; !ok {
			if n++; n < 5 {
				t.Errorf("%s: %.120s is %.60q, want nothing", what, k, v)
			}
		}
	}
	if n > 0 {
		t.Errorf("%s: %d of %d records differ", what, n, len(want))
	}
}

var stores = []string{"single-levels", "single-default", "single-lz4-ranges", "single-clean-stop",
	"v857-levels", "multi3-lagging", "multi3-ingest", "ingest-tail", "multi3-lost2"}

// withoutManifest deletes CURRENT and all MANIFESTs.
func withoutManifest(t testing.TB, fs vfs.FS, db string) {
	t.Helper()
	names, err := fs.List(db)
	must(t, err)
	for _, n := range names {
		if n == "CURRENT" || strings.HasPrefix(n, "MANIFEST") {
			must(t, fs.Remove(db+"/"+n))
		}
	}
}

// Without any MANIFEST, readers find the same data as before.
func TestWithoutManifest(t *testing.T) {
	for _, name := range fixtures.Some(3, stores) {
		for _, dir := range fixtures.Stores(t, name) {
			mem := fixtures.Mem(t, name)
			want := content(t, memfs.New(mem), dir, rocks.ManifestNeeded)
			got := content(t, memfs.New(mem), dir, rocks.ManifestIgnored)
			same(t, name+dir+", ignored", got, want)
			withoutManifest(t, mem, dir+"/db")
			got = content(t, memfs.New(mem), dir, rocks.ManifestMended)
			same(t, name+dir+", deleted", got, want)
		}
	}
}

// RocksDB deletes rows and compacts. Then the MANIFEST is lost, and one of the old tables is still
// there, or all of them. The deleted rows do not come back, unless a message says so: in this
// column family, a missing record does not show a deletion.
func TestReplacedTablesStayOut(t *testing.T) {
	fs := fsys.NewOS()
	for _, name := range []string{"v857-levels", "single-levels"} {
		dir := fixtures.Dir(t, name) + "/data"
		db := dir + "/db"
		s, err := scan.Open(fs, dir, scan.Options{NoRaft: true})
		must(t, err)
		var keys [][]byte
		v, err := s.DB.CF(scan.CFWrite).NewStream([]byte{'z'}, nil, nil)
		must(t, err)
		for ok := v.First(); ok; ok = v.Next() {
			keys = append(keys, bytes.Clone(v.User()))
		}
		must(t, v.Err())
		v.Close()
		must(t, s.Close())
		gone := [][]byte{keys[0], keys[len(keys)/3], keys[len(keys)/3+1], keys[len(keys)-1]}
		oracle.LDBDelete(t, db, scan.CFWrite, gone...)
		aside := t.TempDir()
		old, err := filepath.Glob(db + "/*.sst")
		must(t, err)
		for _, p := range old {
			must(t, os.Link(p, filepath.Join(aside, filepath.Base(p))))
		}
		oracle.LDBCompact(t, db, scan.CFWrite, 1<<20)
		want := content(t, fs, dir, rocks.ManifestNeeded)
		withoutManifest(t, vfs.Default, db)
		compare := func(with string) {
			got := content(t, fs, dir, rocks.ManifestMended)
			s, err := scan.Open(fs, dir, scan.Options{NoRaft: true, Manifest: rocks.ManifestMended})
			must(t, err)
			if len(s.DB.Rebuilt.Unfinished) > 0 {
				for _, k := range gone {
					delete(got, fmt.Sprintf("%s %X", scan.CFWrite, k))
				}
			}
			must(t, s.Close())
			same(t, name+" with "+with, got, want)
		}
		back := 0
		restore := func(p string) (again bool) {
			err := os.Link(filepath.Join(aside, filepath.Base(p)), p)
			if err != nil && !errors.Is(err, os.ErrExist) {
				t.Fatal(err)
			}
			return err == nil
		}
		for _, p := range old {
			if restore(p) {
				back++
				compare("the old " + filepath.Base(p))
				must(t, os.Remove(p))
			}
		}
		for _, p := range old {
			restore(p)
		}
		compare("all old tables")
		if back == 0 {
			t.Errorf("%s: the compaction replaced no table", name)
		}
	}
}

// The process is killed while it compacts: some new tables are complete, the last one is not. The
// old tables count.
func TestUnfinishedCompaction(t *testing.T) {
	fs := fsys.NewOS()
	dir := fixtures.Dir(t, "single-levels") + "/data"
	db := dir + "/db"
	oracle.LDBDelete(t, db, scan.CFWrite, []byte("zz")) // RocksDB writes its logs into tables
	want := content(t, fs, dir, rocks.ManifestNeeded)
	tables := func() []string {
		names, err := filepath.Glob(db + "/*.sst")
		must(t, err)
		return names
	}
	old, aside := tables(), t.TempDir()
	for _, p := range old {
		must(t, os.Link(p, filepath.Join(aside, filepath.Base(p))))
	}
	oracle.LDBCompact(t, db, scan.CFWrite, 30_000)
	made := slices.DeleteFunc(tables(), func(p string) bool { return slices.Contains(old, p) })
	if len(made) < 3 {
		t.Fatalf("the compaction made %d tables", len(made))
	}
	for _, p := range old {
		if err := os.Link(filepath.Join(aside, filepath.Base(p)), p); !errors.Is(err, os.ErrExist) {
			must(t, err)
		}
	}
	must(t, os.Truncate(made[len(made)-1], 5000))
	log, err := os.ReadFile(db + "/LOG")
	must(t, err)
	lines := slices.DeleteFunc(strings.SplitAfter(string(log), "\n"), func(l string) bool {
		return strings.Contains(l, "compaction_finished") || strings.Contains(l, "file_deletion")
	})
	must(t, os.WriteFile(db+"/LOG", []byte(strings.Join(lines, "")), 0o600))
	withoutManifest(t, vfs.Default, db)
	same(t, "unfinished", content(t, fs, dir, rocks.ManifestMended), want)
}
