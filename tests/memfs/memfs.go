// Package memfs lets tests run the program on a file system in memory.
package memfs

import (
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// memFS adds the missing operations to a file system in memory.
type memFS struct{ vfs.FS }

// New makes an FS of a pebble file system that has no kernel behind it: vfs.MemFS, or errorfs
// over one. Locks and attributes do not exist there.
func New(fs vfs.FS) fsys.FS { return memFS{fs} }

func (m memFS) Unwrap() vfs.FS { return m.FS }

func (m memFS) LockFile(name string, _ fsys.LockKind, _ fsys.LockMode) (io.Closer, error) {
	if _, err := m.Stat(name); err != nil {
		return nil, errs.IO("lock", name, err)
	}
	return io.NopCloser(nil), nil
}

func (m memFS) CopyAttrs(name, like string) error {
	for _, n := range []string{name, like} {
		if _, err := m.Stat(n); err != nil {
			return errs.IO("copy attributes to", name, err)
		}
	}
	return nil
}

func (m memFS) Private(name string) error {
	_, err := m.Stat(name)
	return errs.IO("chmod", name, err)
}

// Truncate has no counterpart in pebble's vfs: a synced copy of the first bytes takes the file's
// place. The copy has the name that it has on a disk, so that undo deletes it after a crash.
func (m memFS) Truncate(name string, size int64) error {
	b, err := fsys.ReadFile(m, name, fsys.LargeFile)
	if err != nil {
		return err
	}
	if size < 0 || size > int64(len(b)) {
		return errs.IO("truncate", name, fmt.Errorf("%d bytes cannot be cut to %d", len(b), size))
	}
	tmp := name + ".cut.tikv-repair"
	if err := fsys.WriteFileSync(m, tmp, b[:size], ""); err != nil {
		return err
	}
	if err := m.Rename(tmp, name); err != nil {
		return errs.IO("truncate", name, err)
	}
	return fsys.SyncDir(m, m.PathDir(name))
}
