package engine_test

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

var (
	writtenFiles = []string{"LOCK", "db/000005.log", "db/LOCK", "db/MANIFEST-000004",
		"db/titandb/LOCK", "db/titandb/MANIFEST-000003", "file.dict", "hot-region/LOCK",
		"hot-region/LOG", "last_tikv.toml", "member/snap/db", "member/wal/0.tmp",
		"member/wal/0000000000000000-0000000000000000.wal", "raft-engine/0000000000000001.raftlog",
		"raft-engine/0000000000000001.raftlog.reserved", "raft-engine/0000000000000002.raftlog",
		"raft-engine/0000000000000002.rewrite", "raft-engine/LOCK", "rocksdb.info"}
	constantFiles = []string{"db/000007.sst", "db/OPTIONS-000011", "db/titandb/000002.blob",
		"raft-engine/0000000000000001.rewrite", "space_placeholder_file", "backup.tar",
		"rocksdb-2026-01-02T03-04-05.678.info", "member/snap/0000000000000002-0000000000000009.snap"}
)

// makeFiles returns a directory whose files contain their names.
func makeFiles(t *testing.T) string {
	dir := filepath.Join(t.TempDir(), "original")
	for _, name := range slices.Concat(writtenFiles, constantFiles) {
		path := filepath.Join(dir, name)
		check(t, os.MkdirAll(filepath.Dir(path), 0o755))
		check(t, os.WriteFile(path, []byte(name), 0o640))
	}
	return dir
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func statOf(t *testing.T, dir, name string) fs.FileInfo {
	t.Helper()
	info, err := os.Stat(filepath.Join(dir, name))
	check(t, err)
	return info
}

func TestUnshareCopiesOnlyWhatServersWrite(t *testing.T) {
	for _, c := range []struct {
		flag   string
		isCopy bool
	}{{"-al", false}, {"-al", true}, {"-as", true}} {
		dir := makeFiles(t)
		other := dir + "-copy"
		check(t, exec.Command("cp", c.flag, dir, other).Run())
		if c.isCopy {
			dir, other = other, dir
		}
		check(t, engine.Unshare(fsys.NewOS(), dir, nil))
		for _, name := range slices.Concat(writtenFiles, constantFiles) {
			ours, theirs := statOf(t, dir, name), statOf(t, other, name)
			content, err := os.ReadFile(filepath.Join(dir, name))
			check(t, err)
			if os.SameFile(ours, theirs) != slices.Contains(constantFiles, name) {
				t.Errorf("%+v: %s is shared: %t", c, name, os.SameFile(ours, theirs))
			}
			if string(content) != name || ours.Mode() != theirs.Mode() ||
				!ours.ModTime().Equal(theirs.ModTime()) {
				t.Errorf("%+v: %s has %q, %v, %v", c, name, content, ours.Mode(), ours.ModTime())
			}
		}
	}
}

func TestOwnLinksAreNoLinkedCopy(t *testing.T) {
	const log = "raft-engine/0000000000000001.raftlog"
	dir := makeFiles(t)
	count := func() int {
		linked, err := engine.FindLinked(fsys.NewOS(), dir, nil)
		check(t, err)
		return len(linked)
	}
	saved := filepath.Join(dir, "tikv-repair/id/files", log)
	check(t, os.MkdirAll(filepath.Dir(saved), 0o755))
	check(t, os.Link(filepath.Join(dir, log), saved))
	// The operator has moved a file off a full disk.
	moved, wal := filepath.Join(t.TempDir(), "000005.log"), filepath.Join(dir, "db/000005.log")
	check(t, os.Rename(wal, moved))
	check(t, os.Symlink(moved, wal))
	if n := count(); n != 0 {
		t.Errorf("%d files count as linked", n)
	}
	check(t, os.Link(saved, dir+"-log"))
	if n := count(); n != 1 {
		t.Errorf("%d files count as linked, and one has a third name", n)
	}
}
