// Package mend damages real store directories in every way that operators report, and holds
// what mend makes of them to its promise: TiKV starts, and what is left is what was there.
package mend_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/regionedit"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/edits"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/mends"
)

var now = time.Unix(1_800_000_000, 0)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// store is one store directory of a fixture.
type store struct{ name, dir string }

var stores = []store{{"single-levels", "/data"}, {"single-default", "/data"},
	{"single-clean-stop", "/data"}, {"single-lz4-ranges", "/data"}, {"single-titan", "/data"},
	{"single-raftdb", "/data"}, {"v857-levels", "/data"}, {"raw-v1", "/data"}, {"raw-v2", "/data"},
	{"multi4-dr-learner", "/store3"},
	{"multi3-lost2", "/store1"}, {"multi3-lagging", "/store0"},
	{"single-levels" + fixtures.Encrypted, "/data"}}

// damage is one way to damage a store.
type damage struct {
	name string
	// do damages the store. It returns false if the store has no such file.
	do func(t testing.TB, w *world) bool
	// whole: nothing may be lost.
	whole bool
}

// world is a store in memory.
type world struct {
	store
	mem *vfs.MemFS
}

func (w *world) path(p string) string { return w.dir + "/" + p }

// files lists the files of a directory with an ending, sorted by name.
func (w *world) files(t testing.TB, dir, ending string) (out []string) {
	t.Helper()
	names, err := w.mem.List(w.path(dir))
	if err != nil {
		return nil
	}
	for _, n := range names {
		if strings.HasSuffix(n, ending) {
			out = append(out, w.path(dir+"/"+n))
		}
	}
	slices.Sort(out)
	return out
}

// options returns the OPTIONS files of the database, the newest first.
func (w *world) options(t testing.TB) []string {
	all := slices.DeleteFunc(w.files(t, "db", ""), func(f string) bool {
		return !strings.Contains(f, "/OPTIONS-")
	})
	slices.Reverse(all)
	return all
}

// edit replaces the content of a file.
func (w *world) edit(t testing.TB, path string, change func([]byte) []byte) bool {
	t.Helper()
	b, err := fsys.ReadFile(fixtures.Disk(w.mem), path, fsys.LargeFile)
	must(t, err)
	if len(b) < 100 && !strings.HasSuffix(path, "CURRENT") {
		return false
	}
	must(t, fsys.WriteFileSync(fixtures.Disk(w.mem), path, change(b), ""))
	return true
}

// table returns the largest table of a column family; "" if there is none.
func (w *world) table(t testing.TB, cf string) string {
	t.Helper()
	s, err := scan.Open(fixtures.Disk(w.mem), w.dir, scan.Options{})
	must(t, err)
	defer s.Close()
	path, size := "", uint64(0)
	for _, f := range s.DB.CF(cf).Files() {
		if f.Size > size {
			path, size = s.DB.TablePath(f.Number), f.Size
		}
	}
	return path
}

func flip(share float64) func([]byte) []byte {
	return func(b []byte) []byte {
		b[int(float64(len(b))*share)] ^= 0x55
		return b
	}
}

func cut(share float64) func([]byte) []byte {
	return func(b []byte) []byte { return b[:int(float64(len(b))*share)] }
}

func set(text string) func([]byte) []byte { return func([]byte) []byte { return []byte(text) } }

// inFile damages one file, by an ending: the newest one, or with old the oldest.
func inFile(dir, ending string, old bool,
	change func([]byte) []byte) func(testing.TB, *world) bool {
	return func(t testing.TB, w *world) bool {
		files := w.files(t, dir, ending)
		switch {
		case len(files) == 0 || old && len(files) < 2:
			return false
		case old:
			return w.edit(t, files[0], change)
		}
		return w.edit(t, files[len(files)-1], change)
	}
}

func inTable(cf string, change func([]byte) []byte) func(testing.TB, *world) bool {
	return func(t testing.TB, w *world) bool {
		path := w.table(t, cf)
		if path == "" {
			return false
		}
		if change == nil {
			must(t, w.mem.Remove(path))
			return true
		}
		return w.edit(t, path, change)
	}
}

func remove(dir, part string) func(testing.TB, *world) bool {
	return func(t testing.TB, w *world) bool {
		names, err := w.mem.List(w.path(dir))
		if err != nil {
			return false
		}
		n := 0
		for _, name := range names {
			if strings.Contains(name, part) {
				must(t, w.mem.Remove(w.path(dir+"/"+name)))
				n++
			}
		}
		return n > 0
	}
}

var damages = []damage{
	{"CURRENT is missing", remove("db", "CURRENT"), true},
	{"CURRENT is empty", inFile("db", "CURRENT", false, set("")), true},
	{"CURRENT is garbage", inFile("db", "CURRENT", false, set("\xff\x00\xfe")), true},
	{"CURRENT names no file", inFile("db", "CURRENT", false, set("MANIFEST-999999\n")), true},
	{"MANIFEST is missing", remove("db", "MANIFEST"), true},
	{"MANIFEST is damaged", func(t testing.TB, w *world) bool {
		return w.edit(t, w.files(t, "db", "")[slices.IndexFunc(w.files(t, "db", ""),
			func(f string) bool { return strings.Contains(f, "MANIFEST") })], flip(0.5))
	}, true},
	{"the newest OPTIONS file is empty", func(t testing.TB, w *world) bool {
		return w.edit(t, w.options(t)[0], set(""))
	}, true},
	{"all OPTIONS files are cut", func(t testing.TB, w *world) bool {
		for _, path := range w.options(t) {
			w.edit(t, path, set("[Version]"))
		}
		return true
	}, true},
	{"the OPTIONS files are missing", remove("db", "OPTIONS"), true},
	{"the raft database has no OPTIONS file", remove("raft", "OPTIONS"), true},
	{"a block of a write table", inTable(scan.CFWrite, flip(0.3)), false},
	{"a block of a default table", inTable(scan.CFDefault, flip(0.7)), false},
	{"the footer of a table", inTable(scan.CFWrite, flip(0.9999)), false},
	{"the end of a table is missing", inTable(scan.CFWrite, func(b []byte) []byte {
		return b[:len(b)-900] // footer, properties and index
	}), true},
	{"a table is missing", inTable(scan.CFWrite, nil), false},
	{"a table is too short", inTable(scan.CFWrite, cut(0.6)), false},
	{"the lock table is missing", inTable(scan.CFLock, nil), false},
	{"the newest log is damaged", inFile("db", ".log", false, flip(0.5)), false},
	{"the newest log is short", inFile("db", ".log", false, cut(0.5)), false},
	{"the oldest log is damaged", inFile("db", ".log", true, flip(0.5)), false},
	{"the oldest log is short", inFile("db", ".log", true, cut(0.5)), false},
	{"the raft log is damaged early", inFile("raft-engine", ".raftlog", false, flip(0.01)), false},
	{"the raft log has no header", inFile("raft-engine", ".raftlog", false, flip(0)), false},
	{"the raft log is cut", inFile("raft-engine", ".raftlog", false, cut(0.01)), false},
	{"the raft database has no CURRENT", remove("raft", "CURRENT"), true},
	{"the raft database has no MANIFEST", remove("raft", "MANIFEST"), true},
	{"the log of the raft database is damaged", inFile("raft", ".log", false, flip(0.3)), false},
	{"the log of the raft database is short", inFile("raft", ".log", false, cut(0.6)), false},
	{"a table of the raft database is damaged", inFile("raft", ".sst", false, flip(0.4)), false},
	{"a table of the raft database is missing", remove("raft", ".sst"), false},
	{"the raft log is gone", remove("raft-engine", ".r"), false},
	{"Titan's MANIFEST is missing", remove("db/titandb", "MANIFEST"), true},
	{"Titan's CURRENT is missing", remove("db/titandb", "CURRENT"), true},
	{"Titan's files are gone", remove("db/titandb", ""), false},
	{"a blob file is missing", remove("db/titandb", "8.blob"), false},
	{"a blob file is damaged", inFile("db/titandb", ".blob", false, flip(0.6)), false},
	{"a blob file is short", inFile("db/titandb", ".blob", true, cut(0.4)), false},
}

// Every damage in every store: mend makes the store start again, loses nothing that can be read,
// and undo gives the damaged files back.
func TestMend(t *testing.T) {
	fixtures.Long(t)
	for i, s := range stores {
		t.Run(s.name, func(t *testing.T) {
			whole := &world{s, fixtures.Mem(t, s.name)}
			before := whole.started(t).records(t)
			for j, d := range damages {
				if !fixtures.Takes(i+j, 3) {
					continue
				}
				w := &world{s, fixtures.Mem(t, s.name)}
				if !d.do(t, w) {
					continue
				}
				t.Run(strings.ReplaceAll(d.name, " ", "-"), func(t *testing.T) {
					w.mended(t, d, before)
				})
			}
		})
	}
}

func (w *world) mended(t *testing.T, d damage, before map[string]string) {
	damaged := fixtures.Tree(t, w.mem, w.dir, journal.UndoRoot)
	fs := fixtures.Disk(w.mem)
	raftLost := strings.Contains(d.name, "gone")
	res, err := mends.Run(t.Context(), fs, w.dir,
		mends.Options{Others: plan.OthersLost, RaftLost: raftLost})
	if err != nil {
		t.Fatalf("%v\nnext: %s", err, errs.Next(err))
	}
	if res.State == commit.StateUnchanged && d.whole {
		t.Error("the damage was not found")
	}
	// What the write-ahead log lost may still be in the raft logs: TiKV applies them.
	after := w.started(t).records(t)
	gone := 0
	for k, v := range before {
		if after[k] != v {
			gone++
			if d.whole {
				t.Errorf("%.150s is %.40q, was %.40q", k, after[k], v)
			}
		}
	}
	for k := range after {
		// Without the end of a log, locks and rollback records are back that were deleted later.
		if _, ok := before[k]; !ok && !strings.Contains(d.name, " log is ") {
			t.Errorf("there was no record %.100s", k)
		}
	}
	lost := []string{}
	for _, p := range res.Lost {
		lost = append(lost, p.Name)
	}
	t.Logf("%s, %d regions, %d of %d records are gone, named: %s", res.State, len(res.Lines), gone,
		len(before), strings.Join(slices.Compact(lost), " "))
	if gone > 0 && (d.whole || len(lost)+len(res.Lines) == 0) {
		t.Errorf("%d records are gone, and %v is said", gone, lost)
	}
	w.sound(t)
	if res.State == commit.StateUnchanged {
		return
	}
	_, err = undo.Undo(fs, w.dir, undo.Options{})
	if err != nil {
		t.Fatalf("undo: %v\nnext: %s", err, errs.Next(err))
	}
	fixtures.SameTree(t, "undo", fixtures.Tree(t, w.mem, w.dir, journal.UndoRoot), damaged)
}

func (w *world) clone(t testing.TB) *world {
	t.Helper()
	n := &world{w.store, vfs.NewMem()}
	must(t, fixtures.ClonePath(w.mem, n.mem, w.dir))
	return n
}

// started is the store after its raft logs are applied, as TiKV does when it starts.
func (w *world) started(t testing.TB) *world {
	t.Helper()
	n := w.clone(t)
	_, err := edits.Regions(t.Context(), fixtures.Disk(n.mem), w.dir, scan.Options{},
		regionedit.Options{Command: regionedit.ApplyTail, Now: now.Add(time.Hour), Threads: 2,
			Force: map[string]bool{"tail-stops": true, "multi-store": true, "not-committed": true}})
	must(t, err)
	return n
}

// records are all records of the data column families.
func (w *world) records(t testing.TB) map[string]string {
	t.Helper()
	s, err := scan.Open(fixtures.Disk(w.mem), w.dir, scan.Options{})
	must(t, err)
	defer s.Close()
	out := map[string]string{}
	for _, cf := range []string{scan.CFDefault, scan.CFLock, scan.CFWrite} {
		v, err := s.DB.CF(cf).NewStream(nil, nil, nil)
		must(t, err)
		for ok := v.First(); ok; ok = v.Next() {
			value, err := s.Value(cf, v.Kind(), v.User(), v.Value()) // it may lie in a blob file
			must(t, err)
			out[fmt.Sprintf("%s %X", cf, v.User())] = string(value)
		}
		must(t, v.Err())
		must(t, v.Close())
	}
	return out
}

// sound wants check to find nothing that keeps TiKV from starting or a client from reading.
func (w *world) sound(t testing.TB) {
	t.Helper()
	res, err := check.Check(t.Context(), fixtures.Disk(w.mem), w.dir,
		check.CheckOptions{Threads: 2})
	must(t, err)
	for _, p := range res.Problems {
		if p.Severity() >= problem.Error {
			t.Errorf("check says %s, %s: %s", p.Name(), p.Where(), problem.What(p))
		}
	}
}

// Without Titan's directory, every large value looks lost. It may just be elsewhere, so mend asks.
func TestTitanElsewhere(t *testing.T) {
	w := &world{store{"single-titan", "/data"}, fixtures.Mem(t, "single-titan")}
	must(t, w.mem.RemoveAll(w.path("db/titandb")))
	_, err := mends.Run(t.Context(), fixtures.Disk(w.mem), w.dir,
		mends.Options{Others: plan.OthersLost})
	if next := errs.Next(err); !strings.Contains(next, "--titan-dir") {
		t.Fatalf("%v\nnext: %s", err, next)
	}
}
