package base

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/advice"
)

// Frozen shows directories of a running store as they were at one moment. It keeps every file open,
// so files stay readable after the other process has deleted them. It writes nothing, and if it is
// killed, nothing stays behind. All other directories are as in the file system below.
type Frozen struct {
	FS
	roots, late []string
	dirs        map[string]frozenDir
	files       map[string]*frozenFile
}

type frozenDir struct {
	info  vfs.FileInfo
	names []string
	mark  string // changes before a file that an engine needs is deleted
}

// NewFrozen returns a file system in which the directories roots stand still, each with all that is
// below it. The raft log must be newer than the other data: late are the directories that have it.
// Call Take before the first use, and Close after the last one.
func NewFrozen(fs FS, roots, late []string) *Frozen {
	return &Frozen{FS: fs, roots: roots, late: late}
}

// maxPasses is how often Take looks for a moment in which no engine deletes files.
const maxPasses = 1000

// Take freezes the directories as they are now. It can be called again, after all files have been
// closed. If stop returns an error, Take ends with it.
//
// Before an engine deletes a table or a log, it writes to its MANIFEST; raft-engine begins a new
// file. If nothing of this happens during a pass over all files, the pass has all that is needed.
func (f *Frozen) Take(stop func() error) error {
	for range maxPasses {
		if quiet, err := f.pass(stop); quiet || err != nil {
			return err
		}
	}
	return &Error{Class: ErrInUse, Op: "read the running store", Path: f.roots[0],
		Reason: "its engines delete files all the time",
		Advice: advice.Words("run the command again")}
}

func (f *Frozen) pass(stop func() error) (quiet bool, err error) {
	old := f.files
	f.dirs, f.files = map[string]frozenDir{}, map[string]*frozenFile{}
	defer func() {
		for path, file := range old {
			if f.files[path] != file {
				err = errors.Join(err, file.Close())
			}
		}
	}()
	var logs []string
	for _, root := range f.roots {
		if _, done := f.dirs[root]; done { // it is in another one
			continue
		}
		if err := f.list(root, old, &logs, stop); err != nil {
			return false, err
		}
	}
	// The newest log comes first: the older ones are complete then.
	slices.SortFunc(logs, func(a, b string) int {
		return cmp.Or(cmp.Compare(f.rank(a), f.rank(b)), cmp.Compare(len(b), len(a)),
			cmp.Compare(b, a))
	})
	newest := map[string]bool{}
	for _, path := range logs {
		queue := filepath.Dir(path) + filepath.Ext(path)
		if err := f.hold(path, !newest[queue]); err != nil {
			return false, err
		}
		newest[queue] = true
	}
	for dir, d := range f.dirs {
		if mark, err := f.mark(dir); err != nil || mark != d.mark {
			return false, err
		}
	}
	return true, nil
}

// rank tells when a file is read: tables before logs, and the raft log after the others. TiKV
// enters a file into its dictionary of encrypted files before it writes the file, so the dictionary
// comes last.
func (f *Frozen) rank(path string) int {
	switch filepath.Ext(path) {
	case ".dict":
		return 3
	case ".log", ".raftlog", ".rewrite":
		if slices.ContainsFunc(f.late, func(dir string) bool { return within(path, dir) }) {
			return 2
		}
		return 1
	}
	return 0
}

func within(path, dir string) bool {
	return path == dir || strings.HasPrefix(path, strings.TrimSuffix(dir, "/")+"/")
}

// list opens the files in a directory and below it, and adds the logs to logs.
func (f *Frozen) list(dir string, old map[string]*frozenFile, logs *[]string,
	stop func() error) error {
	d := frozenDir{}
	var err error
	if d.info, err = f.FS.Stat(dir); err != nil {
		return f.skip(dir, err)
	}
	if d.mark, err = f.mark(dir); err != nil {
		return f.skip(dir, err)
	}
	if d.names, err = f.FS.List(dir); err != nil {
		return f.skip(dir, err)
	}
	f.dirs[dir] = d
	for _, name := range d.names {
		path := f.PathJoin(dir, name)
		if file := old[path]; file != nil && written(name) {
			f.files[path] = file
			continue
		}
		if err := stop(); err != nil {
			return err
		}
		info, err := f.FS.Stat(path)
		switch {
		case err != nil:
			err = f.skip(path, err)
		case info.IsDir():
			err = f.list(path, old, logs, stop)
		case !info.Mode().IsRegular():
		case f.rank(path) > 0:
			*logs = append(*logs, path)
		default:
			err = f.hold(path, false)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// written tells whether a file with that name is complete before an engine uses it.
func written(name string) bool {
	return slices.Contains([]string{".sst", ".ldb", ".blob"}, filepath.Ext(name))
}

// mark returns the version of the database in a directory. Of other directories it returns the
// names: a region may get another tablet, and raft-engine deletes files. Only in import, files come
// and go while data is loaded.
func (f *Frozen) mark(dir string) (string, error) {
	current, err := ReadFile(f.FS, f.PathJoin(dir, "CURRENT"))
	if err == nil {
		manifest := strings.TrimSpace(string(current))
		info, err := f.FS.Stat(f.PathJoin(dir, manifest))
		if err != nil {
			return "", f.skip(f.PathJoin(dir, manifest), err)
		}
		return fmt.Sprint(manifest, info.Size()), nil
	}
	if !errors.Is(err, os.ErrNotExist) || filepath.Base(dir) == "import" {
		return "", f.skip(dir, err)
	}
	names, err := f.FS.List(dir)
	if err != nil {
		return "", f.skip(dir, err)
	}
	slices.Sort(names)
	return strings.Join(names, "/"), nil
}

// skip decides what an error means for the snapshot. The other process may have deleted the file. A
// file that may not be read is no error before somebody needs it.
func (f *Frozen) skip(path string, err error) error {
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil
	case errors.Is(err, os.ErrPermission):
		f.files[path] = &frozenFile{err: err}
		return nil
	case errors.Is(err, syscall.EMFILE):
		return &Error{Class: ErrIO, Op: "open", Path: path, Err: err,
			Reason: "the files of a running store are kept open", Advice: advice.Words(moreFiles)}
	}
	return IO("open", path, err)
}

// hold opens a file. TiKV writes into the space that the newest file of raft-engine already has, so
// a copy of that file is made.
func (f *Frozen) hold(path string, newest bool) error {
	file, err := f.FS.Open(path)
	if err != nil {
		return f.skip(path, err)
	}
	file.Fd() // keeps the descriptor: TiKV may delete the file
	info, err := file.Stat()
	if err != nil {
		return errors.Join(IO("stat", path, err), file.Close())
	}
	held := &frozenFile{File: file, info: info, size: info.Size()}
	if ext := filepath.Ext(path); newest && (ext == ".raftlog" || ext == ".rewrite") {
		if held.content, err = io.ReadAll(io.NewSectionReader(file, 0, held.size)); err != nil {
			return errors.Join(IO("read", path, err), file.Close())
		}
		// What follows the records is empty space. A record can end with a few zeros.
		const least = 4096
		end := len(bytes.TrimRight(held.content, "\x00")) + least
		held.content = slices.Clone(held.content[:min(end, len(held.content))])
		held.size = int64(len(held.content))
	}
	if written(path) {
		held.size = -1
	}
	f.files[path] = held
	return nil
}

// Close closes all files.
func (f *Frozen) Close() error {
	var err error
	for _, file := range f.files {
		err = errors.Join(err, file.Close())
	}
	f.files, f.dirs = nil, nil
	return err
}

// frozenFile is an open file that ends after size bytes: all others are newer. If size is negative,
// the file does not change any more.
type frozenFile struct {
	vfs.File
	info    vfs.FileInfo
	size    int64
	content []byte // instead of the file
	err     error  // why the file cannot be opened
}

func (f *frozenFile) Close() error {
	if f.File == nil {
		return nil
	}
	return f.File.Close()
}

func (f *frozenFile) Stat() (vfs.FileInfo, error) {
	switch {
	case f.err != nil:
		return nil, f.err
	case f.size < 0:
		return f.File.Stat()
	}
	return frozenInfo{f.info, f.size}, nil
}

type frozenInfo struct {
	vfs.FileInfo
	size int64
}

func (i frozenInfo) Size() int64 { return i.size }

func (f *frozenFile) ReadAt(b []byte, off int64) (int, error) {
	switch {
	case f.content != nil:
		return bytes.NewReader(f.content).ReadAt(b, off)
	case f.size < 0:
		return f.File.ReadAt(b, off)
	}
	return io.NewSectionReader(f.File, 0, f.size).ReadAt(b, off)
}

// frozenReader is one use of an open file.
type frozenReader struct {
	*frozenFile
	off int64
}

func (r *frozenReader) Close() error { return nil }

func (r *frozenReader) Read(b []byte) (int, error) {
	n, err := r.ReadAt(b, r.off)
	r.off += int64(n)
	if n > 0 && err == io.EOF {
		err = nil
	}
	return n, err
}
