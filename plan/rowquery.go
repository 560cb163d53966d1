package plan

import (
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// The guard searches for rows that a plan would delete, and that no other replica has. This file
// has the data that it exchanges with the stores.
//
// Suppose that a plan deletes a replica on store 1, and keeps the one on store 2. The guard sends
// both stores a RowQuery for these keys. They answer with RowDigests, each a hash of many rows. If
// the hashes are equal, nothing is lost. If the digests do not decide, the guard asks for each Row
// with its timestamps, and compares the rows one by one.

// The driver of a repair asks these kinds of questions, and not the planner. A store answers with
// its data after its part of the plan. Only package repair/agent knows their arguments and answers.
const (
	AskDigests  = "digests"  // the digests of its rows, for the guard
	AskVersions = "versions" // the keys and timestamps of its rows, for the guard
	AskPreview  = "preview"  // the preview of its rewind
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
	// The query selects the versions that a client can read at some time from the GC safe point to
	// Until. Until is the T of a rewind, or else mvcc.MaxTS.
	SafePoint mvcc.TS `json:"safe_point"`
	Until     mvcc.TS `json:"until_ts"`
	// Primaries is set if the guard reads primary keys to learn whether their transactions have
	// committed. Write records and prewrites of type Lock then count too, although they change no
	// row.
	Primaries bool `json:"primaries,omitempty"`
	// Strays asks only for rows outside of the regions of the store. It skips each range that
	// begins in one of its live replicas, so all stores can get the same query.
	Strays bool       `json:"strays,omitempty"`
	Ranges []RowRange `json:"ranges"`
}

// RowRange selects the rows of one span.
type RowRange struct {
	Span
	Raw bool `json:"raw,omitempty"` // RawKV data, not transactional data
	// The store adds the writes of the raft log entries (Applied, Last] of this region to its rows,
	// as if it had applied them.
	RegionID uint64 `json:"region_id,omitempty"`
	Applied  uint64 `json:"applied,omitempty"`
	Last     uint64 `json:"last,omitempty"`
	// Version is the epoch version that the region has when TiKV applies these entries. TiKV
	// refuses entries of another version. If it is 0, the store takes it from the entries.
	Version uint64 `json:"version,omitempty"`
	// Deletions is a range of applied log entries of the region, in which the store looks for
	// deleted rows. After GC, the data have no trace of such a row, and it would look lost.
	Deletions Indexes `json:"deletions_in,omitzero"`
	// Parts narrow the span, in key order. Each gets one digest. Without them, the store divides
	// the span into digests by itself.
	Parts []Span `json:"parts,omitempty"`
	// History: versions below the safe point count, too.
	History bool `json:"history,omitempty"`
	// Erased asks for other rows than those of the span: the rows that the repair has deleted when
	// it wrote the region RegionID. They are no longer in the view, so the store answers from its
	// notes.
	Erased bool `json:"erased,omitempty"`
}

// RowDigest sums up consecutive rows.
type RowDigest struct {
	Range int `json:"range"` // index in RowQuery.Ranges
	Span
	// If the store has divided the span by itself, all rows belong to this table and index.
	Table int64       `json:"table_id,omitempty"`
	Index int64       `json:"index_id,omitempty"`
	Hash  Fingerprint `json:"hash,omitzero"` // zero: there are no rows
	// RowCounts and Locks count the loss for the case that no other replica has any of these rows.
	// The guard then need not fetch them.
	RowCounts
	Locks int `json:"locks,omitempty"`
	// FirstMissed is the key of the first row in RowCounts.
	FirstMissed raftstate.Key `json:"first_missed,omitempty"`
	// Ingests: the log entries ingest a file, which may bring any row.
	Ingests bool `json:"ingests,omitempty"`
	// Traced is true if the search in RowRange.Deletions was complete: the log has all these
	// entries, and each lists the keys that it deletes.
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
