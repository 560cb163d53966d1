package plan

import (
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// KeptCounter is an id counter of TiDB that a rewind does not take back. Each replica of Key gets
// the same new version: a Put of Value from StartTS, committed at T.
type KeptCounter struct {
	Table string        `json:"table"`
	Key   raftstate.Key `json:"key"` // raw user key
	// Value is as TiDB stores it: an unsigned number from 1<<63 on is negative.
	Value   int64   `json:"value"`
	StartTS mvcc.TS `json:"start_ts"`
}
