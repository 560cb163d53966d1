package show

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
)

// ParseBytes decodes the forms in which tools print keys, with or without quotes: upper- or
// lower-case hexadecimal, also with 0x; text with tikv-ctl's escapes; and TiKV's list of decimal
// bytes, as in "DefaultNotFound { key: [116, 128, 0] }".
func ParseBytes(text string) ([]byte, error) {
	text = unquoted(text)
	switch {
	case strings.HasPrefix(text, "["):
		return parseList(text)
	case strings.Contains(text, `\`):
		return unescape(text)
	}
	b, err := hex.DecodeString(strings.TrimPrefix(strings.TrimPrefix(text, "0x"), "0X"))
	if err != nil {
		return nil, fmt.Errorf("%q is not hex: %w", text, err)
	}
	return b, nil
}

// unquoted removes spaces, and a pair of quotes around more than nothing.
func unquoted(text string) string {
	text = strings.TrimSpace(text)
	if n := len(text); n > 2 && text[0] == text[n-1] && (text[0] == '"' || text[0] == '\'') {
		return text[1 : n-1]
	}
	return text
}

// ParseKey is ParseBytes, and also takes a key as text, with tikv-ctl's escapes. A text that only
// has the digits of hex is hex.
func ParseKey(text string) ([]byte, error) {
	if unquoted(text) != strings.TrimSpace(text) { // quotes around other text are a part of the key
		if b, err := ParseBytes(text); err == nil {
			return b, nil
		}
	}
	t := strings.ToLower(strings.TrimSpace(text))
	if strings.HasPrefix(t, "[") || strings.HasPrefix(t, "0x") ||
		strings.Trim(t, "0123456789abcdef") == "" {
		return ParseBytes(text)
	}
	return unescape(text)
}

func parseList(text string) ([]byte, error) {
	list, closed := strings.CutSuffix(text[1:], "]")
	if !closed {
		return nil, fmt.Errorf("%q has no closing bracket: put quotes around the list", text)
	}
	var out []byte
	for n := range strings.SplitSeq(list, ",") {
		c, err := strconv.ParseUint(strings.TrimSpace(n), 10, 8)
		if err != nil {
			return nil, fmt.Errorf("%q is not a list of bytes: %w", text, err)
		}
		out = append(out, byte(c))
	}
	return out, nil
}

// unescape decodes tikv-ctl's form of keys: printable ASCII characters, and the escapes \n \r \t \'
// \" \\ \ooo \xhh. Source: tikv components/tikv_util/src/escape.rs (unescape), master.
func unescape(s string) ([]byte, error) {
	short := map[byte]byte{'n': '\n', 'r': '\r', 't': '\t', '\'': '\'', '"': '"', '\\': '\\'}
	out := make([]byte, 0, len(s))
	for i := 0; i < len(s); i++ {
		if s[i] != '\\' {
			out = append(out, s[i])
			continue
		}
		i++
		if i == len(s) {
			return nil, fmt.Errorf("the key ends with a backslash")
		}
		digits, base, from := 3, 8, i
		if c, ok := short[s[i]]; ok {
			out = append(out, c)
			continue
		}
		if s[i] == 'x' {
			digits, base, from = 2, 16, i+1
		}
		if from+digits > len(s) {
			return nil, fmt.Errorf("escape %q is too short", s[i-1:])
		}
		v, err := strconv.ParseUint(s[from:from+digits], base, 8)
		if err != nil {
			return nil, fmt.Errorf("escape %q: %w", s[i-1:from+digits], err)
		}
		out = append(out, byte(v))
		i = from + digits - 1
	}
	return out, nil
}

// TableRowKey returns the user key of a TiDB row with an integer handle.
func TableRowKey(table, handle int64) []byte {
	k := append([]byte{'t'}, make([]byte, 0, 18)...)
	k = binary.BigEndian.AppendUint64(k, uint64(table)^1<<63)
	k = append(k, "_r"...)
	return binary.BigEndian.AppendUint64(k, uint64(handle)^1<<63)
}
