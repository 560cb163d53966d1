package loss

import (
	"bytes"
	"fmt"
	"regexp"
	"strings"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
)

// border is a decoded start or end of a span.
type border struct {
	mvcc.KeyInfo
	user []byte
	// after: the border lies just after the key, so that an end includes the key.
	after bool
}

func borderOf(k []byte, keyspaces bool) border {
	user, rest, err := mvcc.DecodeBytes(k)
	if err != nil {
		user, rest = k, nil // raw data of API V1 are not encoded
	}
	return border{mvcc.DescribeKey(user, keyspaces), user, len(rest) > 0}
}

// Key describes an encoded key for people. The result has no control characters. It is "" for the
// ends of the key space.
func Key(l plan.Layout, k []byte) string {
	if len(k) == 0 {
		return ""
	}
	return borderOf(k, l.Keyspaces).String()
}

// escapes finds four or more bytes in a row that are not printable. It matches other escapes, too,
// so that the second half of one starts no match.
var escapes = regexp.MustCompile(`(\\x..){4,}|\\.`)

// Shorten makes a result of Key fit into a list: "vol\xFDA\x02…Df152". The JSON has the whole key.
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
	if cut = strings.TrimSuffix(cut, "…") + "…"; strings.HasSuffix(key, `"`) {
		return cut + `"`
	}
	return cut
}

// Keys describes a span without the names of tables.
func Keys(l plan.Layout, s plan.Span) string {
	start, end := Key(l, s.Start), Key(l, s.End)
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

// within describes a part of a table; "" for the whole table.
func within(table int64, s plan.Span) string {
	all, a, b := plan.TableSpan(table), borderOf(s.Start, false), borderOf(s.End, false)
	first, last := bytes.Equal(s.Start, all.Start), bytes.Equal(s.End, all.End)
	if bytes.Equal(s.Start, plan.RowSpan(table).Start) &&
		bytes.Equal(s.End, plan.RowSpan(table).End) {
		return "all rows"
	}
	if index := plan.IndexSpan(table, a.IndexID); bytes.Equal(s.Start, index.Start) &&
		bytes.Equal(s.End, index.End) {
		return a.place()
	}
	if first && !last && !b.after {
		return "below " + b.place()
	}
	if b.Handle != nil && !b.after {
		b.Handle = new(*b.Handle - 1)
	}
	if a.Handle != nil && a.after {
		a.Handle = new(*a.Handle + 1)
	}
	switch {
	case first && last:
		return ""
	case first:
		return "up to " + b.place()
	case last:
		return "from " + a.place()
	case a.Kind == mvcc.KeyIndex && a.place() == b.place():
		return "part of " + a.place()
	case a.place() == b.place():
		return a.place()
	case a.Handle != nil && b.Handle != nil:
		return fmt.Sprintf("rows %d..%d", *a.Handle, *b.Handle)
	}
	return "from " + a.place() + " to " + b.place()
}

// place describes a border within its table.
func (b border) place() string {
	switch {
	case b.Handle != nil:
		return fmt.Sprintf("row %d", *b.Handle)
	case b.Kind == mvcc.KeyRow:
		return "row " + b.CommonHandle
	case b.Kind == mvcc.KeyIndex:
		return fmt.Sprintf("index %d", b.IndexID)
	}
	return "key " + Shorten(mvcc.DescribeKey(b.user[min(len(b.user), 9):], false).String())
}
