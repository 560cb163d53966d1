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

// tableStart returns the length of the prefix of an encoded key up to the end of the table id; 0 if
// the key is not in a table.
//
// After 'z', the key of a table has 't' and the 8 bytes of the id. In a keyspace, 4 bytes precede
// 't'. The encoding puts a marker after every 8 bytes.
func tableStart(prefix []byte) int {
	const (
		firstMarker   = 1 + 8 // positions in the encoded key
		secondGroup   = firstMarker + 1
		secondMarker  = secondGroup + 8
		fullGroup     = 0xFF // a marker is this value minus the padding of its group
		keyspaceBytes = 4
	)
	if len(prefix) <= secondMarker || prefix[firstMarker] != fullGroup {
		return 0
	}
	user := prefix[1:firstMarker]                       // the first 8 bytes of the user key
	inSecond := 8 - int(fullGroup-prefix[secondMarker]) // its bytes in the second group
	// 't' and the id have 9 bytes, so they reach 1 byte into the second group.
	switch {
	case user[0] == 't' && inSecond >= 1:
		return secondGroup + 1
	case user[0] == 'x' && user[keyspaceBytes] == 't' && inSecond >= keyspaceBytes+1:
		return secondGroup + keyspaceBytes + 1
	}
	return 0
}
