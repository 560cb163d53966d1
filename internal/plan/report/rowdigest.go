package report

import (
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// The loss check searches for rows that a plan would delete, and that no other replica has. This
// file has the answers of a store to its RowQuery. The loss check first compares the RowDigests of
// two replicas. If these do not decide, it asks for each Row.

// RowDigest describes consecutive rows of one replica in two ways. Its hash shows whether another
// replica has the same rows. Its counts say what is lost if no other replica has any of them.
type RowDigest struct {
	Range int `json:"range"` // index in RowQuery.Ranges
	keyrange.Span
	// A query can prescribe the span of each digest (RowRange.Parts). If it does not, the store
	// chooses spans that lie within one table and index, and names these here.
	Table int64                    `json:"table_id,omitempty"`
	Index int64                    `json:"index_id,omitempty"`
	Hash  replicastate.Fingerprint `json:"hash,omitzero"` // zero: there are no rows

	// The next three fields are the worst case. The store counts as if no other replica had any of
	// these rows. If that turns out to be true, the loss check need not fetch the rows.
	RowCounts
	Locks int `json:"locks,omitempty"`
	// FirstMissed is the key of the first row that this worst case would lose.
	FirstMissed raftstate.Key `json:"first_missed,omitempty"`

	// Ingests is true if the unapplied entries ingest a file, which may bring any row.
	Ingests bool `json:"ingests,omitempty"`
	// A row that a client has deleted looks lost once GC has removed its versions. So a query can
	// name applied log entries (RowRange.Deletions) that the store searches for deletions. Traced
	// is true if that search was complete: each entry is still in the log, and lists the deleted
	// keys.
	Traced bool `json:"traced,omitempty"`
}

// RowCounts counts rows of one replica by how much of them the other replicas lack. A row is in
// at most one count.
type RowCounts struct {
	// Lost are rows whose newest version the others lack, while no deletion explains that.
	Lost RowCount `json:"lost,omitzero"`
	// Gone are rows that the others lack entirely, but so old that GC can have removed them.
	Gone RowCount `json:"gone,omitzero"`
	// Partly are rows of which the others lack only an older version above the safe point.
	Partly RowCount `json:"partly,omitzero"`
}

// RowCount is a number of rows, with their newest commit_ts.
type RowCount struct {
	Rows   int64   `json:"rows"`
	Newest mvcc.TS `json:"newest_commit_ts"`
}

// Add adds o to c.
func (c *RowCount) Add(o RowCount) { c.Rows, c.Newest = c.Rows+o.Rows, max(c.Newest, o.Newest) }

// Row has the timestamps of one key.
type Row struct {
	Range    int           `json:"range"`              // index in RowQuery.Ranges
	Key      raftstate.Key `json:"key"`                // encoded, as in a region's range
	Versions []RowVersion  `json:"versions,omitempty"` // the newest first
	Locks    []RowLock     `json:"locks,omitempty"`    // in the data and in the log entries
	// More tells that this is a piece of a long row, and that the next piece has older versions.
	// Only the first piece has the locks.
	More bool `json:"more,omitempty"`
}

// RowVersion is a committed Put or Delete. Raw data of API V1 have no timestamps.
type RowVersion struct {
	Commit  mvcc.TS `json:"commit_ts,omitempty"`
	Start   mvcc.TS `json:"start_ts,omitempty"`
	Deleted bool    `json:"deleted,omitempty"`
	NoValue bool    `json:"no_value,omitempty"` // the default column family lacks it
	Logged  bool    `json:"logged,omitempty"`   // only a log entry has the version
	// Sum is a hash of the record with its value; 0: not known.
	Sum uint64 `json:"sum,omitempty,string"`
}

// Contradicts tells whether two versions with the same commit_ts are known to differ.
func (v RowVersion) Contradicts(o RowVersion) bool {
	return v.Sum != 0 && o.Sum != 0 && v.Sum != o.Sum
}

// RowLock is a prewrite.
type RowLock struct {
	Start   mvcc.TS       `json:"start_ts"`
	Primary raftstate.Key `json:"primary"` // raw user key
	Async   bool          `json:"async_commit,omitempty"`
}
