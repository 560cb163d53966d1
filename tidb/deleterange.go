package tidb

import (
	"encoding/hex"
	"errors"
	"strconv"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// The tables of the database mysql with the key ranges of dropped tables, partitions and indexes.
// GC destroys a range when the safe point has passed its time, and then moves its row to the second
// table. Source: pingcap/tidb pkg/ddl/util/util.go.
const (
	DeleteRangeTable     = "gc_delete_range"
	DoneDeleteRangeTable = "gc_delete_range_done"
)

// ParseDeleteRange reads a row of one of these tables: user keys, and the time of the drop.
func ParseDeleteRange(key, value []byte) (lower, upper []byte, ts mvcc.TS, err error) {
	text := FieldType{Tp: typeVarchar, Flen: -1, Charset: "utf8mb4", Collate: "utf8mb4_bin"}
	const startKeyID, endKeyID, tsID = 3, 4, 5 // the columns that matter
	table := &TableInfo{Columns: []*Column{
		{ID: startKeyID, State: Public, Type: text},
		{ID: endKeyID, State: Public, Type: text},
		{ID: tsID, State: Public, Type: FieldType{Tp: typeLonglong}},
	}}
	values, err := NewRows(table).Decode(key, value)
	if err != nil {
		return nil, nil, 0, err
	}
	startHex, endHex, tsText := values[0].Data, values[1].Data, values[2].Data
	lower, lowerErr := hex.DecodeString(string(startHex))
	upper, upperErr := hex.DecodeString(string(endHex))
	n, tsErr := strconv.ParseUint(string(tsText), 10, 64)
	return lower, upper, mvcc.TS(n), errors.Join(lowerErr, upperErr, tsErr)
}
