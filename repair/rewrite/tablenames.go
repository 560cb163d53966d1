package rewrite

import (
	"bytes"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// tableNames finds the SQL table of a row. It remembers the last table, because neighbouring rows
// are mostly in the same one.
type tableNames struct {
	start []byte // rows whose keys have this prefix are in the table; empty: not in a table
	// name and id are the last result of the method of.
	name string
	id   int64
}

// of names the table of a row, or another part of the key space. It returns the name and
// the ID of a TableLoss.
func (t *tableNames) of(prefix []byte) (string, int64) {
	n := tableStart(prefix)
	if n > 0 && bytes.Equal(prefix[:n], t.start) {
		return t.name, t.id
	}
	t.start = append(t.start[:0], prefix[:n]...)
	user, err := mvcc.UserKey(prefix)
	t.name, t.id = "undecodable keys", 0
	if err == nil {
		k := mvcc.DescribeUserKey(user)
		t.name = k.Space()
		if k.KeyspaceID == nil {
			t.id = k.TableID
		}
	}
	return t.name, t.id
}

// tableStart returns the length of the prefix of an encoded key up to the end of the table id; 0 if
// the key is not in a table.
//
// After 'z', the key of a table has 't' and the 8 bytes of the id. In a keyspace, 4 bytes precede
// 't'. The encoding puts a marker after every 8 bytes.
func tableStart(prefix []byte) int {
	const group, marker2 = 9, 1 + 9 + 8
	if len(prefix) <= marker2 || prefix[group] != 0xFF {
		return 0
	}
	inSecond := 8 - int(0xFF-prefix[marker2]) // bytes of the user key in its second group
	switch {
	case prefix[1] == 't' && inSecond >= 1:
		return 1 + group + 1
	case prefix[1] == 'x' && prefix[5] == 't' && inSecond >= 5:
		return 1 + group + 5
	}
	return 0
}
