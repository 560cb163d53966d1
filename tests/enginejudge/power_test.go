//go:build linux && amd64

package enginejudge

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"syscall"
)

// pageCache knows which bytes and names of a directory are safe from a power cut. The disk is
// honest, and promises no more than a journaling file system does:
//
//   - A sync saves the bytes of its file. Of the pages that have changed since, any may be saved.
//     The file may have its new length without its new bytes, and then reads as zeros.
//   - Names are saved in their order. A sync of a directory saves all of them. A sync of a file
//     saves them up to the creation of that file.
type pageCache struct {
	*disk
	// files has each file that has ever existed, by inode.
	files map[uint64]*cachedFile
	// listings are the states of the names that a power cut can leave, oldest first.
	listings []listing
}

// listing has the inode of each path. A directory has isDir.
type listing map[string]uint64

const isDir = 0

type cachedFile struct {
	*os.File // keeps the bytes of a deleted file
	saved    []byte
}

const pageSize = 4096

// note takes a call that is about to run.
func (p *pageCache) note(c call) {
	now := p.list()
	inode, exists := now[c.path]
	switch {
	case !exists:
	case c.kind == syncs && inode == isDir:
		p.listings = []listing{now}
	case c.kind == syncs:
		p.listings = p.listings[slices.IndexFunc(p.listings, func(l listing) bool {
			return slices.Contains(slices.Collect(maps.Values(l)), inode)
		}):]
		p.files[inode].saved = p.files[inode].content()
	case c.kind == writes && p.rand.IntN(8) == 0: // Linux also writes pages back by itself
		p.files[inode].saved = p.files[inode].content()
	}
}

// list adds the present names to p.listings, and returns them. It leaves out a file that another
// thread is just renaming or deleting.
func (p *pageCache) list() listing {
	now := listing{}
	_ = filepath.WalkDir(p.dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return nil
		} else if e.IsDir() {
			now[path] = isDir
		} else if inode, err := p.open(path); err == nil {
			now[path] = inode
		}
		return nil
	})
	if n := len(p.listings); n == 0 || !maps.Equal(now, p.listings[n-1]) {
		p.listings = append(p.listings, now)
	}
	return now
}

// open adds a file to p.files if it is new, and returns its inode.
func (p *pageCache) open(path string) (inode uint64, err error) {
	var s syscall.Stat_t
	if err := syscall.Stat(path, &s); err != nil || p.files[s.Ino] != nil {
		return s.Ino, err
	}
	f, err := os.Open(path)
	if err == nil {
		p.files[s.Ino] = &cachedFile{File: f}
	}
	return s.Ino, err
}

func (f *cachedFile) content() []byte {
	b, err := io.ReadAll(io.NewSectionReader(f, 0, math.MaxInt64))
	if err != nil {
		panic(err) // the file is open, and in memory
	}
	return b
}

// cutPower replaces the directory by one that a power cut can leave.
func (p *pageCache) cutPower() {
	p.list()
	names := p.listings[p.rand.IntN(len(p.listings))]
	entries, err := os.ReadDir(p.dir)
	must(p.t, err)
	for _, e := range entries {
		must(p.t, os.RemoveAll(filepath.Join(p.dir, e.Name())))
	}
	for _, path := range slices.Sorted(maps.Keys(names)) {
		if inode := names[path]; inode == isDir {
			must(p.t, os.MkdirAll(path, 0o700))
		} else {
			must(p.t, os.WriteFile(path, p.survivingBytes(path, p.files[inode]), 0o600))
		}
	}
	for _, f := range p.files {
		must(p.t, f.Close())
	}
}

// survivingBytes mixes the saved pages of a file with its present ones.
func (p *pageCache) survivingBytes(path string, f *cachedFile) []byte {
	now := f.content()
	if bytes.Equal(now, f.saved) {
		return now
	}
	left := make([]byte, max(len(now), len(f.saved)))
	copy(left, f.saved)
	var changed, kept []int // offsets of pages
	for at := 0; at < len(now); at += pageSize {
		if end := min(at+pageSize, len(now)); !bytes.Equal(now[at:end], left[at:end]) {
			changed = append(changed, at)
		}
	}
	if inOrder := p.rand.IntN(2) == 0; inOrder {
		kept = changed[:p.rand.IntN(len(changed)+1)]
	} else {
		kept = slices.DeleteFunc(slices.Clone(changed),
			func(int) bool { return p.rand.IntN(3) == 0 })
	}
	size := len(f.saved)
	for _, at := range kept {
		size = max(size, at+copy(left[at:], now[at:min(at+pageSize, len(now))]))
	}
	if p.rand.IntN(2) == 0 {
		size = len(now)
	}
	p.tell(fmt.Sprintf("%s: %d bytes saved, %d written, %d left; changed pages %d, kept %d",
		filepath.Base(path), len(f.saved), len(now), size, changed, kept))
	return left[:size]
}
