package engine

import (
	"errors"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
)

// A copy by cp -al or cp -s shares its files with the original. That does no harm for SSTs and blob
// files, which never change. But TiKV and PD write a few files in place, and would change both
// directories. This file finds those, and replaces each by a copy.

// writtenInPlace matches the names of the files that a server may open for writing.
var writtenInPlace = regexp.MustCompile(`^(` + strings.Join([]string{
	// raft-engine overwrites old files, too, when it recycles them (tikv/raft-engine master
	// src/file_pipe_log/pipe.rs, purge_to). It appends to the last rewrite file.
	`\d+\.(raftlog|raftlog\.reserved|rewrite)`,
	// RocksDB, Titan, and the LevelDBs of PD
	`\d+\.(log|dbtmp)|MANIFEST-\d+|CURRENT(\.bak)?|LOG|LOCK`,
	// TiKV
	`(last|tmp)_tikv\.toml|(file|key)\.dict|(rocksdb|raftdb)\.info|tikv\.log`,
	`\.raft_disk_fail_fast_probe\.tmp`,
	// etcd, and PD
	`db|[0-9a-f-]+\.wal|\d+\.tmp|dashboard\.sqlite\.db(-\w+)?|pd\.log`,
}, "|") + `)$`)

// usualParts are the directories with such files, below a data directory of TiKV or PD.
var usualParts = []string{"db/titandb", "db", "raft", "raft-engine", "member/wal", "member/snap",
	"region-meta", "hot-region", "."}

// LinkedFile is a file that a server writes in place, and that a linked copy shares.
type LinkedFile struct {
	Path  string
	Bytes int64
}

// Linked are the linked files of one data directory.
type Linked []LinkedFile

// FindLinked returns the linked files of a data directory of TiKV or PD. l adds the parts of a
// store that are not in their usual places; it may be nil. Links among the undo files of the
// directory do not count: an engine writes only into those that an undo has put back.
func FindLinked(fs fsys.FS, dataDir string, l *Layout) (Linked, error) {
	var dirs []string
	if l != nil {
		dirs = slices.DeleteFunc([]string{l.KVWALDir, l.TitanDir, l.RaftDir, l.RaftWALDir,
			l.SpillDir}, func(d string) bool { return d == "" || slices.Contains(l.Foreign, d) })
	}
	for _, part := range usualParts {
		dirs = append(dirs, fs.PathJoin(dataDir, part))
	}
	var s linkSearch
	for i, dir := range dirs {
		if slices.Contains(dirs[:i], dir) {
			continue
		}
		if err := s.searchPart(fs, dir); err != nil {
			return nil, err
		}
	}
	return s.result(fs)
}

// linkSearch collects the files that have several names.
type linkSearch struct {
	found []namedFile
	// undoDirs may have further names of these files.
	undoDirs []string
}

// namedFile is a file with the number of its names that are not known to be our own.
type namedFile struct {
	path   string
	info   vfs.FileInfo
	others uint64
}

func (s *linkSearch) searchPart(fs fsys.FS, dir string) error {
	names, err := listIfDir(fs, dir)
	if err != nil {
		return err
	}
	hasLaterRewrite := false
	for _, name := range slices.Backward(names) {
		path, isRewrite := fs.PathJoin(dir, name), strings.HasSuffix(name, ".rewrite")
		if name == undoRoot || strings.HasPrefix(name, undoRoot+"-") {
			s.undoDirs = append(s.undoDirs, path)
		}
		if isImmutable(name) || !writtenInPlace.MatchString(name) || isRewrite && hasLaterRewrite {
			continue
		}
		hasLaterRewrite = hasLaterRewrite || isRewrite
		info, err := statIfThere(fs, path)
		if err != nil {
			return err
		}
		if info == nil || !info.Mode().IsRegular() {
			continue
		}
		others, err := countOtherNames(fs, path, info, slices.Contains(names, lockName))
		if err != nil {
			return err
		}
		if others > 0 {
			s.found = append(s.found, namedFile{path, info, others})
		}
	}
	return nil
}

// isImmutable saves time: a store can have a million such files.
func isImmutable(name string) bool {
	return strings.HasSuffix(name, ".sst") || strings.HasSuffix(name, ".blob")
}

// countOtherNames counts the hard links of a file besides path, and the target of a symbolic link.
// besideLock tells whether the directory of path has a lock file. If the directory of the target
// has none, no server uses it: the operator has moved the file there, for example off a full disk.
func countOtherNames(fs fsys.FS, path string, info vfs.FileInfo, besideLock bool) (uint64, error) {
	others := fsys.Links(info) - 1
	dir, dirErr := fsys.RealPath(fs, fs.PathDir(path))
	target, err := fsys.RealPath(fs, path)
	if err = errors.Join(dirErr, err); err != nil || target == fs.PathJoin(dir, fs.PathBase(path)) {
		return others, err
	}
	isUsed, err := fsys.Exists(fs, fs.PathJoin(fs.PathDir(target), lockName))
	if isUsed || !besideLock {
		return ^uint64(0), err // our own links do not explain this name
	}
	return others, err
}

// result returns the files that have a name outside of the undo files.
func (s *linkSearch) result(fs fsys.FS) (linked Linked, _ error) {
	if len(s.found) == 0 {
		return nil, nil
	}
	for _, dir := range s.undoDirs {
		if err := s.subtractOwnLinks(fs, dir); err != nil {
			return nil, err
		}
	}
	for _, f := range s.found {
		if f.others > 0 {
			linked = append(linked, LinkedFile{f.path, f.info.Size()})
		}
	}
	return linked, nil
}

func (s *linkSearch) subtractOwnLinks(fs fsys.FS, path string) error {
	info, err := statIfThere(fs, path)
	if err != nil || info == nil {
		return err
	}
	if !info.IsDir() {
		for i := range s.found {
			if f := &s.found[i]; f.others > 0 && fsys.SameFile(f.info, info) {
				f.others--
			}
		}
		return nil
	}
	names, err := listIfDir(fs, path)
	for _, name := range slices.DeleteFunc(names, isImmutable) {
		if err := s.subtractOwnLinks(fs, fs.PathJoin(path, name)); err != nil {
			return err
		}
	}
	return err
}

// statIfThere returns nil for a file that does not exist.
func statIfThere(fs fsys.FS, path string) (vfs.FileInfo, error) {
	info, err := fs.Stat(path)
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return nil, nil
	}
	return info, errs.IO("stat", path, err)
}

// listIfDir returns the sorted names in dir; nil if it is no directory.
func listIfDir(fs fsys.FS, dir string) ([]string, error) {
	if info, err := statIfThere(fs, dir); err != nil || info == nil || !info.IsDir() {
		return nil, err
	}
	names, err := fs.List(dir)
	slices.Sort(names)
	return names, errs.IO("list", dir, err)
}

// Bytes returns the size of all files.
func (l Linked) Bytes() (n int64) {
	for _, f := range l {
		n += f.Bytes
	}
	return n
}

// WithoutLocks leaves out the lock files. A copy of a lock file is not locked, so a command that
// still has work to do must keep them.
func (l Linked) WithoutLocks() Linked {
	return slices.DeleteFunc(slices.Clone(l), isLock)
}

func isLock(f LinkedFile) bool { return strings.HasSuffix(f.Path, "/"+lockName) }

// Unshare replaces each file by a copy, the lock files last. The caller must hold the exclusive
// locks. No content changes, so a crash does no harm, and a second search finds the rest.
func (l Linked) Unshare(fs fsys.FS) error {
	if len(l) == 0 {
		return nil
	}
	ph := progress.Begin(fs, "copying the files that a linked copy shares").Items(len(l), "files")
	defer ph.End()
	locks := slices.DeleteFunc(slices.Clone(l), func(f LinkedFile) bool { return !isLock(f) })
	for _, f := range append(l.WithoutLocks(), locks...) {
		if err := ph.Did(1); err != nil {
			return err
		}
		err := fs.Truncate(f.Path, f.Bytes) // it copies a file that has other names
		if errors.Is(err, syscall.ENOSPC) {
			return &errs.Error{Class: errs.ErrIO, Op: "copy", Path: f.Path, Err: err,
				Reason: "a linked copy shares this file, and the server would write into it",
				Advice: hint.Words("free some space, or delete the linked copy; then run the " +
					"same command again")}
		} else if err != nil {
			return err
		}
	}
	return nil
}

// Unshare gives a locked data directory its own copies of all linked files. l is as for FindLinked.
func Unshare(fs fsys.FS, dataDir string, l *Layout) error {
	linked, err := FindLinked(fs, dataDir, l)
	if err != nil {
		return err
	}
	return linked.Unshare(fs)
}
