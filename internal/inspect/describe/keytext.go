package describe

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"
)

// ParseKey reads the key of any flag, in the forms in which TiDB, TiKV, PD, their clients and this
// tool print keys:
//   - hex in upper or lower case, also with 0x
//   - the escapes of tikv-ctl, protobuf and Go, also if a logger has escaped them again. A text
//     without any needs quotes, or the z of a database key
//   - lists of bytes: [116, 128], [116 128], []byte{0x74, 0x80}
//   - the names of TiDB's keys, see parseName
//   - base64, for a key of TiDB
//
// The key may have quotes, and the name of its field in a log or an error. ParseKey does not tell
// user keys from encoded ones: see Decoded.
func ParseKey(text string) ([]byte, error) {
	key, err := parseWrapped(text)
	var named *UnusableKeyError
	switch {
	case errors.As(err, &named):
		return nil, err
	case !mentionsKey.MatchString(text) || isMeantAsHex(trimQuotes(text)):
		return key, err
	case err == nil && (beginsLikeTiDBKey(key) || keyField.MatchString(text) && !utf8.Valid(key)):
		return key, nil
	}
	return nil, errNotOneKey
}

// UnusableKeyError says that a text stands for an encoded key, but does not give its bytes.
type UnusableKeyError struct {
	Reason string
	// Candidates are the user keys that the text may stand for. The list may be incomplete.
	Candidates [][]byte
}

func (e *UnusableKeyError) Error() string { return e.Reason }

var errNotOneKey error = &UnusableKeyError{Reason: "this is not exactly one complete key: paste " +
	"one key in hex, or name a row as 'table ID row HANDLE'; the command tables shows the ids"}

var (
	// mentionsKey finds a key of TiDB, or a part of its name, anywhere in a text.
	mentionsKey = regexp.MustCompile(`748000[[:xdigit:]]{12}|t\\+(200|x80)\\+(000|x00)|` +
		`0x74, 0x80|\[116,? 128|dIAAAAAA|tableID=|metaKey=|"table_id\\*"|` +
		`\b(handle|row_id)(: |=)|^"?(t_\d+_[ri]_|table \d+ (row|index) )|^t200000000000`)
	// keyField finds any key in [key=7480], start_key: "t\200", and "end_key": "7480",.
	keyField = regexp.MustCompile(`^\[?"?(?:[\w -]*[kK]ey|primary\w*)"?(?:=|: +)` +
		`([[:xdigit:]]+|\?|".+"|\[[\d, ]+\])\]?,?$`)
	// wrappers find a value among other text. A key of RawKV can look the same, such as user:1234.
	// So they count only for a key of TiDB.
	wrappers = []*regexp.Regexp{
		regexp.MustCompile(`(?s)^(.+),$`),
		regexp.MustCompile(`(?s)^\[(.+)\]$`),
		regexp.MustCompile(`(?s)^\w*\((.+)\)$`),                  // Some(…), Key(…)
		regexp.MustCompile(`(?s)^[bxX](["'].+["'])$`),            // literals of Rust and SQL
		regexp.MustCompile(`(?s)^\\*"?[\w. -]+\\*"?[:=] *(.+)$`), // any field
	}
	redactionMarks = strings.NewReplacer("‹", "", "›", "")
	escapedByte    = regexp.MustCompile(`\\([0-3][0-7]{2}|x[[:xdigit:]]{2})`)
)

// maxWrappers bounds the layers of fields, quotes and escapes around a key.
const maxWrappers = 8

// parseWrapped removes one layer after the other, until it finds a key of TiDB. If there is none,
// the text counts as it is.
func parseWrapped(text string) ([]byte, error) {
	text = strings.TrimSpace(text)
	if m := keyField.FindStringSubmatch(redactionMarks.Replace(text)); m != nil {
		text = m[1]
	}
	inner := redactionMarks.Replace(text)
	for range maxWrappers {
		key, err := parseBare(inner)
		var named *UnusableKeyError
		if errors.As(err, &named) || err == nil && beginsLikeTiDBKey(key) {
			return key, err
		}
		if key, err := base64.StdEncoding.DecodeString(inner); err == nil &&
			beginsLikeTiDBKey(key) {
			return key, nil
		}
		inner = unwrap(inner)
	}
	return parseBare(text)
}

// unwrap removes the outermost layer around a key.
func unwrap(text string) string {
	for _, w := range wrappers {
		if m := w.FindStringSubmatch(text); m != nil {
			return m[1]
		}
	}
	if inner, err := unescape(trimQuotes(text)); err == nil && utf8.Valid(inner) {
		return string(inner)
	}
	return text
}

// parseBare reads a key without the name of a field.
func parseBare(text string) ([]byte, error) {
	inner := trimQuotes(text)
	if key, err := parseName(inner); key != nil || err != nil {
		return key, err
	}
	// A few hex digits in quotes are a text if their number is odd, such as "a".
	isShortAndOdd := len(inner)%2 == 1 && len(inner) < 8
	isQuotedText := inner != text && (!isMeantAsHex(inner) || isShortAndOdd)
	switch {
	case inner == "?":
		return nil, &UnusableKeyError{Reason: "the log hides its keys (security.redact-info-log)"}
	case strings.Contains(inner, `\ufffd`) || strings.Contains(inner, "\uFFFD"):
		return nil, &UnusableKeyError{Reason: "the logger has replaced bytes of this key by " +
			"U+FFFD: look for its hex form"}
	case isList(inner):
		return parseList(inner)
	case strings.Contains(inner, `\`) || strings.HasPrefix(inner, "z") || isQuotedText:
		return parseEscaped(inner)
	}
	return parseHex(redactionMarks.Replace(inner))
}

func parseHex(text string) ([]byte, error) {
	b, err := hex.DecodeString(strings.TrimPrefix(strings.TrimPrefix(text, "0x"), "0X"))
	switch {
	case err == nil:
		return b, nil
	case errors.Is(err, hex.ErrLength):
		return nil, fmt.Errorf("%q is not hex: the number of digits is odd", text)
	case isMeantAsHex(text):
		return nil, fmt.Errorf("%q is not hex: %w", text, err)
	}
	return nil, fmt.Errorf(`%q is not hex: write a key that is a text in double quotes, '"like so"'`,
		text)
}

// isMeantAsHex tells whether a text is hex, or a hex key with a mistake.
func isMeantAsHex(text string) bool {
	t := strings.ToLower(text)
	return strings.Trim(t, "0123456789abcdef") == "" || strings.HasPrefix(t, "0x") ||
		strings.HasPrefix(strings.TrimPrefix(t, "7a"), "74800000")
}

// trimQuotes removes a pair of quotes around a text that is not empty.
func trimQuotes(text string) string {
	if n := len(text); n > 2 && text[0] == text[n-1] && (text[0] == '"' || text[0] == '\'') {
		return text[1 : n-1]
	}
	return text
}

// PlainKey reads a text literally as a key, with its spaces and quotes. ok is false if the text is
// hex, a list of bytes, or has a wrong escape.
func PlainKey(text string) (key []byte, ok bool) {
	inner := trimQuotes(strings.TrimSpace(text))
	key, err := unescape(text)
	return key, err == nil && !isMeantAsHex(inner) && !isList(inner)
}

// goList is a slice of bytes as Go prints it with %#v.
var goList = regexp.MustCompile(`^(?:\[\]byte|\[\]uint8|\w+\.Key)\{(.*)\}$`)

func isList(text string) bool { return strings.HasPrefix(text, "[") || goList.MatchString(text) }

func parseList(text string) (out []byte, _ error) {
	list, closed := strings.CutSuffix(text[1:], "]")
	if m := goList.FindStringSubmatch(text); m != nil {
		list, closed = m[1], true
	}
	if !closed {
		return nil, fmt.Errorf("%q has no closing bracket: put quotes around the list", text)
	}
	for n := range strings.FieldsSeq(strings.ReplaceAll(list, ",", " ")) {
		c, err := strconv.ParseUint(n, 10, 8)
		if digits, isHex := strings.CutPrefix(n, "0x"); isHex {
			c, err = strconv.ParseUint(digits, 16, 8)
		}
		if err != nil {
			return nil, fmt.Errorf("%q is not a list of bytes: %w", text, err)
		}
		out = append(out, byte(c))
	}
	if out == nil {
		return nil, fmt.Errorf("%q is an empty list", text)
	}
	return out, nil
}

// parseEscaped is unescape, once more for each logger that has doubled the backslashes.
func parseEscaped(text string) ([]byte, error) {
	isBinary := func(r rune) bool { return r < ' ' || r == utf8.RuneError }
	for {
		if bareQuote.MatchString(text) && mentionsKey.MatchString(text) {
			return nil, errors.New("the key ends before the text does")
		}
		key, err := unescape(text)
		if err != nil || bytes.ContainsFunc(key, isBinary) || !escapedByte.Match(key) {
			return key, err
		}
		text = trimQuotes(string(key))
	}
}

// bareQuote finds a double quote that is not escaped.
var bareQuote = regexp.MustCompile(`(^|[^\\])(\\\\)*"`)

// unescape decodes the escapes of Go. They include those of protobuf's text format, and of tikv-ctl
// (tikv components/tikv_util/src/escape.rs).
func unescape(s string) ([]byte, error) {
	out := make([]byte, 0, len(s))
	for s != "" {
		switch {
		case s[0] != '\\':
			out, s = append(out, s[0]), s[1:]
		case len(s) == 1:
			return nil, errors.New("the key ends with a backslash")
		case s[1] == '\'':
			out, s = append(out, s[1]), s[2:]
		default:
			r, isMultibyte, rest, err := strconv.UnquoteChar(s, '"')
			if err != nil {
				return nil, fmt.Errorf("escape %q is too short, or unknown", s[:min(len(s), 4)])
			}
			s = rest
			if isMultibyte {
				out = utf8.AppendRune(out, r)
			} else {
				out = append(out, byte(r))
			}
		}
	}
	return out, nil
}
