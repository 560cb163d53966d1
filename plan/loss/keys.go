package loss

import (
	"bytes"
	"fmt"
	"strconv"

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

func borderOf(k []byte) border {
	user, rest, err := mvcc.DecodeBytes(k)
	if err != nil {
		user, rest = k, nil // raw data of API V1 are not encoded
	}
	return border{mvcc.DescribeUserKey(user), user, len(rest) > 0}
}

// Key describes an encoded key for people. A key of TiDB is decoded, and a printable one is quoted.
// The result has no control characters. It is "" for the ends of the key space.
func Key(k []byte) string {
	const keyspacePrefix = 4
	switch b := borderOf(k); {
	case len(k) == 0:
		return ""
	case b.Kind == mvcc.KeyOther, b.KeyspaceID == nil && b.TableID != 0 && plan.TableOf(k) == 0:
		return quoted(b.user)
	case b.Kind == mvcc.KeyRaw || b.Kind == mvcc.KeyTxn:
		return fmt.Sprintf("keyspace %d %s %s", *b.KeyspaceID, b.Kind,
			quoted(b.user[keyspacePrefix:]))
	default:
		return b.String()
	}
}

// quoted returns a key as text if three quarters of its bytes are printable, else as hex.
func quoted(key []byte) string {
	binary := 0
	for _, c := range key {
		binary += plan.Btoi(c < ' ' || c > '~')
	}
	if 4*binary > len(key) {
		return fmt.Sprintf("%X", key)
	}
	return strconv.QuoteToASCII(string(key))
}

// Keys describes a span without the names of tables.
func Keys(s plan.Span) string {
	from, to := Key(s.Start), Key(s.End)
	switch {
	case from == "" && to == "":
		return "all keys"
	case from == "":
		return "keys up to " + to
	case to == "":
		return "keys from " + from
	case from == to:
		return "key " + from
	}
	return "keys from " + from + " to " + to
}

// within describes a part of a table; "" for the whole table.
func within(table int64, s plan.Span) string {
	all, a, b := plan.TableSpan(table), borderOf(s.Start), borderOf(s.End)
	first, last := bytes.Equal(s.Start, all.Start), bytes.Equal(s.End, all.End)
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
	return "key " + quoted(b.user[min(len(b.user), 9):])
}
