package advice

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// shellSafe has the characters that need no quotes in a shell.
const shellSafe = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-./:,=@%+"

// Quote returns a word as every POSIX shell reads it. The result is safe to print on a terminal:
// printf makes the control characters, because dash does not know $'…'.
func Quote(word string) string {
	if word != "" && strings.Trim(word, shellSafe) == "" {
		return word
	}
	if utf8.ValidString(word) && !strings.ContainsFunc(word, IsControl) {
		return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
	}
	// A shell drops the newlines at the end of a command's output.
	head := strings.TrimRight(word, "\n")
	var b strings.Builder
	for i, c := range []byte(head) {
		// printf would take % for a verb, and a leading - for an option.
		if c == '%' || c == '-' && i == 0 || strings.IndexByte(shellSafe+" ", c) < 0 {
			fmt.Fprintf(&b, `\%03o`, c)
		} else {
			b.WriteByte(c)
		}
	}
	out := `"$(printf '` + b.String() + `')"`
	if head != word {
		out += "'" + word[len(head):] + "'"
	}
	return out
}

// IsControl tells whether a terminal obeys a character instead of showing it.
func IsControl(r rune) bool {
	return unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r)
}
