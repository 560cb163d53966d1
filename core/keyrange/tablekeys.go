package keyrange

import (
	"encoding/binary"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// SchemaSpan has the keys of TiDB's schema: those with the prefix m.
var SchemaSpan = Span{Start: raftstate.Key("m"), End: raftstate.Key("n")}

// TableSpan returns the keys of a table.
func TableSpan(id int64) Span { return Span{Start: tableKey(id), End: tableKey(id + 1)} }

// RowSpan returns the keys of the rows of a table, without its indexes.
func RowSpan(id int64) Span {
	return Span{Start: tableKey(id, '_', 'r'), End: tableKey(id, '_', 's')}
}

// IndexSpan returns the keys of an index.
func IndexSpan(table, index int64) Span {
	return Span{Start: tableKey(table, appendID([]byte("_i"), index)...),
		End: tableKey(table, appendID([]byte("_i"), index+1)...)}
}

// tableKey returns the encoded key "t" + id + rest.
func tableKey(id int64, rest ...byte) raftstate.Key {
	const encodedSize = 18 // of most such keys
	raw := append(appendID(append(make([]byte, 0, 32), 't'), id), rest...)
	return slices.Clip(mvcc.EncodeBytes(make([]byte, 0, encodedSize), raw))
}

const signBit = 1 << 63

// appendID appends an id as TiDB encodes it: big endian, with the sign bit flipped.
func appendID(b []byte, id int64) []byte {
	return binary.BigEndian.AppendUint64(b, uint64(id)^signBit)
}

// TableOf returns the id of the table that an encoded key is in; 0 if there is none. The key begins
// with "t" and the id, whose first byte is 0x80. The encoding puts a marker after each 8 bytes.
func TableOf(k []byte) int64 {
	// The key begins: "t", 7 bytes of the id, the marker 0xFF, the last byte of the id.
	const markerOffset, twoGroups = 8, 18
	if len(k) < twoGroups || k[0] != 't' || k[1] != 0x80 || k[markerOffset] != 0xFF {
		return 0
	}
	var id [8]byte
	copy(id[:], k[1:markerOffset])
	id[7] = k[markerOffset+1]
	return int64(binary.BigEndian.Uint64(id[:]) ^ signBit)
}

// IsIndexKey tells whether an encoded key is that of an index entry: "_i" follows the table id.
func IsIndexKey(k []byte) bool {
	const afterID = 10
	return len(k) > afterID+1 && k[afterID+1] == 'i' && k[afterID] == '_' && TableOf(k) != 0
}
