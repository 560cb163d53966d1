package report

import (
	"encoding/binary"
	"testing"
)

func TestDroppedKeys(t *testing.T) {
	key := func(table uint64, kind string, id uint64) string {
		b := binary.BigEndian.AppendUint64([]byte("t"), table^1<<63)
		return string(binary.BigEndian.AppendUint64(append(b, kind...), id^1<<63))
	}
	schema := Schema{Tables: []SchemaTable{{ID: 9}, {ID: 7, Public: true,
		OtherIDs:   []int64{5},
		Partitions: []SchemaPartition{{ID: 8}}, Indexes: []SchemaIndex{{ID: 1}}}}}
	partial := schema
	partial.Partial = true
	for user, want := range map[string]bool{
		key(8, "_r", 2): false, key(8, "_i", 1): false, key(7, "_i", 1): false, "mDBs": false,
		key(8, "_i", 2): true, key(6, "_r", 1): true, key(9, "_r", 1): false,
		key(5, "_r", 1): false, key(8, "_i", 0x7fff<<48|1): false,
		"x\x00\x00\x01" + key(6, "_r", 1): false,
	} {
		if schema.LiveTables().Dropped([]byte(user)) != want {
			t.Errorf("%q is dropped: %t", user, !want)
		}
		if partial.LiveTables().Dropped([]byte(user)) {
			t.Errorf("%q is dropped by a schema that may lack its table", user)
		}
	}
}
