package report

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file has the lines of a report that show until when each replica was written. From them,
// package recoverypoint finds a time at which no transaction is partial.

// Activity tells when a replica was last written. A report has such a line only for replicas with
// recent writes, and for those whose raft log is not Quiet.
type Activity struct {
	Kind     string `json:"kind"` // LineActivity
	StoreID  uint64 `json:"store_id"`
	RegionID uint64 `json:"region_id"`
	// Mark is the newest timestamp that was found in the data and in committed log entries. The
	// replica has every entry that its region had committed before PD gave this timestamp out.
	Mark mvcc.TS `json:"mark_ts"`
	// Bound is at or above every timestamp in the data and the log, committed or not.
	Bound mvcc.TS `json:"bound_ts"`
	// Busy is true if the region was written all the time until Mark.
	Busy bool `json:"busy,omitempty"`
	// PauseMS is the longest time between two of its last 32 timestamps, in milliseconds; 0 if
	// there are fewer.
	PauseMS int64 `json:"pause_ms,omitempty"`
	// Tables are the tables with known writes, by id; nil: unknown.
	Tables []TableActivity `json:"tables,omitempty"`
	// Importing: a file of the region waits in import/, and cannot be read. It may be of any table.
	Importing bool `json:"importing,omitempty"`
}

func compareActivity(a, b *Activity) int {
	return cmp.Or(cmp.Compare(a.RegionID, b.RegionID), cmp.Compare(a.StoreID, b.StoreID))
}

// ActivityOf returns the activity of a replica; zero if it has none. The input must be sorted.
func (in *Input) ActivityOf(region, store uint64) Activity {
	i, ok := slices.BinarySearchFunc(in.Activity, Activity{RegionID: region, StoreID: store},
		func(a *Activity, b Activity) int { return compareActivity(a, &b) })
	if !ok {
		return Activity{}
	}
	return *in.Activity[i]
}

// TableActivity tells when the keys of one table in a replica were written. Uncommitted log entries
// count, too.
type TableActivity struct {
	Table int64   `json:"table_id"` // 0: the keys outside of all tables
	Last  mvcc.TS `json:"last_ts"`
	// PauseMS is the longest time between two of the last writes, in milliseconds.
	PauseMS int64 `json:"pause_ms,omitempty"`
	// Sporadic is true if its last writes came seconds or minutes apart: see recoverypoint.Recent.
	Sporadic bool `json:"sporadic,omitempty"`
	// Importing: the log ends with an ingest into the table, or a file of it waits in import/.
	Importing bool `json:"importing,omitempty"`
	// Ingest tells more about Importing; 0: unknown.
	Ingest Ingest `json:"ingest,omitempty"`
}

// Ingest is a sign of an import into a table. Of several signs, the highest counts.
type Ingest int

// The signs.
const (
	IngestedIndex Ingest = iota + 1 // the log or an outdated file has index entries
	IngestedRows                    // the same for rows
	IngestWaits                     // a file in import/ can still be ingested
)

// LoggedTxn is a committed transaction whose prewrites are still in a raft log. Commit records name
// no other keys, but prewrites do: the primary, and the secondaries of an async commit. If one of
// these keys has neither a record nor a lock, the transaction is partial.
type LoggedTxn struct {
	Kind     string  `json:"kind"` // LineTxn
	StoreID  uint64  `json:"store_id"`
	StartTS  mvcc.TS `json:"start_ts"`
	CommitTS mvcc.TS `json:"commit_ts"`
	// Keys are raw user keys outside of the region whose log names them.
	Keys []raftstate.Key `json:"keys"`
	// LogBegins is the first commit_ts in that log; 0: unknown.
	LogBegins mvcc.TS `json:"log_begins_ts,omitempty"`
}

// Quiet tells whether the log shows that the region was idle after its last write. A leader
// compacts the log some seconds after a write, so the log of an idle region ends with CompactLog. A
// log that has entries, but no write, is quiet, too.
//
// A log is not quiet if it is empty, or if no CompactLog follows its last write or missing entry.
// The replica may then have been cut off from its leader.
func (p *PeerRecords) Quiet() bool {
	for i := len(p.Log) - 1; i >= 0; i-- {
		switch g := p.Log[i]; {
		case g.Admin != nil && g.Admin.Type == raftstate.AdminCompactLog:
			return true
		case g.Write != nil || g.Kind == GroupMissing:
			return false
		}
	}
	return len(p.Log) > 0
}
