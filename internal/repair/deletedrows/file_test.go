package deletedrows

import (
	"io"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// badDisk creates files of which one byte is stored wrongly, or whose first sync fails.
type badDisk struct {
	fsys.FS
	wrongAt   int // counted from 1; 0: all bytes are right
	failsSync atomic.Bool
}

func (d *badDisk) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := d.FS.Create(name, category)
	return &badFile{File: f, disk: d}, err
}

type badFile struct {
	vfs.File
	disk    *badDisk
	written int
}

func (f *badFile) Write(b []byte) (int, error) {
	if i := f.disk.wrongAt - 1 - f.written; 0 <= i && i < len(b) {
		b = slices.Clone(b)
		b[i]++
	}
	f.written += len(b)
	return f.File.Write(b)
}

func (f *badFile) Sync() error {
	if f.disk.failsSync.Swap(false) {
		return syscall.EIO
	}
	return f.File.Sync()
}

func TestSaveNoticesABadDisk(t *testing.T) {
	for _, c := range []struct {
		size, wrongAt int
		failsSync     bool
	}{{size: 17 * mib}, {size: mib, wrongAt: 1}, {size: 2 * mib, wrongAt: 2 * mib},
		{size: 16 * mib, failsSync: true}, {size: 33 * mib, failsSync: true}} {
		disk := &badDisk{FS: memfs.New(vfs.NewMem()), wrongAt: c.wrongAt}
		disk.failsSync.Store(c.failsSync)
		f := File{Options: Options{FS: disk, File: "/rows"}, Write: func(w io.Writer) (err error) {
			for n := 0; n < c.size && err == nil; n += mib {
				_, err = w.Write(make([]byte, mib))
			}
			return err
		}}
		if _, err := f.Save(); (err != nil) != (c.wrongAt != 0 || c.failsSync) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
