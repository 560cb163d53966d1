package text

import (
	"regexp"
	"strings"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Key describes an encoded key for people. The result has no control characters. It is "" for the
// ends of the key space.
func Key(k []byte, keyspaces bool) string {
	if len(k) == 0 {
		return ""
	}
	user, _, err := mvcc.DecodeBytes(k)
	if err != nil {
		user = k // raw data of API V1 are not encoded
	}
	return mvcc.DescribeKey(user, keyspaces).String()
}

// escapes finds four or more bytes in a row that are not printable. It matches other escapes, too,
// so that the second half of one starts no match.
var escapes = regexp.MustCompile(`(\\x..){4,}|\\.`)

// Shorten makes a result of Key fit into a list: "vol\xFDA\x02…Df152". The JSON has the entire key.
func Shorten(key string) string {
	const width = 48
	key = escapes.ReplaceAllStringFunc(key, func(run string) string {
		if len(run) == len(`\\`) {
			return run
		}
		return run[:len(`\x00`)] + "…"
	})
	text := []rune(key)
	if len(text) <= width {
		return key
	}
	cut := string(text[:width-2])
	if i := strings.LastIndexByte(cut, '\\'); i > len(cut)-len(`\x00`) { // a part of an escape
		cut = strings.TrimRight(cut[:i], `\`)
	}
	cut = strings.TrimSuffix(cut, "…") + "…"
	if strings.HasSuffix(key, `"`) {
		return cut + `"`
	}
	return cut
}

// Keys describes a range of encoded keys, without the names of tables.
func Keys(lower, upper []byte, keyspaces bool) string {
	start, end := Key(lower, keyspaces), Key(upper, keyspaces)
	switch from, to := Shorten(start), Shorten(end); {
	case from == "" && to == "":
		return "all keys"
	case from == "":
		return "keys up to " + to
	case to == "":
		return "keys from " + from
	case start == end:
		return "key " + from
	case from == to:
		return "some keys " + from
	default:
		return "keys from " + from + " to " + to
	}
}
