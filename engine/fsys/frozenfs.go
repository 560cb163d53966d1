package fsys

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
)

// This file has the FS methods of Frozen, a read-only snapshot of the directories of a running
// store. Reads of these directories use the files that Take has opened, and writes are refused.

// isFrozen tells whether a path is in one of the frozen directories.
func (f *Frozen) isFrozen(path string) bool {
	path = filepath.Clean(path)
	return slices.ContainsFunc(f.roots, func(dir string) bool { return isWithin(path, dir) })
}

// Open returns a file as it was when it was frozen.
func (f *Frozen) Open(name string, o ...vfs.OpenOption) (vfs.File, error) {
	file := f.files[filepath.Clean(name)]
	switch {
	case !f.isFrozen(name):
		return f.FS.Open(name, o...)
	case file == nil:
		return nil, &os.PathError{Op: "open", Path: name, Err: os.ErrNotExist}
	case file.err != nil:
		return nil, file.err
	}
	return &frozenReader{frozenFile: file}, nil
}

// Stat describes a file or a directory as it was when it was frozen.
func (f *Frozen) Stat(name string) (vfs.FileInfo, error) {
	if !f.isFrozen(name) {
		return f.FS.Stat(name)
	}
	name = filepath.Clean(name)
	if file := f.files[name]; file != nil {
		return file.Stat()
	}
	if dir, ok := f.dirs[name]; ok {
		return dir.info, nil
	}
	return nil, &os.PathError{Op: "stat", Path: name, Err: os.ErrNotExist}
}

// List returns the names that a directory had when it was frozen.
func (f *Frozen) List(name string) ([]string, error) {
	if !f.isFrozen(name) {
		return f.FS.List(name)
	}
	name = filepath.Clean(name)
	dir, ok := f.dirs[name]
	if !ok {
		return nil, &os.PathError{Op: "list", Path: name, Err: os.ErrNotExist}
	}
	var names []string
	for _, n := range dir.names {
		if _, err := f.Stat(f.PathJoin(name, n)); !errors.Is(err, os.ErrNotExist) {
			names = append(names, n)
		}
	}
	return names, nil
}

// LockFile takes no lock in a frozen directory: the running TiKV has the locks.
func (f *Frozen) LockFile(name string, kind LockKind, mode LockMode) (io.Closer, error) {
	if f.isFrozen(name) {
		return io.NopCloser(nil), nil
	}
	return f.FS.LockFile(name, kind, mode)
}

// refuseIfFrozen returns an error for a name in a running store: nothing may be written there.
func (f *Frozen) refuseIfFrozen(name string) error {
	if !f.isFrozen(name) {
		return nil
	}
	return &errs.Error{Class: errs.ErrInUse, Op: "write", Path: name,
		Reason: "TiKV runs on the store",
		Advice: hint.Words("stop TiKV, and run the command again")}
}

// Create refuses to write into a running store.
func (f *Frozen) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if err := f.refuseIfFrozen(name); err != nil {
		return nil, err
	}
	return f.FS.Create(name, c)
}

// OpenReadWrite refuses to write into a running store.
func (f *Frozen) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File,
	error) {
	if err := f.refuseIfFrozen(name); err != nil {
		return nil, err
	}
	return f.FS.OpenReadWrite(name, c, o...)
}

// MkdirAll refuses to write into a running store.
func (f *Frozen) MkdirAll(name string, perm os.FileMode) error {
	if err := f.refuseIfFrozen(name); err != nil {
		return err
	}
	return f.FS.MkdirAll(name, perm)
}

// Link refuses to write into a running store.
func (f *Frozen) Link(oldname, newname string) error {
	if err := errors.Join(f.refuseIfFrozen(oldname), f.refuseIfFrozen(newname)); err != nil {
		return err
	}
	return f.FS.Link(oldname, newname)
}

// Rename refuses to write into a running store.
func (f *Frozen) Rename(oldname, newname string) error {
	if err := errors.Join(f.refuseIfFrozen(oldname), f.refuseIfFrozen(newname)); err != nil {
		return err
	}
	return f.FS.Rename(oldname, newname)
}

// Remove refuses to write into a running store.
func (f *Frozen) Remove(name string) error {
	if err := f.refuseIfFrozen(name); err != nil {
		return err
	}
	return f.FS.Remove(name)
}

// RemoveAll refuses to write into a running store.
func (f *Frozen) RemoveAll(name string) error {
	if err := f.refuseIfFrozen(name); err != nil {
		return err
	}
	return f.FS.RemoveAll(name)
}

// Truncate refuses to write into a running store.
func (f *Frozen) Truncate(name string, size int64) error {
	if err := f.refuseIfFrozen(name); err != nil {
		return err
	}
	return f.FS.Truncate(name, size)
}

// Unwrap returns the file system below.
func (f *Frozen) Unwrap() vfs.FS { return f.FS }
