package crash

import (
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/repair/clean"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/resets"
)

// inMounts tells the test binary that it runs in a mount namespace of its own.
const inMounts = "TIKV_REPAIR_TEST_MOUNTS"

// The same on real file systems: db/, raft-engine/ and a write-ahead log outside of the data
// directory are mounts. The kernel, not a test, says which links and renames cannot be.
func TestRealMounts(t *testing.T) {
	if os.Getenv(inMounts) == "" {
		again := exec.Command(os.Args[0], "-test.run=^TestRealMounts$", "-test.v")
		again.Env = append(os.Environ(), inMounts+"=1")
		again.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNS}
		if os.Geteuid() != 0 {
			again.SysProcAttr.Cloneflags |= syscall.CLONE_NEWUSER
			again.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}
			again.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}}
		}
		out, err := again.CombinedOutput()
		switch {
		case errors.Is(err, syscall.EPERM), errors.Is(err, syscall.EINVAL),
			strings.Contains(string(out), "cannot mount"):
			t.Skipf("this machine allows no private mounts: %v\n%s", err, out)
		case err != nil:
			t.Errorf("%v\n%s", err, out)
		}
		return
	}
	if err := syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, ""); err != nil {
		t.Fatalf("cannot mount: %v", err)
	}
	dir := filepath.Join(t.TempDir(), "data")
	m := &realStore{t: t, dir: dir, full: dir, wal: filepath.Join(t.TempDir(), "wal"),
		temp: filepath.Join(t.TempDir(), "temp")}
	for _, d := range []string{m.dir, m.dir + "/db", m.dir + "/raft-engine", m.wal} {
		must(t, os.MkdirAll(d, 0o755))
		if err := syscall.Mount("tmpfs", d, "tmpfs", 0, "size=32m"); err != nil {
			t.Fatalf("cannot mount: %v", err)
		}
		t.Cleanup(func() { must(t, syscall.Unmount(d, syscall.MNT_DETACH)) })
	}
	fixtures.CopyToDisk(t, withUnapplied(t, storeOf(t, "single-default", "/data")), dataDir, m.dir)
	logs, err := filepath.Glob(m.dir + "/db/*.log")
	must(t, err)
	for _, l := range logs {
		b, err := os.ReadFile(l)
		must(t, err)
		must(t, os.WriteFile(filepath.Join(m.wal, filepath.Base(l)), b, 0o644))
		must(t, os.Remove(l))
	}
	before := m.files()

	m.reset("")
	m.undo("after a reset", before)

	// A disk is full from some moment on, as if another program had filled it. undo and discard
	// work at once.
	for _, at := range []string{m.dir + "/db", m.dir, m.dir + "/raft-engine"} {
		m.full = at
		m.reset("")
		m.fill()
		m.undo(at+" is full after a reset", before)
		if at == m.dir+"/raft-engine" {
			continue // the new raft log is written before the first step with a name
		}
		err := m.reset("reading the new files back")
		if !errors.Is(err, syscall.ENOSPC) || !errors.Is(err, errs.ErrPartial) ||
			!strings.Contains(errs.Next(err), "MiB are needed") ||
			!strings.Contains(errs.Next(err), "tikv-repair inspect --space "+m.dir) {
			t.Errorf("%s is full: %v\nnext: %s", at, err, errs.Next(err))
		}
		m.undo(at+" is full", before)
	}
	m.full = m.dir

	// On a full disk, no repair begins.
	m.fill()
	err = m.reset("no step")
	if f, _ := engine.ReadFence(fsys.NewOS(), dir); f != nil || !errors.Is(err, errs.ErrIO) ||
		!strings.Contains(errs.Next(err), "MiB are needed, 0 MiB are free") {
		t.Errorf("reset on a full disk: %v\nnext: %s", err, errs.Next(err))
	}
	_, err = clean.Run(fsys.NewOS(), []string{dir}, clean.Options{Now: now,
		Overrides: m.overrides()})
	if !errors.Is(err, syscall.ENOSPC) || !strings.Contains(errs.Next(err), "1 MiB are needed") {
		t.Errorf("clean on a full disk: %v\nnext: %s", err, errs.Next(err))
	}
	m.free()
	must(t, os.RemoveAll(dir+"/tikv-repair"))

	m.reset("")
	m.fill()
	if _, err := undo.Discard(fsys.NewOS(), m.dir, m.undoFiles()); err != nil {
		t.Error(err)
	}
	m.free()
	for p := range m.files() {
		if strings.Contains(p, "tikv-repair") && !strings.Contains(p, "/tikv-repair.re") { // notes
			t.Errorf("%s is left after a discard", p)
		}
	}
}

// realStore is a store on several mounts.
type realStore struct {
	t        *testing.T
	dir, wal string
	temp     string // on a disk with free space
	full     string // the mount that fill fills
}

func (m *realStore) overrides() engine.Overrides { return engine.Overrides{WALDir: m.wal} }

func (m *realStore) undoFiles() undo.Options {
	// So little memory that the records of the write-ahead logs have to go to a disk.
	return undo.Options{Overrides: m.overrides(), Memory: 64 << 10, TempDir: m.temp,
		Force: resets.WithoutRows}
}

// files has the content of the store, and the names of what is in undo files.
func (m *realStore) files() map[string]string {
	m.t.Helper()
	out := map[string]string{}
	for _, root := range []string{m.dir, m.wal} {
		files, err := tree(fsys.NewOS(), root)
		must(m.t, err)
		for p, b := range files {
			out[filepath.Join(root, p)] = b
		}
	}
	return out
}

// reset rewinds the store. The disk is full from a step on, if one is named.
func (m *realStore) reset(fullAt string) error {
	m.t.Helper()
	o, safe := resets.Options{}, mvcc.TS(1)
	o.T, o.SafePoint = mvcc.TS(fixtures.Facts(m.t, "single-default").T2), &safe
	o.Now, o.Threads = now, 1
	o.Say = func(format string, _ ...any) {
		if format == fullAt {
			m.fill()
		}
	}
	so := scan.Options{Overrides: m.overrides()}
	res, err := resets.Run(context.Background(), fsys.NewOS(), m.dir, so, o)
	if fullAt == "" && (err != nil || res.State != commit.StateDone) {
		m.t.Fatalf("%v, next: %s", err, errs.Next(err))
	}
	return err
}

func (m *realStore) undo(label string, want map[string]string) {
	m.t.Helper()
	if _, err := undo.Undo(fsys.NewOS(), m.dir, m.undoFiles()); err != nil {
		m.t.Fatalf("%s: undo: %v\nnext: %s", label, err, errs.Next(err))
	}
	if _, err := undo.Discard(fsys.NewOS(), m.dir, m.undoFiles()); err != nil {
		m.t.Errorf("%s: discard: %v", label, err)
	}
	m.free()
	if d := differ(m.files(), want); d != "" {
		m.t.Errorf("%s: %s", label, d)
	}
}

// fill leaves no byte free.
func (m *realStore) fill() {
	f, err := os.Create(m.full + "/filler")
	must(m.t, err)
	if _, err := io.Copy(f, zeros{}); !errors.Is(err, syscall.ENOSPC) {
		m.t.Fatal(err)
	}
	must(m.t, f.Close())
}

func (m *realStore) free() { must(m.t, os.RemoveAll(m.full+"/filler")) }

type zeros struct{}

func (zeros) Read(p []byte) (int, error) { clear(p); return len(p), nil }
