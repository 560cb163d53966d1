package base

import (
	"bytes"
	"encoding/binary"
	"io"
	"unicode/utf16"
	"unicode/utf8"

	"golang.org/x/text/transform"
)

// DecodeJSON is DecodeText for JSON values that may have been joined from several files. Each value
// can have an encoding and a byte order mark of its own.
func DecodeJSON(from io.Reader) (io.Reader, error) {
	r, _, err := unzip(from)
	return transform.NewReader(r, new(jsonTranscoder)), err
}

// jsonTranscoder is a transform.Transformer that turns a sequence of JSON values into UTF-8. It
// changes the encoding only between two top-level values, so it never mistakes damage inside a
// value for a byte order mark.
type jsonTranscoder struct {
	// utf16Order is the byte order of the current value; nil for UTF-8. detectEncoding sets it.
	utf16Order binary.ByteOrder
	// trackNesting updates the other fields after each character. depth counts the open brackets.
	// escaped is true after a backslash in a string.
	depth             int
	inString, escaped bool
}

func (j *jsonTranscoder) Reset() { *j = jsonTranscoder{} }

func (j *jsonTranscoder) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	for nSrc < len(src) {
		rest := src[nSrc:]
		switch {
		case len(rest) < 4 && !atEOF:
			return nDst, nSrc, transform.ErrShortSrc
		case len(dst)-nDst < utf8.UTFMax:
			return nDst, nSrc, transform.ErrShortDst
		case j.depth == 0 && !j.inString:
			// Between two JSON values, the encoding may change.
			if n := j.detectEncoding(rest); n > 0 {
				nSrc += n
				continue
			}
		}
		// Copy one byte of UTF-8, or convert one character of UTF-16, which has 2 or 4 bytes.
		c := rune(rest[0])
		if j.utf16Order == nil || len(rest) < 2 {
			dst[nDst] = rest[0]
			nDst, nSrc = nDst+1, nSrc+1
		} else {
			c = rune(j.utf16Order.Uint16(rest))
			nSrc += 2
			if utf16.IsSurrogate(c) && len(rest) >= 4 {
				c = utf16.DecodeRune(c, rune(j.utf16Order.Uint16(rest[2:])))
				nSrc += 2
			}
			nDst += utf8.EncodeRune(dst[nDst:], c)
		}
		j.trackNesting(c)
	}
	return nDst, nSrc, nil
}

// detectEncoding looks at the character between two values. If it is a byte order mark or Ctrl-Z,
// it returns the bytes to skip. Otherwise it must be ASCII, so its zero bytes show the encoding.
func (j *jsonTranscoder) detectEncoding(b []byte) int {
	switch {
	case bytes.HasPrefix(b, []byte("\xef\xbb\xbf")):
		return 3
	case bytes.HasPrefix(b, []byte("\xff\xfe")), bytes.HasPrefix(b, []byte("\xfe\xff")):
		return 2
	case b[0] == 0x1a: // on Windows, "copy a+b" appends this byte
		return 1
	case len(b) > 1 && b[0] != 0 && b[1] == 0:
		j.utf16Order = binary.LittleEndian
	case len(b) > 1 && b[0] == 0 && b[1] != 0:
		j.utf16Order = binary.BigEndian
	default:
		j.utf16Order = nil
	}
	return 0
}

// trackNesting keeps track of strings and brackets.
func (j *jsonTranscoder) trackNesting(c rune) {
	switch {
	case j.escaped:
		j.escaped = false
	case c == '"':
		j.inString = !j.inString
	case j.inString:
		j.escaped = c == '\\'
	case c == '{' || c == '[':
		j.depth++
	case c == '}' || c == ']':
		j.depth--
	}
}
