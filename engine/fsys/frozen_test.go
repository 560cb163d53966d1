package fsys

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
)

// engine plays a database that runs while its directory is frozen: each change writes a new table
// and a new log, names them in the MANIFEST, and deletes the old ones. The second number in each
// file is that of the version that has written it.
type engine struct {
	FS
	t       *testing.T
	ops     int
	at      []int // operations before which the database changes
	version int
}

func (e *engine) write(name, content string) {
	if err := WriteFileSync(e.FS, name, []byte(content), ""); err != nil {
		e.t.Fatal(err)
	}
}

func (e *engine) change() {
	old := e.version
	e.version++
	v := e.version
	e.write(fmt.Sprintf("/s/db/%06d.sst", 100+v), fmt.Sprint("table ", v))
	e.write(fmt.Sprintf("/s/db/%06d.log", 500+v), fmt.Sprint("log ", v))
	manifest, err := ReadFile(e.FS, "/s/db/MANIFEST-000001", LargeFile)
	if err != nil && v > 1 {
		e.t.Fatal(err)
	}
	e.write("/s/db/MANIFEST-000001", string(manifest)+fmt.Sprintf("%06d\n", v))
	// The log of the raft store has all versions. Its old files are deleted, too.
	e.write(fmt.Sprintf("/s/raft/%016d.raftlog", v), fmt.Sprint("raft ", v))
	for _, name := range []string{fmt.Sprintf("/s/db/%06d.sst", 100+old),
		fmt.Sprintf("/s/db/%06d.log", 500+old), fmt.Sprintf("/s/raft/%016d.raftlog", old)} {
		if err := e.Remove(name); err != nil && old > 0 {
			e.t.Fatal(err)
		}
	}
}

func (e *engine) step() {
	if e.ops++; slices.Contains(e.at, e.ops) {
		e.change()
	}
}

func (e *engine) Open(name string, o ...vfs.OpenOption) (vfs.File, error) {
	e.step()
	return e.FS.Open(name, o...)
}

func (e *engine) Stat(name string) (vfs.FileInfo, error) { e.step(); return e.FS.Stat(name) }

func (e *engine) List(name string) ([]string, error) { e.step(); return e.FS.List(name) }

func newEngine(t *testing.T, at ...int) *engine {
	e := &engine{FS: NewMem(vfs.NewMem()), t: t, at: at}
	for _, dir := range []string{"/s/db", "/s/raft"} {
		if err := e.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	e.write("/s/db/CURRENT", "MANIFEST-000001\n")
	e.change()
	return e
}

func never() error { return nil }

// The database changes before any operation, and again before any later one. What is frozen is
// always one whole version, and it stays readable.
func TestFreezeIsOneVersion(t *testing.T) {
	e := newEngine(t)
	if err := NewFrozen(e, []string{"/s"}, []string{"/s/raft"}).Take(never); err != nil {
		t.Fatal(err)
	}
	all := e.ops
	for first := 1; first <= all; first++ {
		for second := first + 1; second <= 2*all; second++ {
			e := newEngine(t, first, second)
			f := NewFrozen(e, []string{"/s"}, []string{"/s/raft"})
			if err := f.Take(never); err != nil {
				t.Fatal(err)
			}
			e.change()
			read := func(name string) string {
				b, err := ReadFile(f, name, LargeFile)
				if err != nil {
					t.Errorf("changes at %d and %d: %v", first, second, err)
				}
				return string(b)
			}
			lines := strings.Fields(read("/s/db/MANIFEST-000001"))
			v := 0
			if _, err := fmt.Sscan(strings.TrimLeft(lines[len(lines)-1], "0"), &v); err != nil {
				t.Fatal(err)
			}
			got := read(fmt.Sprintf("/s/db/%06d.sst", 100+v)) + ", " +
				read(fmt.Sprintf("/s/db/%06d.log", 500+v)) + ", " +
				read(fmt.Sprintf("/s/raft/%016d.raftlog", v))
			if want := fmt.Sprintf("table %d, log %d, raft %d", v, v, v); got != want {
				t.Errorf("changes at %d and %d: %s, want %s", first, second, got, want)
			}
			if err := f.Close(); err != nil {
				t.Error(err)
			}
		}
	}
}

// A file that grows ends where it ended, nothing can be written, and all else is as it is.
func TestFrozenFiles(t *testing.T) {
	fs, dir := NewOS(), t.TempDir()
	store, other := fs.PathJoin(dir, "store"), fs.PathJoin(dir, "other")
	log := fs.PathJoin(store, "000005.log")
	raft := fs.PathJoin(store, "0000000000000007.raftlog")
	if err := fs.MkdirAll(store, 0o755); err != nil {
		t.Fatal(err)
	}
	write := func(name, content string) {
		t.Helper()
		if err := os.WriteFile(name, []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	write(log, "old")
	write(raft, "old"+strings.Repeat("\x00", 1<<20))
	write(other, "old")
	f := NewFrozen(fs, []string{store}, nil)
	if err := f.Take(never); err != nil {
		t.Fatal(err)
	}
	write(log, "old and new")
	write(raft, "old and new")
	write(other, "new")
	write(fs.PathJoin(store, "000006.log"), "new")
	for name, want := range map[string]string{log: "old", raft: "old", other: "new"} {
		b, err := ReadFile(f, name, LargeFile)
		st, serr := f.Stat(name)
		if err != nil || serr != nil || strings.TrimRight(string(b), "\x00") != want ||
			st.Size() != int64(len(b)) {
			t.Errorf("%s has %.20q, %v, %v", name, b, err, serr)
		}
	}
	names, err := f.List(store)
	if want := []string{"000005.log", "0000000000000007.raftlog"}; err != nil ||
		!slices.Equal(slices.Sorted(slices.Values(names)), slices.Sorted(slices.Values(want))) {
		t.Errorf("%s has %v, %v", store, names, err)
	}
	if _, err := f.Open(fs.PathJoin(store, "000006.log")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a new file: %v", err)
	}
	if _, err := f.Open(""); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a file without a name: %v", err)
	}
	_, create := f.Create(log, DiskWriteCategory)
	_, open := f.OpenReadWrite(log, DiskWriteCategory)
	for i, err := range []error{create, open, f.Remove(log), f.RemoveAll(store),
		f.Rename(other, log), f.Link(log, other+"2"), f.MkdirAll(log+"/a", 0o755),
		f.Truncate(log, 0)} {
		if !errors.Is(err, errs.ErrInUse) {
			t.Errorf("write %d: %v", i, err)
		}
	}
	if err := f.Close(); err != nil {
		t.Error(err)
	}
}
