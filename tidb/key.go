// Package tidb knows how TiDB lays its schema over the keys of a TiKV cluster. It is pure: no
// files, no clock, no logging.
package tidb

import (
	"encoding/binary"
	"strconv"
	"strings"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// The schema is a set of hashes, one key for each field:
//
//	+-----+--------------+------------+----------------+
//	| 'm' | enc("DBs")   | u64 BE 'h' | enc("DB:1")    |  DBInfo, JSON
//	| 'm' | enc("DB:1")  | u64 BE 'h' | enc("Table:2") |  TableInfo, JSON
//	+-----+--------------+------------+----------------+
//
// enc is the memcomparable form, mvcc.EncodeBytes.
// Source: pingcap/tidb v8.5 pkg/structure/{type,hash}.go, pkg/meta/meta.go.

// DatabaseRange holds the keys of all databases: user keys, the end exclusive.
func DatabaseRange() (lower, upper []byte) { return []byte("mDBs"), []byte("mDBt") }

// TableRange returns the range of meta keys with the schemas and the counters of all tables.
func TableRange() (lower, upper []byte) { return []byte("mDB:"), []byte("mDB;") }

// GlobalIDRange holds one key, NextGlobalID. Its value is the last id that TiDB has given to a
// database, a table, a partition or a job, as decimal text.
func GlobalIDRange() (lower, upper []byte) {
	key := func(kind uint64) []byte {
		return binary.BigEndian.AppendUint64(mvcc.EncodeBytes([]byte("m"), []byte("NextGlobalID")),
			kind)
	}
	const stringKind = 's' // a single value; 'h' is the field of a hash
	return key(stringKind), key(stringKind + 1)
}

// MaxGlobalID is the last id that TiDB gives out. Some system tables have fixed ids above it.
const MaxGlobalID = 1<<48 - 1 - 1000

// TablesAbove returns the range with the rows and index entries of all tables and partitions that
// can get an id above a given one.
func TablesAbove(id int64) (lower, upper []byte) {
	tablePrefix := func(id int64) []byte {
		return binary.BigEndian.AppendUint64([]byte{'t'}, uint64(id)^1<<63)
	}
	return tablePrefix(id + 1), tablePrefix(MaxGlobalID + 1)
}

// IndexRange returns the user keys of an index's entries under the id of a table or a partition.
func IndexRange(id, index int64) (lower, upper []byte) {
	return indexPrefix(id, index), indexPrefix(id, index+1)
}

func indexPrefix(id, index int64) []byte {
	return binary.BigEndian.AppendUint64(rowPrefix(id, 'i'), uint64(index)^1<<63)
}

// IndexesAbove holds the entries of a table's or a partition's indexes with ids above a given one.
// It ends before the temporary indexes, whose ids have upper bits set.
func IndexesAbove(table, index int64) (lower, upper []byte) {
	return indexPrefix(table, index+1), indexPrefix(table, 1<<48)
}

// DatabaseKey reads the id of a database from the user key of its schema.
func DatabaseKey(user []byte) (id int64, ok bool) {
	name, field := splitHashKey(user)
	if name != "DBs" {
		return 0, false
	}
	return parseID(field, "DB:")
}

// TableKey reads the ids of a table and of its database from the user key of the table's schema.
func TableKey(user []byte) (database, id int64, ok bool) {
	name, field := splitHashKey(user)
	database, ok = parseID(name, "DB:")
	if !ok {
		return 0, 0, false
	}
	id, ok = parseID(field, "Table:")
	return database, id, ok
}

// HistoryRange holds the finished changes of the schema.
func HistoryRange() (lower, upper []byte) { return []byte("mDDLJobHi"), []byte("mDDLJobHj") }

// CounterKey reads the key of a counter: its kind, such as TID for AUTO_INCREMENT or SID for a
// sequence, and the ids of the database and the table. Its value is the last number that was given
// out, as decimal text.
func CounterKey(user []byte) (kind string, database, id int64, ok bool) {
	name, field := splitHashKey(user)
	if database, ok = parseID(name, "DB:"); !ok {
		return "", 0, 0, false
	}
	kind, digits, _ := strings.Cut(field, ":")
	if id, ok = parseID(digits, ""); !ok || kind == "Table" {
		return "", 0, 0, false
	}
	return kind, database, id, true
}

// splitHashKey takes the key of a field apart; both parts are empty for any other key.
func splitHashKey(user []byte) (name, field string) {
	k := mvcc.DescribeUserKey(user)
	if k.Kind != mvcc.KeyMeta || k.KeyspaceID != nil || k.MetaType != "h" || k.Rest != "" {
		return "", ""
	}
	return k.MetaKey, k.MetaField
}

func parseID(text, prefix string) (int64, bool) {
	digits, ok := strings.CutPrefix(text, prefix)
	if !ok {
		return 0, false
	}
	n, err := strconv.ParseInt(digits, 10, 64)
	return n, err == nil
}

// Bare returns a user key without the keyspace of API V2 before it.
func Bare(user []byte) []byte {
	if mvcc.IsTxnV2Key(user) {
		return user[4:]
	}
	return user
}

// SplitRow splits the key of a row: "t", the id of its table or partition, "_r", and the handle.
// The id has 8 bytes, with the sign bit flipped. For any other key, the returned id is 0.
func SplitRow(user []byte) (id int64, handle []byte) {
	user = Bare(user)
	if len(user) < rowPrefixLen || user[0] != 't' || user[9] != '_' || user[10] != 'r' {
		return 0, nil
	}
	return int64(binary.BigEndian.Uint64(user[1:]) ^ 1<<63), user[rowPrefixLen:]
}
