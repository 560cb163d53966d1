package fsys

import (
	"container/list"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
)

// descriptorPool bounds the open SSTs, blob files and temporary record files (SpillSuffix) of all
// stores together. A merge can need more of them at once than the process may open. Above the
// limit, the file that was opened first loses its descriptor, and its next read opens it again.
type descriptorPool struct {
	limit int
	mu    sync.Mutex
	open  list.List // *pooledFile with a descriptor, the oldest first
}

// processDescriptors leaves half of the limit to locks, logs, new files and sessions.
var processDescriptors = sync.OnceValue(func() *descriptorPool {
	l := syscall.Rlimit{Cur: 1024}
	_ = syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l) // the usual limit stays
	return &descriptorPool{limit: int(min(l.Cur, 1<<30) / 2)}
})

// isImmutable tells whether a file with this name never changes once it can be read. The file may
// be staged.
func isImmutable(name string) bool {
	return slices.ContainsFunc([]string{".sst", ".ldb", ".blob", SpillSuffix},
		func(ext string) bool { return strings.Contains(filepath.Base(name), ext) })
}

// pooledFile is a file for reading whose descriptor can be taken away between two calls.
type pooledFile struct {
	pool *descriptorPool
	name string
	open func() (vfs.File, error)

	mu      sync.RWMutex  // calls on file share it
	file    vfs.File      // nil without a descriptor
	info    vfs.FileInfo  // of the file when it lost its descriptor
	element *list.Element // in pool.open; guarded by pool.mu
	// closed is set by Close. The file must not be reopened then.
	closed bool
}

// openFile opens a file within the limit.
func (d *descriptorPool) openFile(name string, open func() (vfs.File, error)) (vfs.File, error) {
	file, err := open()
	if err != nil {
		return nil, err
	}
	f := &pooledFile{pool: d, name: name, open: open, file: file}
	d.add(f)
	return f, nil
}

// add counts the descriptor of f, and closes older ones that are not in a call.
func (d *descriptorPool) add(f *pooledFile) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for e := d.open.Front(); e != nil && d.open.Len() >= d.limit; {
		old := e.Value.(*pooledFile)
		e = e.Next()
		if old.mu.TryLock() {
			d.open.Remove(old.element)
			old.element = nil
			old.release()
			old.mu.Unlock()
		}
	}
	f.element = d.open.PushBack(f)
}

// remove takes f out of the pool, so that add never closes its descriptor.
func (d *descriptorPool) remove(f *pooledFile) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if f.element != nil {
		d.open.Remove(f.element)
		f.element = nil
	}
}

// release closes the descriptor, unless the name no longer leads to the file.
func (f *pooledFile) release() {
	info, err := f.file.Stat()
	if err != nil {
		return
	}
	if atName, err := os.Stat(f.name); err == nil && sameFile(info, atName) {
		_ = f.file.Close() // nothing was written
		f.file, f.info = nil, info
	}
}

// sameFile also compares size and time, because a new file can get the inode of a deleted one.
func sameFile(a, b os.FileInfo) bool {
	x, _ := inode(a)
	y, _ := inode(b)
	return x == y && a.Size() == b.Size() && a.ModTime().Equal(b.ModTime())
}

// reopen gets a descriptor if f has none. The caller has locked f.mu for writing.
func (f *pooledFile) reopen() error {
	if f.file != nil {
		return nil
	}
	if f.closed {
		return os.ErrClosed
	}
	file, err := f.open()
	if errors.Is(err, os.ErrNotExist) {
		return f.replacedError()
	}
	if err != nil {
		return err
	}
	if info, err := file.Stat(); err != nil || !sameFile(f.info, info) {
		file.Close()
		return f.replacedError()
	}
	f.file = file
	f.pool.add(f)
	return nil
}

// replacedError does not wrap os.ErrNotExist: callers would take the file for lost, and go on
// without it.
func (f *pooledFile) replacedError() error {
	return &errs.Error{Class: errs.ErrIO, Op: "read", Path: f.name,
		Advice: hint.Words(errs.MoreFiles),
		Reason: "the file was deleted or replaced while too many other files were open"}
}

// Values for the parameter keep of withFile.
const (
	keepOpen   = true
	stayInPool = false
)

// withFile calls do with the open file, and reopens it first if necessary. If keep is set, f leaves
// the pool and keeps its descriptor until Close.
func withFile[T any](f *pooledFile, keep bool, do func(vfs.File) (T, error)) (v T, err error) {
	f.mu.RLock()
	if f.file != nil {
		defer f.mu.RUnlock()
	} else {
		f.mu.RUnlock()
		f.mu.Lock()
		defer f.mu.Unlock()
		if err := f.reopen(); err != nil {
			return v, err
		}
	}
	if keep {
		f.pool.remove(f)
	}
	return do(f.file)
}

func (f *pooledFile) ReadAt(b []byte, off int64) (int, error) {
	return withFile(f, stayInPool, func(file vfs.File) (int, error) { return file.ReadAt(b, off) })
}

func (f *pooledFile) Stat() (vfs.FileInfo, error) { return withFile(f, stayInPool, vfs.File.Stat) }

// Read keeps the descriptor, which has the offset.
func (f *pooledFile) Read(b []byte) (int, error) {
	return withFile(f, keepOpen, func(file vfs.File) (int, error) { return file.Read(b) })
}

// Fd keeps the descriptor, so that the number stays valid.
func (f *pooledFile) Fd() uintptr {
	fd, err := withFile(f, keepOpen, func(file vfs.File) (uintptr, error) { return file.Fd(), nil })
	if err != nil {
		return vfs.InvalidFd
	}
	return fd
}

func (f *pooledFile) Prefetch(off, length int64) error {
	_, err := withFile(f, stayInPool, func(file vfs.File) (int, error) {
		return 0, file.Prefetch(off, length)
	})
	return err
}

func (f *pooledFile) Sync() error {
	_, err := withFile(f, stayInPool, func(file vfs.File) (int, error) { return 0, file.Sync() })
	return err
}

func (f *pooledFile) Close() (err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.pool.remove(f)
	if f.file != nil {
		err = f.file.Close()
	}
	f.file, f.closed = nil, true
	return err
}

func (f *pooledFile) SyncData() error                    { return f.Sync() }
func (f *pooledFile) SyncTo(int64) (bool, error)         { return true, f.Sync() }
func (f *pooledFile) Write([]byte) (int, error)          { return 0, syscall.EBADF }
func (f *pooledFile) WriteAt([]byte, int64) (int, error) { return 0, syscall.EBADF }
func (f *pooledFile) Preallocate(_, _ int64) error       { return syscall.EBADF }
