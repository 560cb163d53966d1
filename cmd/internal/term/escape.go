package term

import (
	"fmt"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/tikv-repair/tikv-repair/core/hint"
)

// escape makes control characters and bytes that are not UTF-8 visible: \x1b, \u009b.
func escape(s string) string { return escapeExcept(s, "") }

// escapeExcept is escape, but keeps the characters of kept. Above the C0 range it uses the
// notation of JSON, so that a JSON document keeps its meaning.
func escapeExcept(s, kept string) string {
	var b strings.Builder
	for {
		at, r, n := findUnwanted(s, kept)
		if n == 0 {
			break
		}
		b.WriteString(s[:at])
		if r == utf8.RuneError || r < ' ' {
			fmt.Fprintf(&b, `\x%02x`, s[at])
		} else {
			fmt.Fprintf(&b, `\u%04x`, r)
		}
		s = s[at+n:]
	}
	return b.String() + s
}

// findUnwanted returns the first character that escapeExcept replaces, with its offset and its
// length. The length is 0 if there is none.
func findUnwanted[S string | []byte](s S, kept string) (at int, r rune, n int) {
	for ; at < len(s); at += n {
		for at+8 <= len(s) && isPrintableASCII(s[at:at+8]) { // nearly all of an output of gigabytes
			at += 8
		}
		for at < len(s) && ' ' <= s[at] && s[at] <= '~' {
			at++
		}
		if at == len(s) {
			break
		}
		r, n = utf8.DecodeRuneInString(string(s[at:min(at+utf8.UTFMax, len(s))]))
		invalid := r == utf8.RuneError && n == 1
		if invalid || !strings.ContainsRune(kept, r) && hint.IsControl(r) {
			return at, r, n
		}
	}
	return len(s), 0, 0
}

// isPrintableASCII tests eight bytes at once. A byte below ' ' gets its high bit from the
// subtraction, and a byte above '~' has it before or after the addition.
func isPrintableASCII[S string | []byte](s S) bool {
	const ones = 0x0101010101010101
	_ = s[7]
	w := uint64(s[0]) | uint64(s[1])<<8 | uint64(s[2])<<16 | uint64(s[3])<<24 |
		uint64(s[4])<<32 | uint64(s[5])<<40 | uint64(s[6])<<48 | uint64(s[7])<<56
	return ((w-' '*ones)|(w+ones)|w)&(0x80*ones) == 0
}

// escaper escapes a stream, and keeps its lines and tabs. A write may end inside a character.
type escaper struct {
	mu   sync.Mutex
	rest string // the start of a character
}

func (f *escaper) escape(p []byte) []byte {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.rest != "" {
		p = append([]byte(f.rest), p...)
	}
	end := len(p)
	for i := len(p) - 1; i >= max(len(p)-utf8.UTFMax, 0); i-- {
		if utf8.RuneStart(p[i]) {
			if !utf8.FullRune(p[i:]) {
				end = i
			}
			break
		}
	}
	p, f.rest = p[:end], string(p[end:])
	const kept = "\n\t"
	if at, _, _ := findUnwanted(p, kept); at == len(p) {
		return p
	}
	return []byte(escapeExcept(string(p), kept))
}
