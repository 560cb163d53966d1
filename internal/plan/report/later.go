package report

import (
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// AskLaterCounters asks a store which values TiDB's id counters have had after a time. All its
// replicas count, also those that the plan deletes.
const AskLaterCounters Kind[LaterQuery, LaterCounters] = "later-counters"

// LaterQuery names the time, and the unapplied entries to apply first.
type LaterQuery struct {
	After mvcc.TS   `json:"after_ts"`
	Logs  []KeptLog `json:"logs,omitempty"`
}

// LaterCounters has an element for each keyspace whose schema was written after the time.
type LaterCounters struct {
	Keyspaces []LaterSchema `json:"keyspaces,omitempty"`
}

// LaterSchema has the counters and the definitions that were written after a time.
type LaterSchema struct {
	// Prefix begins the user keys of the keyspace. It is empty without API V2.
	Prefix    raftstate.Key    `json:"prefix,omitempty"`
	Counters  []LaterCounter   `json:"counters,omitempty"`
	Tables    []LaterTable     `json:"tables,omitempty"`
	Databases map[int64]string `json:"databases,omitempty"`
}

// LaterTable is one definition of a table or a sequence.
type LaterTable struct {
	ID      int64         `json:"id"`
	DBID    int64         `json:"db_id"`
	Name    string        `json:"name"`
	AutoIDs []tidb.AutoID `json:"auto_ids,omitempty"`
}

// LaterCounter sums up the later values of a counter, of which there can be millions. Only the
// definition tells which of them is the furthest, and another store may have the definition.
type LaterCounter struct {
	Kind            string `json:"counter"`
	TableID         int64  `json:"table_id"`
	Lowest          int64  `json:"lowest"`
	Highest         int64  `json:"highest"`
	HighestUnsigned uint64 `json:"highest_unsigned"`
	// Last is the value of the transaction that began last, at LastStart.
	Last      int64   `json:"last"`
	LastStart mvcc.TS `json:"last_start_ts"`
}

// OneValue returns the LaterCounter of the value that one transaction has written.
func OneValue(kind string, table, value int64, start mvcc.TS) LaterCounter {
	return LaterCounter{kind, table, value, value, uint64(value), value, start}
}

// With returns the sum of the values of c and o. c may be zero.
func (c LaterCounter) With(o LaterCounter) LaterCounter {
	if c.Kind == "" {
		return o
	}
	c.Lowest, c.Highest = min(c.Lowest, o.Lowest), max(c.Highest, o.Highest)
	c.HighestUnsigned = max(c.HighestUnsigned, o.HighestUnsigned)
	if o.LastStart > c.LastStart {
		c.Last, c.LastStart = o.Last, o.LastStart
	}
	return c
}
