package plan

import (
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// The guard searches for rows that a plan would delete, and that no other replica has. This file
// has the data that it exchanges with the stores. A RowQuery selects rows. A store answers with
// digests, each a hash and counts of many rows, or with the timestamps of each Row.

// The driver of a repair asks these kinds of questions, and not the planner. A store answers with
// its data after its part of the plan. Only package repair/agent knows their arguments and answers.
const (
	AskDigests  = "digests"  // of its rows, for the guard
	AskVersions = "versions" // the keys and timestamps of its rows, for the guard
	AskPreview  = "preview"  // of its rewind
	AskHistory  = "history"  // its locks, or the records of their transactions
)

// OfGuard tells whether the guard asks the question.
func (q Question) OfGuard() bool { return q.Kind == AskDigests || q.Kind == AskVersions }

// RawForm is the form of a cluster's RawKV data.
type RawForm uint8

const (
	NoRawData    RawForm = iota
	RawPairs             // API V1, with or without TTL
	RawVersioned         // API V2
	RawStray             // API V1, beside transactional data
)

// Join returns the form of a cluster whose stores report the forms f and other. Any form wins over
// NoRawData, because an empty store shows no raw data. RawPairs and RawVersioned win over RawStray.
// Otherwise the higher value wins.
func (f RawForm) Join(other RawForm) RawForm {
	if min(f, other) != NoRawData && max(f, other) == RawStray {
		return min(f, other)
	}
	return max(f, other)
}

// Unversioned tells whether the raw data are those of API V1.
func (f RawForm) Unversioned() bool { return f == RawPairs || f == RawStray }

// RowQuery selects rows of one store.
type RowQuery struct {
	Raw RawForm `json:"raw_form,omitempty"`
	// Readers get the versions between SafePoint and Until.
	SafePoint mvcc.TS `json:"safe_point"`
	Until     mvcc.TS `json:"until_ts"`
	// Primaries: commit records and locks that write no value count, too.
	Primaries bool `json:"primaries,omitempty"`
	// Strays: the store skips each range that begins in one of its live replicas. So one query
	// serves all stores.
	Strays bool       `json:"strays,omitempty"`
	Ranges []RowRange `json:"ranges"`
}

// RowRange selects the rows of one span.
type RowRange struct {
	Span
	Raw bool `json:"raw,omitempty"` // RawKV data, not transactional data
	// The writes of the log entries (Applied, Last] of a region count, too.
	RegionID uint64 `json:"region_id,omitempty"`
	Applied  uint64 `json:"applied,omitempty"`
	Last     uint64 `json:"last,omitempty"`
	// Version is that of the region when TiKV applies these entries. It refuses those of another
	// version. 0: the entries themselves show it.
	Version uint64 `json:"version,omitempty"`
	// Deletions are applied log entries of the region. The rows that they delete count as deleted,
	// although GC may have removed these deletions from the data.
	Deletions Indexes `json:"deletions_in,omitzero"`
	// Parts narrow the span, in key order. Each gets one digest. Without them, the store divides
	// the span into digests by itself.
	Parts []Span `json:"parts,omitempty"`
	// History: versions below the safe point count, too.
	History bool `json:"history,omitempty"`
	// Erased asks for the rows that the repair has deleted when it wrote RegionID, instead.
	Erased bool `json:"erased,omitempty"`
}

// RowDigest sums up consecutive rows.
type RowDigest struct {
	Range int `json:"range"` // index in RowQuery.Ranges
	Span
	Table int64       `json:"table_id,omitempty"` // of all rows, if the store has divided the span
	Index int64       `json:"index_id,omitempty"`
	Hash  Fingerprint `json:"hash,omitzero"` // zero: there are no rows
	// RowCounts and Locks are what a replica without any of these rows lacks.
	RowCounts
	Locks int `json:"locks,omitempty"`
	// FirstMissed is the key of the first row in RowCounts.
	FirstMissed raftstate.Key `json:"first_missed,omitempty"`
	// Ingests: the log entries ingest a file, which may bring any row.
	Ingests bool `json:"ingests,omitempty"`
	// Traced: the log has all entries of RowRange.Deletions, and they name each row that they
	// delete.
	Traced bool `json:"traced,omitempty"`
}

// RowCounts counts the rows that one replica has and others lack. A row is in at most one count.
type RowCounts struct {
	// Lost: the newest version is missing, and no deletion explains that.
	Lost RowCount `json:"lost,omitzero"`
	// Gone: all versions are missing, and they are so old that GC can have removed them.
	Gone RowCount `json:"gone,omitzero"`
	// Partly: an older version above the safe point is missing.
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
