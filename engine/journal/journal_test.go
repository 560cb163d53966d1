package journal

import (
	"errors"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// published makes a store with one file, CURRENT, and an edit that has replaced it.
func published(t *testing.T) (fsys.FS, *Tx) {
	t.Helper()
	fs := memfs.New(vfs.NewMem())
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	const current = "/data/db/CURRENT"
	must(fs.MkdirAll("/data/db", 0o755))
	must(fsys.WriteFileSync(fs, current, []byte("old\n"), ""))
	tx, err := Begin(fs, "/data", "p", "test", nil, []string{"/data/db"}, time.Unix(1, 0))
	must(err)
	f, err := tx.Create("/data/db/7.sst")
	must(err)
	must(f.Close())
	must(tx.Add("/data/db/7.sst", current))
	must(tx.Replace(current, []byte("new\n")))
	must(tx.Save(current))
	must(tx.Stage())
	must(tx.Publish())
	return fs, tx
}

// An earlier version wrote w5/db/... when the data directory was typed as ./w5, and /a/b/db/... for
// /a//b. It looked for the files below the data directory, or in the directory that was copied.
func TestUndoWithOlderJournals(t *testing.T) {
	for _, home := range []string{"", "w5/", "/a/b/"} {
		fs, tx := published(t)
		for _, p := range tx.J.paths() {
			*p = home + *p
		}
		if err := tx.saveJournal(); err != nil {
			t.Fatal(err)
		}
		tx, err := Open(fs, "/data", "p")
		if err != nil {
			t.Fatal(err)
		}
		if err := tx.Undo(nil); err != nil {
			t.Errorf("paths begin with %q: %v", home, err)
		}
		b, err := fsys.ReadFile(fs, "/data/db/CURRENT", fsys.LargeFile)
		if err != nil || string(b) != "old\n" {
			t.Errorf("paths begin with %q: CURRENT holds %q, %v", home, b, err)
		}
		if there, err := fsys.Exists(fs, "/data/db/7.sst"); err != nil || there {
			t.Errorf("paths begin with %q: the new table is there: %v, %v", home, there, err)
		}
	}
}

// A repair that never came to its fence has staged nothing: what is there belongs to the next one.
func TestUndoLeavesStagedFilesOfOthers(t *testing.T) {
	fs, tx := published(t)
	if err := tx.Finish(nil); err != nil {
		t.Fatal(err)
	}
	first, err := Begin(fs, "/data", "q", "test", nil, []string{"/data/db"}, time.Unix(2, 0))
	if err == nil {
		err = first.RemoveFence()
	}
	if err != nil {
		t.Fatal(err)
	}
	second, err := Begin(fs, "/data", "r", "test", nil, []string{"/data/db"}, time.Unix(3, 0))
	if err == nil {
		err = second.Replace("/data/db/CURRENT", []byte("newer\n"))
	}
	if err == nil {
		err = second.Stage()
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := first.Undo(nil); !errors.Is(err, errs.ErrPlanMismatch) {
		t.Errorf("undo in spite of the fence of another plan: %v", err)
	}
	if err := second.Publish(); err != nil {
		t.Error(err)
	}
}

// A run that was killed may have left a fence that a power failure can still undo. The next run
// makes it durable before it continues.
func TestFenceIsDurable(t *testing.T) {
	mem := vfs.NewCrashableMem()
	fs := memfs.New(mem)
	if err := fs.MkdirAll("/data/db", 0o755); err != nil {
		t.Fatal(err)
	}
	tx, err := Begin(fs, "/data", "p", "test", nil, []string{"/data/db"}, time.Unix(1, 0))
	if err != nil {
		t.Fatal(err)
	}
	mark, moved := "/data/"+engine.PanicMark, "/data/moved"
	if err := errors.Join(fs.Rename(mark, moved), fsys.SyncDir(fs, "/data"), fsys.SyncDir(fs, "/"),
		fs.Rename(moved, mark), tx.Fence()); err != nil {
		t.Fatal(err)
	}
	after := memfs.New(mem.CrashClone(vfs.CrashCloneCfg{}))
	if f, err := engine.ReadFence(after, "/data"); err != nil || f == nil || !f.Ours {
		t.Errorf("after a power failure: %+v, %v", f, err)
	}
}

func TestJournalStaysInItsDirectory(t *testing.T) {
	fs, tx := published(t)
	tx.J.Saved[0].Path = "../other/db/CURRENT"
	if err := tx.saveJournal(); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(fs, "/data", "p"); !errors.Is(err, errs.ErrCorrupt) {
		t.Errorf("a path outside of the data directory: %v", err)
	}
	dirs := []string{"elsewhere/db"}
	if _, err := Begin(fs, "data", "q", "test", nil, dirs, time.Unix(1, 0)); err == nil {
		t.Error("a relative path outside of the data directory is written down")
	}
}
