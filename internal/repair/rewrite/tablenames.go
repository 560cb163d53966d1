package rewrite

import (
	"bytes"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// tableNames finds the SQL table of a row. It remembers the last table, because neighbouring rows
// are mostly in the same one.
type tableNames struct {
	prefix []byte // rows whose keys have this prefix are in the table; empty: not in a table
	// name and id belong to the row that was looked up last.
	name string
	id   int64
}

// of returns the name and the id under which a TableTally counts a row. rowKey is its database key
// without a timestamp. A row outside of all tables gets the name of its part of the key space. The
// id is 0 for such a row, and for a table in a keyspace.
func (t *tableNames) of(rowKey []byte) (string, int64) {
	n := tablePrefixLen(rowKey)
	if n > 0 && bytes.Equal(rowKey[:n], t.prefix) {
		return t.name, t.id
	}
	t.prefix = append(t.prefix[:0], rowKey[:n]...)
	user, err := mvcc.UserKey(rowKey)
	if err != nil {
		t.name, t.id = "undecodable keys", 0
		return t.name, t.id
	}
	k := mvcc.DescribeUserKey(user)
	t.name, t.id = k.Space(), 0
	if k.KeyspaceID == nil {
		t.id = k.TableID
	}
	return t.name, t.id
}

// tablePrefixLen returns the length of the prefix of an encoded key up to the end of the table id;
// 0 if the key is not in a table.
//
// After 'z', the key of a table has 't' and the 8 bytes of the id. In a keyspace, 'x' and 3 bytes
// precede 't'. The memcomparable encoding puts a marker after each group of 8 bytes. So a row of
// table 0x2A begins with these 11 bytes: z t 80 00 00 00 00 00 00 FF 2A.
func tablePrefixLen(rowKey []byte) int {
	const (
		firstMarker   = 1 + 8 // positions in the encoded key
		secondGroup   = firstMarker + 1
		secondMarker  = secondGroup + 8
		fullGroup     = 0xFF // a marker is this value minus the padding of its group
		keyspaceBytes = 4
	)
	if len(rowKey) <= secondMarker || rowKey[firstMarker] != fullGroup {
		return 0
	}
	user := rowKey[1:firstMarker]                       // the first 8 bytes of the user key
	inSecond := 8 - int(fullGroup-rowKey[secondMarker]) // its bytes in the second group
	// 't' and the id have 9 bytes, so they reach 1 byte into the second group.
	switch {
	case user[0] == 't' && inSecond >= 1:
		return secondGroup + 1
	case user[0] == 'x' && user[keyspaceBytes] == 't' && inSecond >= keyspaceBytes+1:
		return secondGroup + keyspaceBytes + 1
	}
	return 0
}
