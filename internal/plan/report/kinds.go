package report

import (
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// If the reports are not enough for a decision, the planner puts questions into the plan, and runs
// again with the answers of the stores. Each Ask constant is one kind of question. The types of its
// argument and of its answer follow it.

// AskKey asks a store for its facts about one transaction at one key.
const AskKey Kind[KeyQuery, KeyFacts] = "key"

// KeyQuery names a transaction and one of its keys.
type KeyQuery struct {
	Key     raftstate.Key `json:"key,omitempty"` // raw user key
	StartTS mvcc.TS       `json:"start_ts,omitempty"`
}

// KeyFacts is what a store has of a transaction at a key.
type KeyFacts struct {
	RegionID uint64 `json:"region_id,omitempty"`
	// Here is false if the store has no replica with the key, or if damage may hide the facts.
	Here bool `json:"here"`
	// Facts are in index order: from the data (Index 0), then from the unapplied entries.
	Facts []KeyFact `json:"facts,omitempty"`
}

// KeyFact is one thing that is known about a transaction at one key. Exactly one of Commit,
// Rollback, Lock, Unlock is set.
type KeyFact struct {
	// 0: in the data; else the index of the unapplied entry
	Index  uint64      `json:"index,omitempty"`
	Commit *CommitFact `json:"commit,omitempty"`
	// Rollback is true for a Rollback record, or an overlapped rollback flag, at start_ts.
	Rollback bool        `json:"rollback,omitempty"`
	Lock     *LockReport `json:"lock,omitempty"`   // also a pessimistic one: type S
	Unlock   bool        `json:"unlock,omitempty"` // an entry deletes the key's lock
}

// CommitFact is a Put, Delete or Lock record with the transaction's start_ts.
type CommitFact struct {
	CommitTS mvcc.TS `json:"commit_ts"`
	Type     string  `json:"type"` // P, D, L
}

// AskCommits asks a store for the commit records of some transactions, at any key.
const AskCommits Kind[CommitsQuery, FoundCommits] = "commits"

// CommitsQuery names transactions.
type CommitsQuery struct {
	Starts []mvcc.TS `json:"transactions,omitempty"` // their start_ts, sorted
	Until  mvcc.TS   `json:"at_ts,omitempty"`        // the last commit_ts that counts
}

// FoundCommits answers AskCommits.
type FoundCommits struct {
	Commits []FoundCommit `json:"commits,omitempty"`
}

// FoundCommit is a commit record that a store has found at some key.
type FoundCommit struct {
	StartTS  mvcc.TS `json:"start_ts"`
	CommitTS mvcc.TS `json:"commit_ts"`
	// RegionID and Index name the unapplied entry that has the record; 0: it is in the data.
	RegionID uint64 `json:"region_id,omitempty"`
	Index    uint64 `json:"index,omitempty"`
}

// AskLateKeys asks a store for the keys that its logged transactions name, and that were committed
// after the end of their range. A report may have only a sample of them.
const AskLateKeys Kind[LateKeysQuery, LateKeys] = "late-keys"

// LateKeysQuery selects keys of transactions that committed up to Until. Ranges are sorted.
type LateKeysQuery struct {
	Ranges []RangeEnd `json:"ranges,omitempty"`
	Until  mvcc.TS    `json:"until_ts"`
}

// RangeEnd says that some keys have all commits up to TS.
type RangeEnd struct {
	keyrange.Span
	TS mvcc.TS `json:"ts"`
}

// Selects tells whether the query asks for an encoded key of a transaction with a commit_ts.
func (q LateKeysQuery) Selects(key []byte, commit mvcc.TS) bool {
	r := keyrange.At(q.Ranges, key)
	return r != nil && r.TS < commit && commit <= q.Until
}

// LateKeys answers AskLateKeys. Sampled: even these keys are too many, and Txns has a sample.
type LateKeys struct {
	Txns    []*LoggedTxn `json:"transactions,omitempty"`
	Sampled bool         `json:"sampled,omitempty"`
}

const (
	// AskNewer asks a store for the transactions that committed after a time.
	AskNewer Kind[TimeQuery, NewerTxns] = "newer"
	// AskCollected asks a store whether GC can have deleted versions that were visible at a time.
	AskCollected Kind[TimeQuery, replicastate.Collected] = "collected"
)

// TimeQuery names a time.
type TimeQuery struct {
	At mvcc.TS `json:"at_ts,omitempty"`
	// WithChanges asks for NewerTxns.Changes, which can take hundreds of kilobytes.
	WithChanges bool `json:"with_changes,omitempty"`
}

// NewerTxns answers AskNewer.
type NewerTxns struct {
	Sample *txn.Sample `json:"newer,omitempty"`
	// Changes has their tables and rows. It is nil without TimeQuery.WithChanges.
	Changes *txn.Changes `json:"changed,omitempty"`
}

// AskDeleteRanges asks a store for the rows of mysql.gc_delete_range and gc_delete_range_done.
const AskDeleteRanges Kind[KeptRows, DeleteRanges] = "delete-ranges"

// DeleteRanges answers AskDeleteRanges.
type DeleteRanges struct {
	Ranges []DeleteRange `json:"ranges,omitempty"`
}

// DeleteRange has the keys of a table, a partition or an index that was dropped at TS.
type DeleteRange struct {
	keyrange.Span
	TS   mvcc.TS `json:"ts"`
	List int64   `json:"list_id"` // id of the mysql table that lists this range
}

// AskLog asks a store for entries of a region's raft log.
const AskLog Kind[LogQuery, LogEntries] = "log"

// LogQuery names the entries from First to Last, both included.
type LogQuery struct {
	RegionID uint64 `json:"region_id,omitempty"`
	First    uint64 `json:"first,omitempty"`
	Last     uint64 `json:"last,omitempty"`
}

// LogEntries has these entries, up to the first one that cannot be read.
type LogEntries struct {
	Entries [][]byte `json:"entries,omitempty"`
}

// AskSums asks for checksums of the rows of a replica that the plan keeps although it has gaps.
// AskRows then takes these checksums to the other replicas, so that they send only the rows that
// differ.
const AskSums Kind[SumsQuery, RowSums] = "sums"

// SumsQuery names the rows of a replica to checksum.
//
// Resolved, here and in DiffQuery, is a time before which no remaining lock has started. Write
// records up to that time are not needed to decide a lock. It equals JoinRows.Resolved.
type SumsQuery struct {
	RegionID uint64          `json:"region_id,omitempty"`
	Spans    []keyrange.Span `json:"spans,omitempty"`
	Resolved mvcc.TS         `json:"safe_point,omitempty"`
}

// RowSums answers AskSums, AskReplicaSum and AskRecordSum with checksums, in key order.
type RowSums struct {
	Sums []RowSum `json:"sums,omitempty"`
	Runs []RunSum `json:"runs,omitempty"` // only for AskSums
}

const (
	// AskRows asks a store for the rows of its replica where they differ from the sums of another.
	AskRows Kind[DiffQuery, DifferingRows] = "rows"
	// AskRowsAfter is AskRows with Entries, which a release that knows only AskRows would ignore.
	AskRowsAfter Kind[DiffQuery, DifferingRows] = "rows-after"
)

// DiffQuery asks for rows of a replica, with the writes of its unapplied entries. It selects them
// in two ways:
//   - For each of Sums, the store computes its own checksum of the same span. If the two differ, it
//     sends all rows of that span.
//   - For each of Spans, it compares nothing, and sends only the records of its unapplied entries.
type DiffQuery struct {
	RegionID uint64          `json:"region_id,omitempty"`
	Spans    []keyrange.Span `json:"spans,omitempty"`
	Resolved mvcc.TS         `json:"safe_point,omitempty"`
	Sums     []RowSum        `json:"sums,omitempty"`         // of the kept replica
	Runs     []RunSum        `json:"runs,omitempty"`         // of the kept replica
	Void     []Indexes       `json:"void_entries,omitempty"` // log entries that must not count
	Entries  [][]byte        `json:"entries,omitempty"`      // they continue the replica's log
}

// DifferingRows answers AskRows and AskRowsAfter.
type DifferingRows struct {
	Rows []Rows `json:"rows,omitempty"`
}

const (
	// AskReplicaSum asks stores for one checksum for each span of a replica. A store that lacks a
	// value or a log entry has no sums.
	AskReplicaSum Kind[ReplicaQuery, RowSums] = "replica-sum"
	// AskRecordSum is AskReplicaSum over all records, whatever their keys are, as RawKV needs it.
	AskRecordSum Kind[ReplicaQuery, RowSums] = "record-sum"
)

// ReplicaQuery names records of a replica, as it is after the log entry Last.
//
// AskReplicaSum covers locks, write records and their values. These fields narrow it:
//   - SafePoint: of a row's versions up to this time, only the Put that is visible then counts. GC
//     may have deleted the others.
//   - Since, if later than SafePoint: a Put up to this time counts only if no Put or Delete
//     follows.
//   - OnlyLocks leaves out write records and values. NoValues leaves out the default column family.
type ReplicaQuery struct {
	RegionID  uint64          `json:"region_id,omitempty"`
	Last      uint64          `json:"last,omitempty"`
	Spans     []keyrange.Span `json:"spans,omitempty"`
	SafePoint mvcc.TS         `json:"safe_point,omitempty"`
	OnlyLocks bool            `json:"only_locks,omitempty"`
	NoValues  bool            `json:"no_values,omitempty"`
	Since     mvcc.TS         `json:"since_ts,omitempty"`
	// Until leaves out the later versions, and all locks; 0: none.
	Until mvcc.TS `json:"until_ts,omitempty"`
	// Sources are regions that merge into this one. Their entries count before those of RegionID.
	Sources []MergeSource `json:"merge_sources,omitempty"`
}

// MergeSource is a region that merges into another one, after its log entry Last.
type MergeSource struct {
	RegionID uint64 `json:"region_id"`
	Version  uint64 `json:"version"`
	Last     uint64 `json:"last"`
}
