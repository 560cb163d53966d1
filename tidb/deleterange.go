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
	values, err := NewRows(&TableInfo{Columns: []*Column{
		{ID: 3, State: Public, Type: text}, {ID: 4, State: Public, Type: text},
		{ID: 5, State: Public, Type: FieldType{Tp: typeLonglong}}}}).Decode(key, value)
	if err != nil {
		return nil, nil, 0, err
	}
	lower, err1 := hex.DecodeString(string(values[0].Data))
	upper, err2 := hex.DecodeString(string(values[1].Data))
	n, err := strconv.ParseUint(string(values[2].Data), 10, 64)
	return lower, upper, mvcc.TS(n), errors.Join(err1, err2, err)
}
