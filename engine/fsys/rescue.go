package fsys

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
)

// Rescue lets readers continue on a failing disk. In the file system that Over returns, a sector
// that fails with EIO reads as zeros, as in a copy by ddrescue. The checksums of the engines then
// find it like any other damage, so no reader needs code for read errors.
//
// The Rescue remembers these places. DiskFails reports them, so that no repair writes onto such a
// disk. The same holds for transient errors, see transient.go.
type Rescue struct {
	mu sync.Mutex
	// holes has one entry for each file with a read error. add merges new sectors into it.
	holes []Hole
	// known has each argument of add, so that a repeated read does not count twice.
	known map[Hole]bool

	// transient is set once, by noteIfTransient. It needs no mu.
	transient atomic.Pointer[errs.Error]
}

// Hole is what the disk could not read of a file.
type Hole struct {
	Path   string
	Offset int64 // of the first unreadable sector
	Bytes  int64 // of all unreadable sectors; 0 if the file or directory does not even open
}

func (h Hole) String() string {
	if h.Bytes == 0 {
		return h.Path
	}
	return fmt.Sprintf("%d bytes of %s, from offset %d on", h.Bytes, h.Path, h.Offset)
}

// Holes returns the files with unreadable sectors, in the order in which they were met.
func (r *Rescue) Holes() []Hole {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.holes)
}

// Over returns a file system that reads unreadable sectors of fs as zeros, and records them in r.
func (r *Rescue) Over(fs FS) FS { return rescueFS{fs, r} }

type rescueFS struct {
	FS
	r *Rescue
}

// Unwrap returns the file system below.
func (f rescueFS) Unwrap() vfs.FS { return f.FS }

// QuickEnd implements EndReader, the fast way to read the end of a file. It need not handle EIO: if
// ok is false, the caller reads again through Open.
func (f rescueFS) QuickEnd(name string, size int64, buf []byte) (end []byte, ok bool) {
	quick, ok := f.FS.(EndReader)
	if !ok {
		return nil, false
	}
	return quick.QuickEnd(name, size, buf)
}

func (f rescueFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	file, err := f.FS.Open(name, opts...)
	if err != nil {
		return nil, f.recordMetadataError("open", name, err)
	}
	return &rescueFile{File: file, r: f.r, name: name}, nil
}

func (f rescueFS) Stat(name string) (vfs.FileInfo, error) {
	st, err := f.FS.Stat(name)
	return st, f.recordMetadataError("stat", name, err)
}

func (f rescueFS) List(name string) ([]string, error) {
	names, err := f.FS.List(name)
	return names, f.recordMetadataError("list", name, err)
}

// recordMetadataError records an EIO of open, stat or list as a Hole, and returns it with class
// ErrCorrupt. It returns other errors unchanged.
func (f rescueFS) recordMetadataError(op, name string, err error) error {
	f.r.noteIfTransient(op, name, err)
	if !errors.Is(err, syscall.EIO) {
		return err
	}
	f.r.add(Hole{Path: name})
	return &errs.Error{Class: errs.ErrCorrupt, Op: op, Path: name, Err: err, DiskFails: true,
		Advice: errs.FailingDisk}
}

// rescueFile is an open file. Read counts the position itself, because a failed read does not move
// it.
type rescueFile struct {
	vfs.File
	r    *Rescue
	name string
	pos  int64
}

func (f *rescueFile) Stat() (vfs.FileInfo, error) {
	st, err := f.File.Stat()
	f.r.noteIfTransient("stat", f.name, err)
	return st, err
}

func (f *rescueFile) Read(p []byte) (int, error) {
	n, err := f.ReadAt(p, f.pos)
	if errors.Is(err, syscall.ESPIPE) { // a pipe has no sectors
		return f.File.Read(p)
	}
	f.pos += int64(n)
	if n > 0 && err == io.EOF {
		err = nil
	}
	return n, err
}

// ReadAt repeats a read that fails with EIO sector by sector, and fills unreadable sectors with
// zeros. After 16 such sectors, it treats the rest of p as unreadable.
func (f *rescueFile) ReadAt(p []byte, off int64) (int, error) {
	n, err := f.File.ReadAt(p, off)
	f.r.noteIfTransient("read", f.name, err)
	if !errors.Is(err, syscall.EIO) {
		return n, err
	}
	st, statErr := f.Stat()
	if statErr != nil {
		return n, err
	}
	const sector = 4096
	bad := 0
	for n = 0; n < len(p); {
		at := off + int64(n)
		left := min(int64(len(p)-n), st.Size()-at)
		if left <= 0 {
			return n, io.EOF
		}
		part := p[n : n+int(min(left, sector-at%sector))]
		// A failing disk can take seconds for each bad sector, so stop reading after some. err then
		// keeps the last EIO, and the remaining sectors are zeroed below.
		const patience = 16
		if bad < patience {
			_, err = f.File.ReadAt(part, at)
			f.r.noteIfTransient("read", f.name, err)
		}
		if err != nil && err != io.EOF {
			if !errors.Is(err, syscall.EIO) {
				return n, err
			}
			clear(part)
			bad++
			f.r.add(Hole{f.name, at, int64(len(part))})
		}
		n += len(part)
	}
	return n, nil
}

func (r *Rescue) add(h Hole) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.known[h] {
		return
	}
	if r.known == nil {
		r.known = map[Hole]bool{}
	}
	r.known[h] = true
	i := slices.IndexFunc(r.holes, func(o Hole) bool { return o.Path == h.Path })
	if i < 0 {
		r.holes = append(r.holes, h)
		return
	}
	r.holes[i].Offset = min(r.holes[i].Offset, h.Offset)
	r.holes[i].Bytes += h.Bytes
}

// DiskFails returns an error if the disk of fs could not read something, else nil. fs must have a
// Rescue. A repair then writes nothing: a failing disk is no place for a last copy, and zeros must
// not take the place of data that another attempt might read.
func DiskFails(fs vfs.FS) error {
	r := rescueOf(fs)
	if r == nil {
		return nil
	}
	if holes := r.Holes(); len(holes) > 0 {
		return &errs.Error{Class: errs.ErrIO, Op: "write", Reason: "the disk cannot read " +
			holes[0].String() + ", so nothing is written onto it",
			DiskFails: true, Advice: errs.FailingDisk}
	}
	return TransientError(fs)
}

// rescueOf returns the Rescue among the layers of fs, or nil.
func rescueOf(fs vfs.FS) *Rescue { return Layer[rescueFS](fs).r }
