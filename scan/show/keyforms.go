package show

import "github.com/tikv-repair/tikv-repair/mvcc"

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

// IsTableKey tells whether a user key is the prefix of a TiDB table, or is among its rows or
// indexes, also in a keyspace. The encoded form of such a key is never a table key.
func IsTableKey(user []byte) bool {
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
