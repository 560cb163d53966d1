package humanize

import (
	"regexp"
	"strings"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Key describes a memcomparable key, such as the border of a region, for people. The result has no
// control characters. It is "" for the ends of the key space. keyspaces says that the cluster has
// API V2, whose keys begin with a keyspace.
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

// escapes matches a run of four or more \xNN escapes. Its second branch consumes any other
// backslash with the next character. So an escaped backslash before an x, as in \\x41, starts no
// run.
var escapes = regexp.MustCompile(`(\\x..){4,}|\\.`)

// Shorten cuts a result of Key to 48 characters. It first reduces each long run of escapes to its
// first one: "a\x01\x02\x03\x04b" becomes "a\x01…b". If the key is still too long, Shorten cuts off
// its end, but keeps the closing quote.
func Shorten(key string) string {
	const width = 48
	key = escapes.ReplaceAllStringFunc(key, func(run string) string {
		if len(run) == len(`\\`) { // the second branch of escapes
			return run
		}
		return run[:len(`\x00`)] + "…"
	})
	text := []rune(key)
	if len(text) <= width {
		return key
	}
	// Leaves room for … and the quote.
	cut := string(text[:width-2])
	// The cut may split an escape.
	if i := strings.LastIndexByte(cut, '\\'); i > len(cut)-len(`\x00`) {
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
	case from == to: // the keys differ only in the parts that Shorten has removed
		return "some keys " + from
	default:
		return "keys from " + from + " to " + to
	}
}
