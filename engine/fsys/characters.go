package fsys

import (
	"bytes"
	"errors"
	"fmt"
	"unicode"
	"unicode/utf8"
)

var errLoneCR = errors.New("a line ends with CR alone: convert the file with tr '\\r' '\\n'")

// checkVisible returns an error if a text begins with a character that an editor does not show.
func checkVisible(text []byte) error {
	switch r, _ := utf8.DecodeRune(text); {
	case r == '\r' && !bytes.HasPrefix(text, []byte("\r\n")):
		return errLoneCR
	case r >= utf8.RuneSelf && !unicode.IsPrint(r):
		return fmt.Errorf("an invisible character, %U: delete it, or type a space instead", r)
	}
	return nil
}

// AtCharacter returns the error of a parser that has stopped at the beginning of rest. If the
// character there is hidden or not ASCII, it names that: parsers name only its first byte.
func AtCharacter(rest []byte, err error) error {
	if why := checkVisible(rest); why != nil {
		return why
	}
	if r, size := utf8.DecodeRune(rest); size > 1 {
		return fmt.Errorf("the character %c (%[1]U) is not allowed here", r)
	}
	return err
}

// WithHidden adds the first hidden character of a text to the error of a parser that does not say
// where it has stopped.
func WithHidden(text []byte, err error) error {
	if !utf8.Valid(text) {
		return err
	}
	for i := range string(text) {
		if why := checkVisible(text[i:]); why != nil {
			return fmt.Errorf("%w; line %d: %w", err, LineAt(text, int64(i)), why)
		}
	}
	return err
}
