package deletedrows

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/zeebo/xxh3"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Check fails if the file that the operator has named is in no usable directory. It is quick, so
// that a repair can refuse before it reads the stores.
func (o Options) Check() error {
	if !o.IsDemanded() {
		return nil
	}
	return o.checkDir(o.FS.PathDir(o.File))
}

// CheckUnused fails if the file that the operator has named exists. It is for a cluster that still
// serves, whose deleted rows cannot be those of an earlier run.
func (o Options) CheckUnused() error {
	if !o.IsDemanded() {
		return nil
	}
	exists, err := fsys.Exists(o.FS, o.File)
	if exists {
		return o.refusePlace(o.File, "this file exists")
	}
	return err
}

// checkDir fails unless dir exists, and is outside of all data directories. People delete these,
// or copy them to other hosts.
func (o Options) checkDir(dir string) error {
	fs := o.FS
	if st, err := fs.Stat(dir); err != nil || !st.IsDir() {
		return o.refusePlace(dir, "this directory does not exist, or cannot be used")
	}
	path, err := fsys.RealPath(fs, dir)
	if err != nil {
		return err
	}
	for ; path != fs.PathDir(path); path = fs.PathDir(path) {
		if isDataDir(fs, path) {
			return o.refusePlace(path, "this is a data directory")
		}
	}
	return nil
}

// isDataDir tells whether dir is that of a store, of its raft log or its write-ahead logs, or of
// PD. It need not belong to this repair.
func isDataDir(fs fsys.FS, dir string) bool {
	for _, mark := range []string{"db/CURRENT", "db/LOCK", "member/snap"} {
		if _, err := fs.Stat(fs.PathJoin(dir, mark)); err == nil {
			return true
		}
	}
	names, _ := fs.List(dir) // a parent directory need not be readable
	return slices.ContainsFunc(names, func(name string) bool {
		// The engines number their logs with leading zeros, such as 000012.log.
		kind := strings.TrimLeft(name, "0123456789")
		return strings.HasPrefix(name, "0") && (kind == ".raftlog" || kind == ".log")
	})
}

func (o Options) refusePlace(path, reason string) error {
	return &errs.Error{Class: errs.ErrUsage, Op: "save the deleted rows in", Path: path,
		Reason: reason, Advice: hint.Words("specify another file with " + o.flag())}
}

func (o Options) flag() string { return cmp.Or(o.Flag, "--deleted-rows") }

// File is the deleted-rows file of one rewind, before it is written.
//
// No file is ever replaced. But the same undo files give the same bytes. So a run that repeats a
// killed one takes over its file.
type File struct {
	Options
	T mvcc.TS
	// Write writes the content. It can be called several times.
	Write func(io.Writer) error
	// Size is Estimate.LeastBytes. Reserved has the bytes that the repair will write, by the
	// path of each store.
	Size     int64
	Reserved map[string]int64

	marked  *Marked       // as Write has counted them
	written plan.RowsFile // has no Sum until the content has been written once, and no Path
}

// Choose returns a free path, and needs no Write. With mayWrite, it tests the directory with an
// empty temporary file.
func (f *File) Choose(mayWrite bool) (path string, err error) {
	return f.tryPaths(func(path string, _ bool) error {
		if !mayWrite {
			return nil
		}
		return fsys.CheckWritable(f.FS, progress.Unrefused(f.FS), path)
	})
}

// Save writes the file durably, reads it back, and returns its path.
func (f *File) Save() (path string, err error) {
	return f.tryPaths(func(path string, isWritten bool) error {
		fsys.RemoveAbandoned(f.FS, f.FS.PathDir(path))
		if isWritten { // the earlier run may have been killed before this step
			return fsys.SyncDir(f.FS, f.FS.PathDir(path))
		}
		write := func(w io.Writer) error {
			return f.writeTo(&spaceCheck{Writer: w, file: f, dir: f.FS.PathDir(path), room: f.Size})
		}
		err := fsys.WriteNewOutput(directFS{f.FS}, progress.Unrefused(f.FS), path, write)
		if err != nil {
			return err
		}
		if same, err := f.isIn(path); err != nil || same {
			return err
		}
		return errs.IO("read back", path, errors.New("the file differs from what was written"))
	})
}

// directFS creates files that bypass the page cache. So the disk stores the first lines while later
// ones are still being encoded, and the kernel need not find memory for them.
type directFS struct{ fsys.FS }

func (fs directFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := fs.FS.Create(name, category)
	if err != nil {
		return nil, err
	}
	return fsys.WriteDirect(file), nil
}

// tryPaths calls use for a path in one directory after the other, until it succeeds. isWritten says
// that the path has the content already.
func (f *File) tryPaths(use func(path string, isWritten bool) error) (string, error) {
	dirs := f.Dirs
	if f.IsDemanded() {
		dirs = []string{f.FS.PathDir(f.File)}
	}
	var firstErr error
	for _, dir := range dirs {
		path, err := f.tryDir(dir, use)
		if err == nil || EndsRepair(err) {
			return path, err
		}
		firstErr = cmp.Or(firstErr, err)
	}
	return "", cmp.Or(firstErr, errors.New("there is no current directory"))
}

// tryDir is tryPaths for one directory. If another run takes the path meanwhile, it finds the next.
func (f *File) tryDir(dir string, use func(path string, isWritten bool) error) (string, error) {
	for taken := ""; ; {
		path, isWritten, err := f.findPath(dir)
		if err == nil {
			err = use(path, isWritten)
		}
		if !errors.Is(err, os.ErrExist) || path == taken {
			return path, err
		}
		taken = path
	}
}

// EndsRepair tells whether an error of a File is about more than that file.
func EndsRepair(err error) bool {
	return errs.IsInterrupted(err) || errors.Is(err, errViewChanged)
}

// findPath returns a path in dir that is free, or has the content already.
func (f *File) findPath(dir string) (path string, isWritten bool, err error) {
	if err := f.checkDir(dir); err != nil {
		return "", false, err
	}
	path = cmp.Or(f.File, f.FS.PathJoin(dir, plan.DefaultRowsFile(f.T)))
	for number := 2; ; number++ {
		st, err := f.FS.Stat(path)
		if errors.Is(err, os.ErrNotExist) {
			return path, false, f.checkSpace(dir, f.Size)
		} else if err != nil {
			return "", false, errs.IO("stat", path, err)
		}
		if st.Mode().IsRegular() && f.Write != nil {
			if same, err := f.isIn(path); same || err != nil {
				return path, same, err
			}
		}
		if f.IsDemanded() {
			return "", false, f.refusePlace(path, "this file exists")
		}
		path = f.FS.PathJoin(dir, fmt.Sprintf("deleted-rows-%s-%d.jsonl", f.T, number))
	}
}

// Describe returns the description of the file that Save has written to path.
func (f *File) Describe(path string) plan.RowsFile {
	return plan.RowsFile{Path: path, Size: f.written.Size, Sum: f.written.Sum,
		IsIncomplete: *f.marked != Marked{}}
}

// writeTo writes the content, and sets f.written.
func (f *File) writeTo(w io.Writer) error {
	var sum checksum
	// The checksum comes first, because a vfs.File may change the bytes that it has written.
	if err := f.Write(io.MultiWriter(&sum, w)); err != nil {
		return err
	}
	f.written = sum.describe()
	return nil
}

// isIn tells whether an existing file has the content.
func (f *File) isIn(path string) (bool, error) {
	if f.written.Sum == "" {
		if err := f.writeTo(io.Discard); err != nil {
			return false, err
		}
	}
	var sum checksum
	err := readBack(f.FS, path, &sum)
	return err == nil && sum.describe() == f.written, err
}

// checksum sums up the bytes that are written to it.
type checksum struct {
	hash xxh3.Hasher
	size int64
}

func (c *checksum) Write(b []byte) (int, error) {
	c.size += int64(len(b))
	return c.hash.Write(b)
}

func (c *checksum) describe() plan.RowsFile {
	return plan.RowsFile{Size: c.size, Sum: fmt.Sprintf("%x", c.hash.Sum128().Bytes())}
}

// readBack copies a file to w. It reads from the disk, not from the cache.
func readBack(fs fsys.FS, path string, w io.Writer) error {
	in, err := fsys.ReadDirect(fs).Open(path)
	if err != nil {
		return errs.IO("open", path, err)
	}
	defer in.Close()
	st, err := in.Stat()
	if err != nil {
		return errs.IO("stat", path, err)
	}
	defer progress.Begin(fs, "verifying the deleted-rows file").Reads(st.Size()).End()
	_, err = io.Copy(w, io.NewSectionReader(in, 0, st.Size()))
	return errs.IO("read", path, err)
}
