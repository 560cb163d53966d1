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
	return transform.NewReader(r, new(joined)), err
}

// joined turns JSON values into UTF-8. It changes the encoding only between two values, so that it
// never takes damage inside a value for a mark.
type joined struct {
	wide              binary.ByteOrder // nil: UTF-8
	depth             int
	inString, escaped bool
}

func (j *joined) Reset() { *j = joined{} }

func (j *joined) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	for nSrc < len(src) {
		rest := src[nSrc:]
		switch {
		case len(rest) < 4 && !atEOF:
			return nDst, nSrc, transform.ErrShortSrc
		case len(dst)-nDst < utf8.UTFMax:
			return nDst, nSrc, transform.ErrShortDst
		case j.depth == 0 && !j.inString:
			if n := j.between(rest); n > 0 {
				nSrc += n
				continue
			}
		}
		c := rune(rest[0])
		if j.wide == nil || len(rest) < 2 {
			dst[nDst] = rest[0]
			nDst, nSrc = nDst+1, nSrc+1
		} else {
			if c, nSrc = rune(j.wide.Uint16(rest)), nSrc+2; utf16.IsSurrogate(c) && len(rest) >= 4 {
				c, nSrc = utf16.DecodeRune(c, rune(j.wide.Uint16(rest[2:]))), nSrc+2
			}
			nDst += utf8.EncodeRune(dst[nDst:], c)
		}
		j.follow(c)
	}
	return nDst, nSrc, nil
}

// between finds the encoding of the next character, which is ASCII or a mark. It returns how many
// bytes to skip.
func (j *joined) between(b []byte) int {
	switch {
	case bytes.HasPrefix(b, []byte("\xef\xbb\xbf")):
		return 3
	case bytes.HasPrefix(b, []byte("\xff\xfe")), bytes.HasPrefix(b, []byte("\xfe\xff")):
		return 2
	case b[0] == 0x1a: // the command copy of Windows ends a joined file with it
		return 1
	case len(b) > 1 && b[0] != 0 && b[1] == 0:
		j.wide = binary.LittleEndian
	case len(b) > 1 && b[0] == 0 && b[1] != 0:
		j.wide = binary.BigEndian
	default:
		j.wide = nil
	}
	return 0
}

// follow keeps track of strings and brackets.
func (j *joined) follow(c rune) {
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
