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
	done := 0 // s[:done] is in b
	for i := 0; i < len(s); {
		if ' ' <= s[i] && s[i] <= '~' { // nearly all of an output of gigabytes
			i++
			continue
		}
		r, n := utf8.DecodeRuneInString(s[i:])
		invalid := r == utf8.RuneError && n == 1
		unwantedControl := hint.IsControl(r) && !strings.ContainsRune(kept, r)
		if invalid || unwantedControl {
			b.WriteString(s[done:i])
			done = i + n
			if invalid || r < ' ' {
				fmt.Fprintf(&b, `\x%02x`, s[i])
			} else {
				fmt.Fprintf(&b, `\u%04x`, r)
			}
		}
		i += n
	}
	if done == 0 {
		return s
	}
	return b.String() + s[done:]
}

// escaper escapes a stream, and keeps its lines and tabs. A write may end inside a character.
type escaper struct {
	mu   sync.Mutex
	rest string // the start of a character
}

func (f *escaper) escape(p []byte) []byte {
	f.mu.Lock()
	defer f.mu.Unlock()
	s := f.rest + string(p)
	end := len(s)
	for i := len(s) - 1; i >= max(len(s)-utf8.UTFMax, 0); i-- {
		if utf8.RuneStart(s[i]) {
			if !utf8.FullRuneInString(s[i:]) {
				end = i
			}
			break
		}
	}
	f.rest = s[end:]
	return []byte(escapeExcept(s[:end], "\n\t"))
}
