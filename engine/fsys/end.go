package fsys

import (
	"golang.org/x/sys/unix"

	"github.com/tikv-repair/tikv-repair/core/errs"
)

// EndReader is a file system with a fast way to read the end of a file.
type EndReader interface {
	// QuickEnd reads the end of a file as ReadEnd does, if the file has size bytes. ok is false if
	// the size differs or an error occurs. ReadEnd then opens the file in the usual way.
	QuickEnd(name string, size int64, buf []byte) (end []byte, ok bool)
}

// ReadEnd reads the end of a file into buf: the last len(buf)-1 bytes, or all of a shorter file.
// size is the expected size in bytes, or 0 if it is unknown. actual is the real size. end shares
// the memory of buf.
//
// On the machine's own file system, a file of the expected size costs three system calls and no
// memory. This matters for a store with 100,000 SSTs. Other file systems open the file in the
// usual way.
func ReadEnd(fs FS, name string, size int64, buf []byte) (end []byte, actual int64, err error) {
	if quick, ok := fs.(EndReader); ok && size > 0 && len(buf) > 1 {
		if end, ok := quick.QuickEnd(name, size, buf); ok {
			return end, size, nil
		}
	}
	f, err := fs.Open(name)
	if err != nil {
		return nil, 0, errs.IO("open", name, err)
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return nil, 0, errs.IO("stat", name, err)
	}
	actual = st.Size()
	end = buf[:max(0, min(actual, int64(len(buf))-1))]
	if n, err := f.ReadAt(end, actual-int64(len(end))); n < len(end) {
		return nil, actual, errs.IO("read", name, err)
	}
	return end, actual, nil
}

// QuickEnd asks for one byte more than it expects: only a file of exactly that size returns one
// byte less.
func (osFS) QuickEnd(name string, size int64, buf []byte) ([]byte, bool) {
	fd, err := unix.Open(name, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, false
	}
	want := min(size, int64(len(buf))-1)
	n, err := unix.Pread(fd, buf[:want+1], size-want)
	closeErr := unix.Close(fd)
	return buf[:want], err == nil && closeErr == nil && int64(n) == want
}
