package fsys

import (
	"io/fs"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Intact wraps fs so that a repair stops writing once the disk has failed to read a sector.
//
// The Rescue layer below fs returns zeros for an unreadable sector, and remembers it. From then on,
// DiskFails returns an error, and so does each method in this file that would write. So these zeros
// never replace data that another attempt might still read. A transient error of a read stops the
// writes in the same way.
func Intact(fs FS) FS { return intactFS{fs} }

type intactFS struct{ FS }

// Unwrap returns the file system below.
func (f intactFS) Unwrap() vfs.FS { return f.FS }

func (f intactFS) wrapFile(file vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return &intactFile{file, f.FS}, nil
}

func (f intactFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if err := DiskFails(f.FS); err != nil {
		return nil, err
	}
	return f.wrapFile(f.FS.Create(name, c))
}

func (f intactFS) OpenReadWrite(name string, c vfs.DiskWriteCategory,
	o ...vfs.OpenOption) (vfs.File,
	error) {
	if err := DiskFails(f.FS); err != nil {
		return nil, err
	}
	return f.wrapFile(f.FS.OpenReadWrite(name, c, o...))
}

func (f intactFS) Link(old, name string) error {
	if err := DiskFails(f.FS); err != nil {
		return err
	}
	return f.FS.Link(old, name)
}

func (f intactFS) Rename(old, name string) error {
	if err := DiskFails(f.FS); err != nil {
		return err
	}
	return f.FS.Rename(old, name)
}

func (f intactFS) Remove(name string) error {
	if err := DiskFails(f.FS); err != nil {
		return err
	}
	return f.FS.Remove(name)
}

func (f intactFS) RemoveAll(name string) error {
	if err := DiskFails(f.FS); err != nil {
		return err
	}
	return f.FS.RemoveAll(name)
}

func (f intactFS) MkdirAll(name string, perm fs.FileMode) error {
	if err := DiskFails(f.FS); err != nil {
		return err
	}
	return f.FS.MkdirAll(name, perm)
}

func (f intactFS) Truncate(name string, size int64) error {
	if err := DiskFails(f.FS); err != nil {
		return err
	}
	return f.FS.Truncate(name, size)
}

type intactFile struct {
	vfs.File
	fs FS
}

func (f *intactFile) Write(b []byte) (int, error) {
	if err := DiskFails(f.fs); err != nil {
		return 0, err
	}
	return f.File.Write(b)
}

func (f *intactFile) WriteAt(b []byte, off int64) (int, error) {
	if err := DiskFails(f.fs); err != nil {
		return 0, err
	}
	return f.File.WriteAt(b, off)
}
