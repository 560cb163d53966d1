package describe

import (
	"bytes"
	"fmt"
	"regexp"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Decoded returns the user key in a key that is encoded as PD or the database has it, also with a
// timestamp. ok is false if the key is not encoded. A user key can look like an encoded one.
func Decoded(key []byte) (user []byte, ok bool) {
	if len(key) == 0 || key[0] != mvcc.DataPrefix {
		key = append([]byte{mvcc.DataPrefix}, key...)
	}
	user, err := mvcc.UserKey(key)
	if err == nil {
		return user, true
	}
	prefix, _, hasTimestamp := mvcc.SplitKey(key)
	if !hasTimestamp {
		return nil, false
	}
	user, err = mvcc.UserKey(prefix)
	return user, err == nil
}

// isTableKey tells whether a user key is the prefix of a TiDB table, or is among its rows or
// indexes, also in a keyspace. The encoded form of such a key is never a table key.
func isTableKey(user []byte) bool {
	const keyspaceLen = 4    // 'x' and the keyspace id
	const prefixLen = 9      // 't' and the table id
	const firstIDByte = 0x80 // of a positive table id below 1<<56: the sign bit is flipped
	if len(user) > keyspaceLen && user[0] == 'x' {
		user = user[keyspaceLen:]
	}
	if len(user) < prefixLen || user[0] != 't' || user[1] != firstIDByte {
		return false
	}
	rest := string(user[prefixLen:min(len(user), prefixLen+2)])
	return rest == "" || rest == "_r" || rest == "_i"
}

// IsTiDBKey is isTableKey, but also true for a key of TiDB's schema.
func IsTiDBKey(user []byte) bool {
	return isTableKey(user) || mvcc.DescribeUserKey(user).Kind == mvcc.KeyMeta
}

// beginsLikeTiDBKey is true for each form of a key of TiDB, and for the first bytes of a table's.
func beginsLikeTiDBKey(key []byte) bool {
	user, _ := Decoded(key)
	bare := bytes.TrimPrefix(key, []byte{mvcc.DataPrefix})
	return bytes.HasPrefix(bare, []byte("t\x80")) || IsTiDBKey(key) || IsTiDBKey(user) ||
		mvcc.DescribeUserKey(bare).TableID != 0
}

// cutTableKey matches the hex of an encoded key of a table, from its start to "_r" or "_i".
var cutTableKey = regexp.MustCompile(`^(7A)?7480.{12}FF..5F(72|69)`)

// CheckComplete fails for an encoded key of a table that has lost its end. As a user key, it would
// lie in another table.
func CheckComplete(key []byte) error {
	if _, ok := Decoded(key); !ok && cutTableKey.MatchString(humanize.Hex(key)) {
		return &UnusableKeyError{Reason: "this is an encoded key of a table, but its end is " +
			"missing or wrong"}
	}
	return nil
}

// DescribeInput tells the operator how a pasted key was understood.
func DescribeInput(user []byte) string {
	if name := mvcc.DescribeUserKey(user).String(); name != humanize.Hex(user) {
		return fmt.Sprintf("%X (%s)", user, name)
	}
	return humanize.Hex(user)
}
