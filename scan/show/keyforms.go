package show

import "github.com/tikv-repair/tikv-repair/mvcc"

// Decoded returns the user key in a key that is encoded as PD or the database has it, also with a
// timestamp. ok is false if the key is not encoded. A user key can look like an encoded one.
func Decoded(key []byte) (user []byte, ok bool) {
	if len(key) == 0 || key[0] != mvcc.DataPrefix {
		key = append([]byte{mvcc.DataPrefix}, key...)
	}
	user, err := mvcc.UserKey(key)
	if prefix, _, split := mvcc.SplitKey(key); err != nil && split {
		user, err = mvcc.UserKey(prefix)
	}
	return user, err == nil
}

// IsTableKey tells whether a user key is the prefix of a TiDB table, or is among its rows or
// indexes, also in a keyspace. The encoded form of such a key is never one itself.
func IsTableKey(user []byte) bool {
	const keyspace, prefix = 4, 9
	if len(user) > keyspace && user[0] == 'x' {
		user = user[keyspace:]
	}
	if len(user) < prefix || user[0] != 't' || user[1] != 0x80 {
		return false
	}
	rest := string(user[prefix:min(len(user), prefix+2)])
	return rest == "" || rest == "_r" || rest == "_i"
}
