package show

import (
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// ParseKey reads the key of any flag, in the forms in which tools print keys:
//   - hex in upper or lower case, also with 0x
//   - tikv-ctl's escapes; a text without any needs quotes, or the z of a database key
//   - TiKV's list of decimal bytes, as in "DefaultNotFound { key: [116, 128, 0] }"
//   - the names that TiDB and this tool give to the keys of tables, see parseName
//
// The key may have quotes, and the name of its field in a log or in the output of pd-ctl. ParseKey
// does not tell user keys from encoded ones: see Decoded.
func ParseKey(text string) ([]byte, error) {
	text = strings.TrimSpace(text)
	if m := keyField.FindStringSubmatch(text); m != nil {
		text = m[1]
	}
	inner := trimQuotes(text)
	if key, ok := parseName(inner); ok {
		return key, nil
	}
	quotedText := inner != text && !isMeantAsHex(inner)
	switch {
	case strings.HasPrefix(inner, "["):
		return parseList(inner)
	case strings.Contains(inner, `\`) || strings.HasPrefix(inner, "z") || quotedText:
		return unescape(inner)
	case inner == "?":
		return nil, errors.New("the log hides its keys (security.redact-info-log)")
	}
	digits := strings.TrimSuffix(strings.TrimPrefix(inner, "‹"), "›") // the marks of redaction
	b, err := hex.DecodeString(strings.TrimPrefix(strings.TrimPrefix(digits, "0x"), "0X"))
	switch {
	case err == nil:
		return b, nil
	case errors.Is(err, hex.ErrLength):
		return nil, fmt.Errorf("%q is not hex: the number of digits is odd", inner)
	case isMeantAsHex(inner):
		return nil, fmt.Errorf("%q is not hex: %w", inner, err)
	}
	return nil, fmt.Errorf(`%q is not hex: write a key that is a text in double quotes, '"like so"'`,
		inner)
}

// keyField finds the key in [key=7480], start_key: "t\200", and "end_key": "7480",.
var keyField = regexp.MustCompile(
	`^\[?"?\w*key"?(?:=|: +)(‹?[[:xdigit:]]+›?|\?|".+"|\[[\d, ]+\])\]?,?$`)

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
	return key, err == nil && !isMeantAsHex(inner) && !strings.HasPrefix(inner, "[")
}

var (
	// regionsName is a key in SHOW TABLE REGIONS: t_70_, t_70_r_100, t_70_i_1_0380. A clustered
	// primary key is in hex, and begins with 0.
	regionsName = regexp.MustCompile(
		`^t_(\d+)(?:_(?:(r)(?:_(-?[1-9]\d*|0))?|(i)(?:_(\d+))?)?)??(?:_((?:[[:xdigit:]]{2})*))?$`)
	// rowName is a row in a message of this tool, or in an error of TiDB.
	rowName = regexp.MustCompile(
		`^(?:table (\d+) row (-?\d+)|(?:key=)?\{?tableID=(\d+),(?: tableName=.*,)? handle=(-?\d+)\}?)$`)
)

// parseName returns the user key that the name of a table's key stands for.
func parseName(text string) (key []byte, ok bool) {
	var table, kind, number, rest string
	if m := regionsName.FindStringSubmatch(text); m != nil {
		// The groups of either a row or an index can match. The others are empty.
		rowMark, handle, indexMark, indexID := m[2], m[3], m[4], m[5]
		table, kind, number, rest = m[1], cmp.Or(rowMark, indexMark), cmp.Or(handle, indexID), m[6]
	} else if m := rowName.FindStringSubmatch(text); m != nil {
		ourTable, ourHandle, tidbTable, tidbHandle := m[1], m[2], m[3], m[4]
		table, kind, number = cmp.Or(ourTable, tidbTable), "r", cmp.Or(ourHandle, tidbHandle)
	} else {
		return nil, false
	}
	id, err := strconv.ParseInt(table, 10, 64)
	if err != nil {
		return nil, false
	}
	key = appendInt([]byte{'t'}, id)
	if kind != "" {
		key = append(key, '_', kind[0])
	}
	if number != "" {
		id, err = strconv.ParseInt(number, 10, 64)
		if err != nil {
			return nil, false
		}
		key = appendInt(key, id)
	}
	tail, _ := hex.DecodeString(rest) // regionsName has checked it
	return append(key, tail...), true
}

// appendInt appends TiDB's form of an integer: big endian, with the sign bit flipped.
func appendInt(key []byte, n int64) []byte {
	return binary.BigEndian.AppendUint64(key, uint64(n)^1<<63)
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
	return appendInt(append(appendInt([]byte{'t'}, table), "_r"...), handle)
}
