package hint

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// shellSafe has the characters that need no quotes in a shell.
const shellSafe = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-./:,=@%+"

// Quote quotes a word so that every POSIX shell reads it unchanged. A word with control characters
// or invalid UTF-8 becomes "$(printf '…')" with octal escapes, which is safe to print on a
// terminal. The shorter form $'…' would not work in dash.
func Quote(word string) string {
	if word != "" && strings.Trim(word, shellSafe) == "" {
		return word
	}
	if utf8.ValidString(word) && !strings.ContainsFunc(word, IsControl) {
		return SingleQuote(word)
	}
	// A shell drops the newlines at the end of printf's output. So they follow it in plain quotes.
	head := strings.TrimRight(word, "\n")
	var b strings.Builder
	for i, c := range []byte(head) {
		// printf would take % for a verb, and a leading - for an option.
		looksLikeOption := i == 0 && c == '-'
		safe := strings.IndexByte(shellSafe+" ", c) >= 0
		if c == '%' || looksLikeOption || !safe {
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

// SingleQuote quotes any word for a shell, and leaves its control characters as they are. People
// get the result of Quote.
func SingleQuote(word string) string { return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'" }

// IsControl tells whether a terminal obeys a character instead of showing it.
func IsControl(r rune) bool {
	return unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r)
}
