package fsys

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

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
)

// Frozen shows directories of a running store as they were at one moment. It keeps every file open,
// so files stay readable after the other process has deleted them. It writes nothing, and if it is
// killed, nothing stays behind. All other directories are as in the file system below.
type Frozen struct {
	FS
	// roots are the directories to freeze. raftDirs have the raft log, which is opened after the
	// data.
	roots, raftDirs []string
	// dirs and files are the frozen state, by path. Each pass of Take fills them anew.
	dirs  map[string]frozenDir
	files map[string]*frozenFile
}

// frozenDir is a directory as freezeDir found it.
type frozenDir struct {
	info  vfs.FileInfo
	names []string
	// version is the result of dirVersion just before names was listed.
	version string
}

// NewFrozen returns a file system that freezes the directories roots, with all that is below them.
// raftDirs are the directories of the raft log, which is frozen later so that it is not older than
// the data. Call Take before the first use, and Close after the last one.
func NewFrozen(fs FS, roots, raftDirs []string) *Frozen {
	return &Frozen{FS: fs, roots: roots, raftDirs: raftDirs}
}

// maxPasses is how often Take looks for a moment in which no engine deletes files.
const maxPasses = 1000

// Take freezes the directories as they are now. It can be called again, after all files have been
// closed. If stop returns an error, Take ends with it.
//
// Before an engine deletes an SST or a log, it writes to its MANIFEST; raft-engine begins a new
// file. If nothing of this happens during a pass over all files, the pass has all that is needed.
func (f *Frozen) Take(stop func() error) error {
	for range maxPasses {
		if quiet, err := f.tryFreeze(stop); quiet || err != nil {
			return err
		}
	}
	return &errs.Error{Class: errs.ErrInUse, Op: "read the running store", Path: f.roots[0],
		Reason: "its engines delete files all the time",
		Advice: hint.Words("run the command again")}
}

// tryFreeze makes one pass that opens all files. It reuses the open SSTs and blob files of the
// previous pass. quiet is true if no dirVersion has changed meanwhile, so that the files fit
// together.
func (f *Frozen) tryFreeze(stop func() error) (quiet bool, err error) {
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
		if _, done := f.dirs[root]; done { // the root lies in an earlier root
			continue
		}
		if err := f.freezeDir(root, old, &logs, stop); err != nil {
			return false, err
		}
	}
	// Within a rank, the newest log comes first: the older ones are complete then. A longer name
	// has a higher number.
	slices.SortFunc(logs, func(a, b string) int {
		return cmp.Or(cmp.Compare(f.openOrder(a), f.openOrder(b)), cmp.Compare(len(b), len(a)),
			cmp.Compare(b, a))
	})
	seenQueues := map[string]bool{}
	for _, path := range logs {
		queue := filepath.Dir(path) + filepath.Ext(path)
		newest := !seenQueues[queue]
		if err := f.freezeFile(path, newest); err != nil {
			return false, err
		}
		seenQueues[queue] = true
	}
	for dir, d := range f.dirs {
		if version, err := f.dirVersion(dir); err != nil || version != d.version {
			return false, err
		}
	}
	return true, nil
}

// The results of openOrder.
const (
	rankOther = iota // SSTs, and all other files
	rankWAL
	rankRaftLog
	rankDictionary
)

// openOrder ranks a file; lower ranks are opened first. SSTs come before write-ahead logs, and
// those before the raft log. The encryption dictionaries come last, because TiKV enters a file
// there before it writes the file.
func (f *Frozen) openOrder(path string) int {
	switch filepath.Ext(path) {
	case ".dict":
		return rankDictionary
	case ".log", ".raftlog", ".rewrite":
		if slices.ContainsFunc(f.raftDirs, func(dir string) bool { return isWithin(path, dir) }) {
			return rankRaftLog
		}
		return rankWAL
	}
	return rankOther
}

func isWithin(path, dir string) bool {
	return path == dir || strings.HasPrefix(path, strings.TrimSuffix(dir, "/")+"/")
}

// freezeDir opens the files in a directory and below it. The caller opens log files and
// dictionaries later, so these are only listed in *logs. old has the files of the previous pass.
func (f *Frozen) freezeDir(dir string, old map[string]*frozenFile, logs *[]string,
	stop func() error) error {
	d := frozenDir{}
	var err error
	if d.info, err = f.FS.Stat(dir); err != nil {
		return f.tolerate(dir, err)
	}
	if d.version, err = f.dirVersion(dir); err != nil {
		return f.tolerate(dir, err)
	}
	if d.names, err = f.FS.List(dir); err != nil {
		return f.tolerate(dir, err)
	}
	f.dirs[dir] = d
	for _, name := range d.names {
		path := f.PathJoin(dir, name)
		if file := old[path]; file != nil && isWriteOnce(name) {
			f.files[path] = file
			continue
		}
		if err := stop(); err != nil {
			return err
		}
		info, err := f.FS.Stat(path)
		switch {
		case err != nil:
			err = f.tolerate(path, err)
		case info.IsDir():
			err = f.freezeDir(path, old, logs, stop)
		case !info.Mode().IsRegular():
		case f.openOrder(path) != rankOther:
			*logs = append(*logs, path)
		default:
			const newestLog = false
			err = f.freezeFile(path, newestLog)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// isWriteOnce tells whether a file with that name is complete before an engine uses it.
func isWriteOnce(name string) bool {
	return slices.Contains([]string{".sst", ".ldb", ".blob"}, filepath.Ext(name))
}

// dirVersion returns a text that changes if an engine may have deleted a needed file in dir. For a
// RocksDB, it is the name and the size of the MANIFEST. For other directories, it is the list of
// names: a region may get another tablet, and raft-engine deletes files. For "import" it is
// constant, because files come and go there while data is loaded.
func (f *Frozen) dirVersion(dir string) (string, error) {
	current, err := ReadFile(f.FS, f.PathJoin(dir, "CURRENT"), SmallFile)
	if err == nil {
		manifest := strings.TrimSpace(string(current))
		info, err := f.FS.Stat(f.PathJoin(dir, manifest))
		if err != nil {
			return "", f.tolerate(f.PathJoin(dir, manifest), err)
		}
		return fmt.Sprint(manifest, info.Size()), nil
	}
	if !errors.Is(err, os.ErrNotExist) || filepath.Base(dir) == "import" {
		return "", f.tolerate(dir, err)
	}
	names, err := f.FS.List(dir)
	if err != nil {
		return "", f.tolerate(dir, err)
	}
	slices.Sort(names)
	return strings.Join(names, "/"), nil
}

// tolerate returns nil for the errors that do not end a pass. A missing file is left out: TiKV has
// deleted it. A missing permission is recorded, and returned when somebody opens the file.
func (f *Frozen) tolerate(path string, err error) error {
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil
	case errors.Is(err, os.ErrPermission):
		f.files[path] = &frozenFile{err: err}
		return nil
	case errors.Is(err, syscall.EMFILE):
		return &errs.Error{Class: errs.ErrIO, Op: "open", Path: path, Err: err,
			Reason: "the files of a running store are kept open",
			Advice: hint.Words(errs.MoreFiles)}
	}
	return errs.IO("open", path, err)
}

// freezeFile opens a file, and records it with its present size. newest says that it is the newest
// log of its kind in its directory. Such a file of raft-engine is copied into memory, because TiKV
// still writes into its preallocated space.
func (f *Frozen) freezeFile(path string, newest bool) error {
	file, err := f.FS.Open(path)
	if err != nil {
		return f.tolerate(path, err)
	}
	file.Fd() // keeps the descriptor: TiKV may delete the file
	info, err := file.Stat()
	if err != nil {
		return errors.Join(errs.IO("stat", path, err), file.Close())
	}
	held := &frozenFile{File: file, info: info, size: info.Size()}
	if ext := filepath.Ext(path); newest && (ext == ".raftlog" || ext == ".rewrite") {
		if err := checkSize(path, held.size, LargeFile); err != nil {
			return errors.Join(err, file.Close())
		}
		if held.content, err = io.ReadAll(io.NewSectionReader(file, 0, held.size)); err != nil {
			return errors.Join(errs.IO("read", path, err), file.Close())
		}
		// What follows the records is empty space. A record can end with a few zeros.
		const keptZeros = 4096
		end := len(bytes.TrimRight(held.content, "\x00")) + keptZeros
		held.content = slices.Clone(held.content[:min(end, len(held.content))])
		held.size = int64(len(held.content))
	}
	if isWriteOnce(path) {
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

// frozenFile is a file that freezeFile has opened. Readers see only its first size bytes: later
// bytes were written after the freeze. size is negative for a write-once file, which needs no
// limit.
type frozenFile struct {
	vfs.File
	info vfs.FileInfo
	size int64
	// content is the copy in memory that is read instead of File; nil if there is none.
	content []byte
	err     error // why the file cannot be opened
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

// frozenReader is the result of one Open. It shares the frozenFile, and has its own offset for
// Read.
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
