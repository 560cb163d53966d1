package fsys

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
)

// OpenText opens a text that a person has supplied: a file or a pipe, optionally gzipped. The
// reader gives UTF-8 without a byte order mark if the file begins with such a mark. It passes all
// other bytes on as they are, so that a parser can name the line of a wrong one.
func OpenText(fs FS, name string) (io.ReadCloser, error) {
	f, err := fs.Open(name)
	if err != nil {
		return nil, errs.IO("open", name, err)
	}
	r, err := DecodeText(f)
	if err != nil {
		f.Close()
		return nil, errs.IO("read", name, err)
	}
	return readCloser{r, f}, nil
}

type readCloser struct {
	io.Reader
	io.Closer
}

const gzipMagic = "\x1f\x8b\x08"

// DecodeText returns the text in from as OpenText does.
func DecodeText(from io.Reader) (text io.Reader, err error) {
	r := bufio.NewReader(from)
	text = r
	head, err := r.Peek(len(gzipMagic))
	if string(head) == gzipMagic {
		text, err = gzip.NewReader(r)
	} else if err == io.EOF {
		err = nil
	}
	return transform.NewReader(text, unicode.BOMOverride(transform.Nop)), err
}

// ReadText returns the text of OpenText. It refuses a file or a text of more than limit bytes, and
// a binary file, without reading the rest.
func ReadText(fs FS, name string, limit int64) ([]byte, error) {
	return readText(fs, name, limit, func(head []byte) error {
		// MySQL ends the PEM files that it generates with a zero byte.
		head = bytes.TrimSuffix(head, []byte("-----\n\x00"))
		if i := bytes.IndexByte(head, 0); i >= 0 {
			return wrongFileError(name, fmt.Sprintf("this is not a text: line %d has a zero byte",
				LineAt(head, int64(i))))
		}
		return nil
	})
}

// ReadJSONText is ReadText for a JSON object. If the file begins with anything else, it returns
// only the beginning, in which the parser finds the cause.
func ReadJSONText(fs FS, name string, limit int64) ([]byte, error) {
	var wrong []byte
	b, err := readText(fs, name, limit, func(head []byte) error {
		var first json.RawMessage
		err := json.NewDecoder(bytes.NewReader(head)).Decode(&first)
		text := bytes.TrimSpace(head)
		notObject := len(text) > 0 && text[0] != '{'
		if errors.As(err, new(*json.SyntaxError)) || notObject {
			wrong = head
			return io.EOF // only stops readText
		}
		return nil
	})
	if wrong != nil {
		return wrong, nil
	}
	return b, err
}

// readText calls look with the beginning of the text, before it reads the rest.
func readText(fs FS, name string, limit int64, look func(head []byte) error) ([]byte, error) {
	b, err := readSupplied(fs, name, limit, func(raw []byte) error {
		r, err := DecodeText(bytes.NewReader(raw))
		if err != nil {
			return errs.IO("read", name, err)
		}
		head, _ := io.ReadAll(io.LimitReader(r, headSize)) // raw can end inside compressed data
		return look(head)
	})
	if err != nil {
		return nil, err
	}
	if bytes.HasPrefix(b, []byte(`{"`)) { // JSON in UTF-8, such as a large plan, needs no decoding
		return b, nil
	}
	r, err := DecodeText(bytes.NewReader(b))
	if err != nil {
		return b, errs.IO("read", name, err)
	}
	if bytes.HasPrefix(b, []byte(gzipMagic)) {
		b, err = io.ReadAll(limitUnsized(r, name, limit))
	} else {
		b, err = io.ReadAll(newLimitedReader(r, name, limit))
	}
	return b, errs.IO("read", name, err)
}

// LineAt returns the number of the line that has the byte at offset.
func LineAt(text []byte, offset int64) int {
	return 1 + bytes.Count(text[:max(0, min(offset, int64(len(text))))], []byte("\n"))
}

// WithLine adds the line to an error of syntax in a JSON text.
func WithLine(text []byte, err error) error {
	if !errors.As(err, new(*json.SyntaxError)) {
		return err
	}
	// The offset of err may be relative to a part of the text, so parse the entire text again.
	syntax, ok := errors.AsType[*jsontext.SyntacticError](jsonv2.Unmarshal(text,
		new(jsontext.Value), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true)))
	if !ok {
		return err
	}
	at := min(syntax.ByteOffset, max(int64(len(text))-1, 0))
	return fmt.Errorf("line %d: %w", LineAt(text, at), AtCharacter(text[at:], err))
}

// pipeCache has the bytes of pipes by their names. A pipe gives them once, but a command asks for a
// key or a configuration for each store.
var pipeCache = struct {
	sync.Mutex
	bytes map[string][]byte
}{bytes: map[string][]byte{}}

// headSize is how many bytes show the kind of a file.
const headSize = 64 << 10

// ReadSupplied is ReadText for a file that may be binary: it returns the bytes as they are.
func ReadSupplied(fs FS, name string, limit int64) ([]byte, error) {
	return readSupplied(fs, name, limit, func([]byte) error { return nil })
}

// readSupplied reads a file or a pipe of at most limit bytes. It calls look with the first headSize
// bytes, and reads the rest only if look returns nil. A pipe that was read before comes from
// pipeCache.
func readSupplied(fs FS, name string, limit int64, look func([]byte) error) (b []byte, err error) {
	st, err := statSupplied(fs, name, limit)
	if err != nil {
		return nil, err
	}
	if st.Mode()&os.ModeNamedPipe != 0 {
		pipeCache.Lock()
		defer pipeCache.Unlock()
		if b, ok := pipeCache.bytes[name]; ok {
			return bytes.Clone(b), nil
		}
		defer func() {
			if err == nil {
				pipeCache.bytes[name] = bytes.Clone(b)
			}
		}()
	}
	f, err := fs.Open(name)
	if err != nil {
		return nil, errs.IO("open", name, err)
	}
	defer f.Close()
	var all bytes.Buffer
	r := newLimitedReader(f, name, limit)
	if !st.Mode().IsRegular() {
		r = limitUnsized(f, name, limit)
	}
	if _, err := all.ReadFrom(io.LimitReader(r, headSize)); err != nil {
		return nil, errs.IO("read", name, err)
	}
	if err := look(all.Bytes()); err != nil {
		return nil, err
	}
	all.Grow(int(max(0, min(st.Size(), limit)-int64(all.Len()))) + bytes.MinRead)
	if _, err := all.ReadFrom(r); err != nil {
		return nil, errs.IO("read", name, err)
	}
	return all.Bytes(), nil
}

// statSupplied refuses a directory, and a file of more than limit bytes.
func statSupplied(fs FS, name string, limit int64) (os.FileInfo, error) {
	st, err := fs.Stat(name)
	switch {
	case err != nil:
		return nil, errs.IO("open", name, err)
	case st.IsDir():
		return nil, wrongFileError(name, "this is a directory")
	case st.Mode().IsRegular():
		return st, checkSize(name, st.Size(), limit)
	}
	return st, nil
}

// limitedReader fails with err once r has given too many bytes. Read counts left down.
type limitedReader struct {
	r    io.Reader
	left int64
	err  error
}

func newLimitedReader(r io.Reader, name string, limit int64) *limitedReader {
	return &limitedReader{r, limit, tooLargeError(name, "too many bytes", limit)}
}

// maxUnsized bounds a pipe or a compressed file that is read into memory: only reading it shows
// that it is too large.
const maxUnsized = 64 << 20

// limitUnsized limits a pipe or a decompressed stream to limit bytes, and at most to maxUnsized.
func limitUnsized(r io.Reader, name string, limit int64) *limitedReader {
	if limit <= maxUnsized {
		return newLimitedReader(r, name, limit)
	}
	return &limitedReader{r, maxUnsized, &errs.Error{Class: errs.ErrUsage, Op: "read", Path: name,
		Reason: fmt.Sprintf("a pipe or a compressed file may hold at most %d MiB", maxUnsized>>20),
		Advice: hint.Words("name a plain file")}}
}

func (l *limitedReader) Read(b []byte) (int, error) {
	n, err := l.r.Read(b)
	if l.left -= int64(n); l.left < 0 {
		return 0, l.err
	}
	return n, err
}

func tooLargeError(name, has string, limit int64) error {
	most := fmt.Sprintf("%d KiB", limit>>10)
	if limit >= 1<<20 {
		most = fmt.Sprintf("%d MiB", limit>>20)
	}
	return wrongFileError(name, "the file has "+has+", but a file of this kind has at most "+most)
}

func wrongFileError(name, reason string) error {
	return &errs.Error{Class: errs.ErrUsage, Op: "read", Path: name, Reason: reason,
		Advice: hint.Words("check that this is the right file")}
}
