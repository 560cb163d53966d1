package base

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"os"
	"sync"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// OpenText opens a text that a person has supplied: a file or a pipe, also compressed by gzip. The
// reader gives UTF-8 without a byte order mark if the file has UTF-16 or such a mark. It passes all
// other bytes on as they are, so that a parser can name the line of a wrong one.
func OpenText(fs FS, name string) (io.ReadCloser, error) {
	f, err := fs.Open(name)
	if err != nil {
		return nil, IO("open", name, err)
	}
	r, err := DecodeText(f)
	if err != nil {
		f.Close()
		return nil, IO("read", name, err)
	}
	return struct {
		io.Reader
		io.Closer
	}{r, f}, nil
}

// DecodeText returns the text in from as OpenText does.
func DecodeText(from io.Reader) (io.Reader, error) {
	r := bufio.NewReader(from)
	head, err := r.Peek(4)
	if err != nil && err != io.EOF {
		return nil, err
	}
	if bytes.HasPrefix(head, []byte("\x1f\x8b\x08")) {
		z, err := gzip.NewReader(r)
		if err != nil {
			return nil, err
		}
		r = bufio.NewReader(z)
		if head, err = r.Peek(4); err != nil && err != io.EOF {
			return nil, err
		}
	}
	utf16 := func(order unicode.Endianness) (io.Reader, error) {
		return transform.NewReader(r, unicode.UTF16(order, unicode.UseBOM).NewDecoder()), nil
	}
	// Without a mark, two characters of ASCII show UTF-16.
	ascii := func(zero int) bool {
		return len(head) == 4 && head[zero] == 0 && head[zero+2] == 0 && head[1-zero] != 0 &&
			head[3-zero] != 0
	}
	switch {
	case bytes.HasPrefix(head, []byte("\xef\xbb\xbf")):
		_, err := r.Discard(3)
		return r, err
	case bytes.HasPrefix(head, []byte("\xff\xfe")) || ascii(1):
		return utf16(unicode.LittleEndian)
	case bytes.HasPrefix(head, []byte("\xfe\xff")) || ascii(0):
		return utf16(unicode.BigEndian)
	}
	return r, nil
}

// ReadText returns the text of OpenText. It refuses a file or a text of more than limit bytes,
// without reading the rest.
func ReadText(fs FS, name string, limit int64) ([]byte, error) {
	b, err := ReadSupplied(fs, name, limit)
	if err != nil || bytes.HasPrefix(b, []byte(`{"`)) { // a large plan is not copied
		return b, err
	}
	r, err := DecodeText(bytes.NewReader(b))
	if err != nil {
		return nil, IO("read", name, err)
	}
	return readAtMost(r, name, limit)
}

// piped has the bytes of pipes by their names. A pipe gives them once, but a command asks for a key
// or a configuration for each store.
var piped = struct {
	sync.Mutex
	bytes map[string][]byte
}{bytes: map[string][]byte{}}

// ReadSupplied is ReadText for a file that may be binary: it returns the bytes as they are.
func ReadSupplied(fs FS, name string, limit int64) (b []byte, err error) {
	st, err := fs.Stat(name)
	switch {
	case err != nil:
		return nil, IO("open", name, err)
	case st.Mode().IsRegular() && st.Size() > limit:
		return nil, tooLarge(name, limit)
	case st.Mode()&os.ModeNamedPipe != 0:
		piped.Lock()
		defer piped.Unlock()
		if b, ok := piped.bytes[name]; ok {
			return bytes.Clone(b), nil
		}
		defer func() {
			if err == nil {
				piped.bytes[name] = bytes.Clone(b)
			}
		}()
	}
	f, err := fs.Open(name)
	if err != nil {
		return nil, IO("open", name, err)
	}
	defer f.Close()
	return readAtMost(f, name, limit)
}

func readAtMost(r io.Reader, name string, limit int64) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, limit+1))
	if err != nil {
		return nil, IO("read", name, err)
	}
	if int64(len(b)) > limit {
		return nil, tooLarge(name, limit)
	}
	return b, nil
}

func tooLarge(name string, limit int64) error {
	size := fmt.Sprintf("%d KiB", limit>>10)
	if limit >= 1<<20 {
		size = fmt.Sprintf("%d MiB", limit>>20)
	}
	return &Error{Class: ErrUsage, Op: "read", Path: name,
		Reason: "a file of this kind has at most " + size,
		Next:   "check that this is the right file"}
}
