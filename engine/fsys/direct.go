package fsys

import (
	"cmp"
	"errors"
	"io"
	"sync"
	"unsafe"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

const (
	directAlign  = 4096 // of memory, offsets and lengths; no block device of today asks for more
	directBuffer = 1 << 20
)

// directFile writes without the page cache. A repair reads its new files only once, so the memory
// is better used for the files that it reads often. The unaligned end of the file goes through the
// cache.
type directFile struct {
	vfs.File
	// buf collects the writes. It is aligned and has directBuffer bytes; nil after endDirect.
	buf []byte
	n   int // bytes in buf
	// direct is true while the descriptor has O_DIRECT. setDirect sets it.
	direct bool
}

var directBuffers = sync.Pool{New: func() any {
	b := make([]byte, directBuffer+directAlign)
	off := 0
	if rest := int(uintptr(unsafe.Pointer(&b[0])) % directAlign); rest != 0 {
		off = directAlign - rest
	}
	b = b[off : off+directBuffer : off+directBuffer]
	return &b
}}

// AlignedBuffer returns memory that direct writes accept. The caller must call release.
func AlignedBuffer() (buf []byte, release func()) {
	b := directBuffers.Get().(*[]byte)
	return *b, func() { directBuffers.Put(b) }
}

// WriteDirect returns a file that writes to the disk directly, in large pieces. f must be new and
// empty. If the file system cannot do that, it returns f. The file must be written in order. Sync
// or Close ends the direct writes.
func WriteDirect(f vfs.File) vfs.File {
	if f.Fd() == vfs.InvalidFd {
		return f
	}
	d := &directFile{File: f}
	if err := d.setDirect(true); err != nil {
		return f
	}
	d.buf = *directBuffers.Get().(*[]byte)
	return d
}

// setDirect switches direct mode on or off.
func (d *directFile) setDirect(on bool) error {
	flags, err := unix.FcntlInt(d.Fd(), unix.F_GETFL, 0)
	if err != nil {
		return err
	}
	if on {
		flags |= unix.O_DIRECT
	} else {
		flags &^= unix.O_DIRECT
	}
	if _, err := unix.FcntlInt(d.Fd(), unix.F_SETFL, flags); err != nil {
		return err
	}
	d.direct = on
	return nil
}

func (d *directFile) Write(p []byte) (int, error) {
	if d.buf == nil {
		return d.File.Write(p)
	}
	done := 0
	for len(p) > 0 {
		n := copy(d.buf[d.n:], p)
		d.n, p, done = d.n+n, p[n:], done+n
		if d.n < len(d.buf) {
			break
		}
		if err := d.flush(); err != nil {
			return done, err
		}
	}
	return done, nil
}

// flush writes the buffer. Some file systems accept the flag and refuse the write. Then it writes
// through the cache.
func (d *directFile) flush() error {
	pending := d.buf[:d.n]
	d.n = 0
	_, err := d.File.Write(pending)
	if errors.Is(err, unix.EINVAL) && d.direct {
		if err := d.setDirect(false); err != nil {
			return err
		}
		_, err = d.File.Write(pending)
	}
	return err
}

// endDirect writes the rest of the buffer and ends direct mode.
func (d *directFile) endDirect() error {
	if d.buf == nil {
		return nil
	}
	defer func() {
		buf := d.buf
		d.buf = nil
		directBuffers.Put(&buf)
	}()
	if aligned := d.n &^ (directAlign - 1); aligned > 0 && d.direct {
		rest := append([]byte(nil), d.buf[aligned:d.n]...)
		d.n = aligned
		if err := d.flush(); err != nil {
			return err
		}
		d.n = copy(d.buf, rest)
	}
	if d.direct {
		if err := d.setDirect(false); err != nil {
			return err
		}
	}
	if d.n == 0 {
		return nil
	}
	return d.flush()
}

func (d *directFile) Sync() error {
	if err := d.endDirect(); err != nil {
		return err
	}
	return d.File.Sync()
}

func (d *directFile) SyncData() error {
	if err := d.endDirect(); err != nil {
		return err
	}
	return d.File.SyncData()
}

func (d *directFile) Close() error { return errors.Join(d.endDirect(), d.File.Close()) }

// directReads opens files for one pass from front to back, without the page cache if the file
// system allows it.
type directReads struct{ FS }

// ReadDirect returns a file system for verifying new files. It reads from the disk, not from the
// page cache, and keeps the cached data of other files. Only one goroutine may use an open file.
func ReadDirect(fs FS) FS { return directReads{fs} }

// Unwrap returns the file system below.
func (d directReads) Unwrap() vfs.FS { return d.FS }

func (d directReads) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := d.FS.Open(name, opts...)
	if err != nil || f.Fd() == vfs.InvalidFd {
		return f, err
	}
	r := &directReader{File: f}
	w := directFile{File: f}
	if err := w.setDirect(true); err != nil {
		return f, nil
	}
	r.buf = *directBuffers.Get().(*[]byte)
	return r, nil
}

// directReader reads a file through one aligned buffer.
type directReader struct {
	vfs.File
	// buf[:n] has the bytes of the file from offset off on; ReadAt refills it. buf is nil after
	// Close, or after the file system has refused a direct read.
	buf []byte
	off int64
	n   int
}

func (r *directReader) ReadAt(p []byte, off int64) (int, error) {
	done := 0
	for done < len(p) {
		at := off + int64(done)
		if r.buf == nil {
			n, err := r.File.ReadAt(p[done:], at)
			return done + n, err
		}
		if at >= r.off && at < r.off+int64(r.n) {
			done += copy(p[done:], r.buf[at-r.off:r.n])
			continue
		}
		r.off = at &^ (directAlign - 1)
		if off+int64(len(p)) <= int64(len(r.buf)) {
			r.off = 0 // one read for a small file, although its end is needed first
		}
		n, err := r.File.ReadAt(r.buf, r.off)
		r.n = n
		if errors.Is(err, unix.EINVAL) {
			// The file system accepts the flag and refuses the read.
			w := directFile{File: r.File}
			if err := w.setDirect(false); err != nil {
				return done, err
			}
			r.release()
			continue
		}
		if at >= r.off+int64(n) {
			err = cmp.Or(err, io.ErrUnexpectedEOF)
			return done, err
		}
	}
	return done, nil
}

func (r *directReader) release() {
	if buf := r.buf; buf != nil {
		r.buf = nil
		directBuffers.Put(&buf)
	}
}

func (r *directReader) Close() error {
	r.release()
	return r.File.Close()
}
