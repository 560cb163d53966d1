// Package fsys is the file-system seam through which every byte is read and written.
//
// supplied.go reads files that people supply, descriptors.go bounds the open files, and frozen.go
// holds the files of a running store still. InOrder spreads a step over several threads.
package fsys

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
)

// LockMode says how a lock file is held.
type LockMode int

const (
	// LockShared allows other readers and keeps a writer (TiKV) out.
	LockShared LockMode = iota
	// LockExclusive keeps readers and writers out.
	LockExclusive
	// LockPreview is LockShared for a writer that writes nothing. It works on a read-only mount.
	LockPreview
	// LockProbe takes no lock. It fails with ErrInUse if tikv-repair holds a lock of kind Fcntl.
	LockProbe
)

// LockToWrite returns the mode of a command that writes, unless it is a dry run.
func LockToWrite(dryRun bool) LockMode {
	if dryRun {
		return LockPreview
	}
	return LockExclusive
}

// LockKind is one of two kernel locks. A lock of one kind does not conflict with a lock of the
// other.
type LockKind int

const (
	// Flock is flock(2): <data-dir>/LOCK and raft-engine/LOCK.
	Flock LockKind = iota
	// Fcntl is a record lock over the entire file, taken as an open-file-description lock so that
	// closing another descriptor of the same file does not drop it: db/LOCK, raft/LOCK,
	// titandb/LOCK.
	Fcntl
)

// DiskWriteCategory is the category of our writes in pebble's vfs.
const DiskWriteCategory vfs.DiskWriteCategory = "tikv-repair"

// SpillSuffix marks records of a store that do not fit into memory. Only the process that has
// written such a file reads it.
const SpillSuffix = ".spill"

// FS is the only way to the disk: pebble's vfs.FS and the operations that it lacks. Tests replace
// it by one in memory, count its operations, make one of them fail, or simulate a power failure.
// New files and directories are private to their owner until CopyAttrs.
type FS interface {
	vfs.FS
	// LockFile locks an existing file with an advisory lock. It never creates, truncates or changes
	// the file, because not even an mtime of a live store may change. If another process holds the
	// lock, the error has class ErrInUse and names its pid if /proc shows it.
	LockFile(name string, kind LockKind, mode LockMode) (io.Closer, error)
	// CopyAttrs gives name the owner, group and permission bits of like: TiKV must be able to open
	// what we write. For that reason, a file of root gets the owner of its directory instead.
	// If like is a directory, a file does not get its execute bits, and it is no error if the
	// system refuses the change.
	CopyAttrs(name, like string) error
	// Private lets only the user who runs the tool read and write a file.
	Private(name string) error
	// Truncate cuts an existing file to its first size bytes, durably. After a crash during the
	// call, the file has its old length or the new one. If size is larger than the file, the error
	// has class ErrIO and nothing changes. If name is a hard or symbolic link, a copy replaces it:
	// the other name may belong to another store. A copy of all bytes keeps the file's time.
	Truncate(name string, size int64) error
}

// Layer returns the topmost T among the file systems that fs is made of, or the zero T.
func Layer[T vfs.FS](fs vfs.FS) (none T) {
	for ; fs != nil; fs = fs.Unwrap() {
		if layer, ok := fs.(T); ok {
			return layer
		}
	}
	return none
}

// truncatingSuffix marks the shorter copy that takes the place of a file. It ends like the name of
// a staged file, so that undo deletes a copy that a crash has left.
const truncatingSuffix = ".cut.tikv-repair"

func checkTruncate(name string, have, size int64) error {
	if size < 0 || size > have {
		return errs.IO("truncate", name, fmt.Errorf("%d bytes cannot be cut to %d", have, size))
	}
	return nil
}

// Limits for ReadFile, in bytes. Each is far above the size of a real file of its kind.
const (
	// SmallFile is for a name or a marker, such as CURRENT.
	SmallFile = 1 << 20
	// MediumFile is for a file that does not grow with the data, such as OPTIONS.
	MediumFile = 64 << 20
	// LargeFile is for a file with a record for each SST or region, such as file.dict.
	LargeFile = 2 << 30
)

// ReadFile returns the entire content of name. It refuses a file of more than limit bytes without
// reading it. That error has class ErrUsage, so no caller takes the file for damaged or missing.
func ReadFile(fs FS, name string, limit int64) ([]byte, error) {
	f, size, err := OpenAtMost(fs, name, limit)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	all := bytes.NewBuffer(make([]byte, 0, size+bytes.MinRead))
	if _, err := all.ReadFrom(f); err != nil {
		return nil, errs.IO("read", name, err)
	}
	return all.Bytes(), nil
}

// OpenAtMost opens a file and returns its size, with the refusal of ReadFile. The reader fails if a
// device or a growing file gives too many bytes.
func OpenAtMost(fs FS, name string, limit int64) (_ io.ReadCloser, size int64, _ error) {
	f, err := fs.Open(name)
	if err != nil {
		return nil, 0, errs.IO("open", name, err)
	}
	st, err := f.Stat()
	if err == nil {
		err = checkSize(name, st.Size(), limit)
	}
	if err != nil {
		f.Close()
		return nil, 0, errs.IO("stat", name, err)
	}
	if !st.Mode().IsRegular() {
		limit = min(limit, maxUnsized)
	}
	return readCloser{newLimitedReader(f, name, limit), f}, st.Size(), nil
}

func checkSize(name string, size, limit int64) error {
	if size <= limit {
		return nil
	}
	return tooLargeError(name, fmt.Sprintf("%d bytes", size), limit)
}

// WriteFileSync writes name anew with the attributes of like, if like is not empty. It makes the
// content durable, but not the directory entry: call SyncDir for that.
func WriteFileSync(fs FS, name string, content []byte, like string) error {
	f, err := fs.Create(name, DiskWriteCategory)
	if err != nil {
		return errs.IO("create", name, err)
	}
	// vfs.File.Write may change the slice that it is given.
	if _, err := f.Write(append([]byte(nil), content...)); err != nil {
		f.Close()
		return errs.IO("write", name, err)
	}
	if err := f.Sync(); err != nil {
		f.Close()
		return errs.IO("sync", name, err)
	}
	if err := f.Close(); err != nil {
		return errs.IO("close", name, err)
	}
	if like == "" {
		return nil
	}
	return fs.CopyAttrs(name, like)
}

// Finish makes a written file durable and closes it. err is that of writing it. Finish returns the
// first error.
func Finish(f vfs.File, err error) error {
	if err == nil {
		err = f.Sync()
	}
	closeErr := f.Close()
	return cmp.Or(err, closeErr)
}

// SyncDir makes the entries of dir durable.
func SyncDir(fs FS, dir string) error {
	d, err := fs.OpenDir(dir)
	if err != nil {
		return errs.IO("open directory", dir, err)
	}
	if err := d.Sync(); err != nil {
		d.Close()
		return errs.IO("sync directory", dir, err)
	}
	return errs.IO("close directory", dir, d.Close())
}

// RenameSync renames a file within its directory and makes that durable.
func RenameSync(fs FS, from, to string) error {
	if err := fs.Rename(from, to); err != nil {
		return errs.IO("rename to", to, err)
	}
	return SyncDir(fs, fs.PathDir(to))
}

// ReplaceFile writes content to name+suffix and renames that file to name, durably. A reader finds
// the old content or the new one, never a part. The file gets the attributes of like, if like is
// not empty.
func ReplaceFile(fs FS, name, suffix string, content []byte, like string) error {
	if err := WriteFileSync(fs, name+suffix, content, like); err != nil {
		return err
	}
	return RenameSync(fs, name+suffix, name)
}

// ReplacePrivate is WriteOutputBytes for a file that stays with the user who runs the tool, even in
// the directory of another user.
func ReplacePrivate(fs FS, name, suffix string, content []byte) error {
	if IsStream(fs, name) {
		return writeStream(name, content)
	}
	name, err := resolveOutput(fs, name)
	if err != nil {
		return err
	}
	f, err := fs.Create(name+suffix, DiskWriteCategory)
	if err != nil {
		return errs.IO("create", name+suffix, err)
	}
	if err = fs.Private(name + suffix); err == nil {
		_, err = f.Write(content)
	}
	if err := Finish(f, err); err != nil {
		_ = fs.Remove(name + suffix) // err already has the first error
		return errs.IO("write", name+suffix, err)
	}
	return RenameSync(fs, name+suffix, name)
}

// ReadFullAt fills b from off. If the file ends earlier, that is an error: the caller knows the
// size, so another process must have changed the file.
func ReadFullAt(f io.ReaderAt, name string, b []byte, off int64) error {
	n, err := f.ReadAt(b, off)
	if n == len(b) {
		return nil
	}
	if err == nil || err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	return errs.IO("read", name, err)
}

// Existing returns the paths that exist.
func Existing(fs FS, paths []string) (out []string, err error) {
	for _, p := range paths {
		there, err := Exists(fs, p)
		if err != nil {
			return nil, err
		}
		if there {
			out = append(out, p)
		}
	}
	return out, nil
}

// Like returns a file whose owner and mode a new file at path should have: the one at path, or
// another one in the directory.
func Like(fs FS, path string) (string, error) {
	if ok, err := Exists(fs, path); ok || err != nil {
		return path, err
	}
	dir := fs.PathDir(path)
	names, err := fs.List(dir)
	if err != nil {
		return "", errs.IO("list", dir, err)
	}
	slices.Sort(names)
	for _, n := range names {
		if strings.Contains(n, "tikv-repair") { // our own file, which may be the new one
			continue
		}
		if st, err := fs.Stat(fs.PathJoin(dir, n)); err == nil && !st.IsDir() {
			return fs.PathJoin(dir, n), nil
		}
	}
	return dir, nil
}

// ModelDir returns the directory whose owner and mode a new entry of dir takes. In a data directory
// that is db: TiKV has made it, while the data directory is often a mount point of root.
func ModelDir(fs FS, dir string) string {
	db := fs.PathJoin(dir, "db")
	if st, err := fs.Stat(db); err == nil && st.IsDir() {
		return db
	}
	return dir
}

// MakeDir creates a directory in a store, and its missing parents. They get the store's owner and
// mode, whatever the umask is.
func MakeDir(fs FS, dir string) error {
	st, err := fs.Stat(dir)
	parent := fs.PathDir(dir)
	switch {
	case err == nil && st.IsDir():
		return nil
	case errors.Is(err, os.ErrNotExist) && parent != dir:
		if err := MakeDir(fs, parent); err != nil {
			return err
		}
	case err != nil:
		return errs.IO("create directory", dir, err)
	}
	like := ModelDir(fs, parent)
	if err := fs.MkdirAll(dir, privateDir); err != nil {
		return errs.IO("create directory", dir, err)
	}
	return fs.CopyAttrs(dir, like)
}

// Exists tells whether name exists. It returns every error except os.ErrNotExist.
func Exists(fs FS, name string) (bool, error) {
	_, err := fs.Stat(name)
	if err == nil {
		return true, nil
	}
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	return false, errs.IO("stat", name, err)
}

// Walk calls found for every regular file in dir and below it, by name. It is no error if dir does
// not exist.
func Walk(fs FS, dir string, found func(path string, st vfs.FileInfo)) error {
	names, err := fs.List(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return errs.IO("list", dir, err)
	}
	slices.Sort(names)
	for _, n := range names {
		p := fs.PathJoin(dir, n)
		st, err := fs.Stat(p)
		switch {
		case errors.Is(err, os.ErrNotExist): // a symbolic link to nowhere
		case err != nil:
			return errs.IO("stat", p, err)
		case st.IsDir():
			if err := Walk(fs, p, found); err != nil {
				return err
			}
		case st.Mode().IsRegular():
			found(p, st)
		}
	}
	return nil
}
