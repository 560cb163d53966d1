package progress

import (
	"errors"
	"io"
	"os"
	"slices"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// watchedFS is a file system that reports its bytes to a Pulse, the progress record of a run. After
// Ctrl-C it begins no more operations. For the files, this is the same as a run that was killed
// before the operation, and every edit can handle that.
type watchedFS struct {
	fsys.FS
	p *Pulse
}

// Watch returns fs with this pulse. It counts the bytes read and written, and refuses operations
// once the run must stop.
func (p *Pulse) Watch(fs fsys.FS) fsys.FS { return watchedFS{fs, p} }

// Unrefused returns the file system without the interrupt check. Use it only to delete temporary
// files.
func Unrefused(fs fsys.FS) fsys.FS {
	if w, ok := fs.(watchedFS); ok {
		return w.FS
	}
	return fs
}

// Unwrap returns the file system below.
func (w watchedFS) Unwrap() vfs.FS { return w.FS }

// QuickEnd counts the bytes that it reads. If the run must stop, it reads nothing. ReadEnd then
// opens the file in the usual way and gets the error.
func (w watchedFS) QuickEnd(name string, size int64, buf []byte) (end []byte, ok bool) {
	quick, ok := w.FS.(fsys.EndReader)
	if !ok || w.p.checkStop() != nil {
		return nil, false
	}
	if end, ok = quick.QuickEnd(name, size, buf); ok {
		w.p.read.Add(int64(len(end)))
	}
	return end, ok
}

func (w watchedFS) wrapFile(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return &watchedFile{f, w.p}, nil
}

func (w watchedFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if err := w.p.checkStop(); err != nil {
		return nil, err
	}
	return w.wrapFile(w.FS.Create(name, c))
}

func (w watchedFS) Open(name string, o ...vfs.OpenOption) (vfs.File, error) {
	if err := w.p.checkStop(); err != nil {
		return nil, err
	}
	return w.wrapFile(w.FS.Open(name, o...))
}

func (w watchedFS) OpenDir(name string) (vfs.File, error) {
	if err := w.p.checkStop(); err != nil {
		return nil, err
	}
	return w.wrapFile(w.FS.OpenDir(name))
}

func (w watchedFS) OpenReadWrite(name string, c vfs.DiskWriteCategory,
	o ...vfs.OpenOption) (vfs.File,
	error) {
	if err := w.p.checkStop(); err != nil {
		return nil, err
	}
	return w.wrapFile(w.FS.OpenReadWrite(name, c, o...))
}

func (w watchedFS) ReuseForWrite(old, name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if err := w.p.checkStop(); err != nil {
		return nil, err
	}
	return w.wrapFile(w.FS.ReuseForWrite(old, name, c))
}

func (w watchedFS) Link(old, name string) error {
	if err := w.p.checkStop(); err != nil {
		return err
	}
	return w.FS.Link(old, name)
}

func (w watchedFS) Remove(name string) error {
	if err := w.p.checkStop(); err != nil {
		return err
	}
	return w.FS.Remove(name)
}

// RemoveAll deletes one name at a time, because a directory can hold very many files. It calls
// Remove first and follows no symbolic link to a directory. Remove fails with "not empty" only for
// a directory, never for a link.
func (w watchedFS) RemoveAll(name string) error {
	err := w.Remove(name)
	if err == nil || errors.Is(err, os.ErrNotExist) {
		return nil
	}
	var errno syscall.Errno
	if errors.As(err, &errno) && errno != syscall.ENOTEMPTY && errno != syscall.EEXIST {
		return err
	}
	if st, serr := w.Stat(name); serr != nil || !st.IsDir() {
		return err
	}
	names, err := w.List(name)
	if err != nil {
		return err
	}
	slices.Sort(names)
	for _, n := range names {
		if err := w.RemoveAll(w.PathJoin(name, n)); err != nil {
			return err
		}
	}
	return w.Remove(name)
}

func (w watchedFS) Rename(old, name string) error {
	if err := w.p.checkStop(); err != nil {
		return err
	}
	return w.FS.Rename(old, name)
}

func (w watchedFS) MkdirAll(name string, perm os.FileMode) error {
	if err := w.p.checkStop(); err != nil {
		return err
	}
	return w.FS.MkdirAll(name, perm)
}

func (w watchedFS) Lock(name string) (io.Closer, error) {
	if err := w.p.checkStop(); err != nil {
		return nil, err
	}
	return w.FS.Lock(name)
}

func (w watchedFS) List(name string) ([]string, error) {
	if err := w.p.checkStop(); err != nil {
		return nil, err
	}
	return w.FS.List(name)
}

func (w watchedFS) Stat(name string) (vfs.FileInfo, error) {
	if err := w.p.checkStop(); err != nil {
		return nil, err
	}
	return w.FS.Stat(name)
}

func (w watchedFS) GetDiskUsage(name string) (vfs.DiskUsage, error) {
	if err := w.p.checkStop(); err != nil {
		return vfs.DiskUsage{}, err
	}
	return w.FS.GetDiskUsage(name)
}

func (w watchedFS) LockFile(name string, kind fsys.LockKind, mode fsys.LockMode) (io.Closer,
	error) {
	if err := w.p.checkStop(); err != nil {
		return nil, err
	}
	return w.FS.LockFile(name, kind, mode)
}

func (w watchedFS) CopyAttrs(name, like string) error {
	if err := w.p.checkStop(); err != nil {
		return err
	}
	return w.FS.CopyAttrs(name, like)
}

func (w watchedFS) Private(name string) error {
	if err := w.p.checkStop(); err != nil {
		return err
	}
	return w.FS.Private(name)
}

func (w watchedFS) Truncate(name string, size int64) error {
	if err := w.p.checkStop(); err != nil {
		return err
	}
	return w.FS.Truncate(name, size)
}

// watchedFile counts bytes. Close always works, because it must release the file.
type watchedFile struct {
	vfs.File
	p *Pulse
}

func (f *watchedFile) Read(b []byte) (int, error) {
	if err := f.p.checkStop(); err != nil {
		return 0, err
	}
	n, err := f.File.Read(b)
	f.p.read.Add(int64(n))
	return n, err
}

func (f *watchedFile) ReadAt(b []byte, off int64) (int, error) {
	if err := f.p.checkStop(); err != nil {
		return 0, err
	}
	n, err := f.File.ReadAt(b, off)
	f.p.read.Add(int64(n))
	return n, err
}

func (f *watchedFile) Write(b []byte) (int, error) {
	if err := f.p.checkStop(); err != nil {
		return 0, err
	}
	n, err := f.File.Write(b)
	f.p.written.Add(int64(n))
	return n, err
}

func (f *watchedFile) WriteAt(b []byte, off int64) (int, error) {
	if err := f.p.checkStop(); err != nil {
		return 0, err
	}
	n, err := f.File.WriteAt(b, off)
	f.p.written.Add(int64(n))
	return n, err
}

func (f *watchedFile) Stat() (vfs.FileInfo, error) {
	if err := f.p.checkStop(); err != nil {
		return nil, err
	}
	return f.File.Stat()
}

func (f *watchedFile) Sync() error {
	if err := f.p.checkStop(); err != nil {
		return err
	}
	return f.File.Sync()
}

func (f *watchedFile) SyncData() error {
	if err := f.p.checkStop(); err != nil {
		return err
	}
	return f.File.SyncData()
}

func (f *watchedFile) SyncTo(n int64) (bool, error) {
	if err := f.p.checkStop(); err != nil {
		return false, err
	}
	return f.File.SyncTo(n)
}
