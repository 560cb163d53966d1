package tidb

import (
	"time"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// VariablesTable is the table of the database mysql in which TiDB keeps its own state. Its GC
// commits a new safe point there before it deletes anything.
const VariablesTable = "tidb"

// The names of two rows of VariablesTable. Each cluster has the second one.
const (
	SafePointVariable    = "tikv_gc_safe_point"
	BootstrappedVariable = "bootstrapped"
)

// ParseVariable reads a row of VariablesTable.
func ParseVariable(key, row []byte) (name, value string, err error) {
	text := FieldType{Tp: typeVarchar, Flen: -1, Charset: "utf8mb4", Collate: "utf8mb4_bin"}
	values, err := NewRows(&TableInfo{Columns: []*Column{{ID: 1, State: Public, Type: text},
		{ID: 2, State: Public, Type: text}}}).Decode(key, row)
	if err != nil {
		return "", "", err
	}
	return string(values[0].Data), string(values[1].Data), nil
}

// ParseSafePoint reads the value of SafePointVariable, such as "20261230-12:44:00.123 +0000".
func ParseSafePoint(value string) (mvcc.TS, error) {
	at, err := time.Parse("20060102-15:04:05 -0700", value)
	if err != nil {
		return 0, err
	}
	const endOfMillisecond = false
	return mvcc.FromTime(at, endOfMillisecond), nil
}
