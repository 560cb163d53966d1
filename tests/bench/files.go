package main

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// clone copies a store. SSTs and blob files, which nobody changes, are hard links. Raft logs are
// not: a repair would first copy them, because TiKV writes them in place.
func clone(src, dst string) error {
	return cloneWith(os.Link, src, dst, ".sst", ".blob")
}

// cloneWith replaces dst by a copy of src. It calls link for the files with one of the extensions.
func cloneWith(link func(from, to string) error, src, dst string, extensions ...string) error {
	if err := os.RemoveAll(dst); err != nil {
		return err
	}
	return filepath.WalkDir(src, func(p string, d os.DirEntry, err error) error {
		if err != nil {
			return err
		}
		to := dst + strings.TrimPrefix(p, src)
		if d.IsDir() {
			return os.MkdirAll(to, 0o755)
		}
		if slices.Contains(extensions, filepath.Ext(p)) {
			return link(p, to)
		}
		return copyFile(p, to)
	})
}

// shareBlocks makes a second file that takes no space. On XFS and Btrfs, it has a page cache of its
// own, like a replica on another host. Elsewhere it is a hard link.
func shareBlocks(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.Create(to)
	if err != nil {
		return err
	}
	if unix.IoctlFileClone(int(out.Fd()), int(in.Fd())) != nil {
		return errors.Join(out.Close(), os.Remove(to), os.Link(from, to))
	}
	return out.Close()
}

// copyFile needs no memory: the peak that a child reports is at least that of the process that
// started it.
func copyFile(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.Create(to)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Close())
}

func tableBytes(dir string) (int64, error) {
	var n int64
	names, err := filepath.Glob(filepath.Join(dir, "db", "*.sst"))
	for _, p := range names {
		if st, e := os.Stat(p); e == nil {
			n += st.Size()
		} else {
			err = e
		}
	}
	return n, err
}

// eachFile calls visit with the path and the size of each file below dir.
func eachFile(dir string, visit func(path string, size int64) error) error {
	return filepath.Walk(dir, func(path string, info os.FileInfo, err error) error {
		if err != nil || info.IsDir() {
			return err
		}
		return visit(path, info.Size())
	})
}

func treeBytes(dir string) (n int64, err error) {
	err = eachFile(dir, func(_ string, size int64) error { n += size; return nil })
	return n, err
}

// newer tells whether a file exists, and was written after all its sources.
func newer(path string, sources ...string) bool {
	made, err := os.Stat(path)
	return err == nil && !slices.ContainsFunc(sources, func(source string) bool {
		st, err := os.Stat(source)
		return err != nil || st.ModTime().After(made.ModTime())
	})
}

// warm reads all files below dir into the page cache.
func warm(dir string) error {
	buffer := make([]byte, 256<<10)
	return eachFile(dir, func(path string, _ int64) error {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		_, err = io.CopyBuffer(struct{ io.Writer }{io.Discard}, struct{ io.Reader }{f}, buffer)
		return errors.Join(err, f.Close())
	})
}
