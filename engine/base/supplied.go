package base

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"fmt"
	"io"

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
	r, err := decodeText(f)
	if err != nil {
		f.Close()
		return nil, IO("read", name, err)
	}
	return struct {
		io.Reader
		io.Closer
	}{r, f}, nil
}

func decodeText(from io.Reader) (io.Reader, error) {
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

// ReadText returns the text of OpenText. It refuses a text of more than limit bytes, without
// reading the rest.
func ReadText(fs FS, name string, limit int64) ([]byte, error) {
	r, err := OpenText(fs, name)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	b, err := io.ReadAll(io.LimitReader(r, limit+1))
	if err != nil {
		return nil, IO("read", name, err)
	}
	if int64(len(b)) > limit {
		return nil, &Error{Class: ErrUsage, Op: "read", Path: name,
			Reason: fmt.Sprintf("a file of this kind has at most %d KiB", limit>>10),
			Next:   "check that this is the right file"}
	}
	return b, nil
}
