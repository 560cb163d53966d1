package plan

import (
	"encoding/json"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/txn"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// QuestionKind is the kind of a question.
type QuestionKind string

const (
	// AskKey asks a store for its facts about one transaction at one key.
	AskKey QuestionKind = "key"
	// AskLog asks a store for entries of a region's raft log.
	AskLog QuestionKind = "log"
	// AskSums asks the store of a kept copy with gaps for sums of its rows.
	AskSums QuestionKind = "sums"
	// AskRows asks a store for the rows of its copy where they differ from these sums.
	AskRows QuestionKind = "rows"
	// AskRowsAfter is AskRows for a copy that lags: its rows as they are after the Entries.
	AskRowsAfter QuestionKind = "rows-after"
	// AskReplicaSum asks stores for sums of a replica as it is after the log entry Last.
	AskReplicaSum QuestionKind = "replica-sum"
	// AskRecordSum is AskReplicaSum over all records, whatever their keys are, as RawKV needs it.
	AskRecordSum QuestionKind = "record-sum"
	// AskCommits asks a store for the commit records of some transactions, at any key.
	AskCommits QuestionKind = "commits"
	// AskNewer asks a store for the transactions that committed after a time.
	AskNewer QuestionKind = "newer"
	// AskCollected asks a store whether GC can have deleted versions that were visible at a time.
	AskCollected QuestionKind = "collected"
	// AskPreview asks a store for the preview of its rewind.
	AskPreview QuestionKind = "preview"
	// AskHistory asks a store for its locks, or for the records of their transactions.
	AskHistory QuestionKind = "history"
)

// Question asks stores for facts that the planner needs.
type Question struct {
	ID     string       `json:"question_id"`
	Kind   QuestionKind `json:"kind"`
	Stores []uint64     `json:"stores"` // the stores that have to answer
	Reason string       `json:"reason"`

	Key     raftstate.Key `json:"key,omitempty"`      // AskKey: raw user key
	StartTS mvcc.TS       `json:"start_ts,omitempty"` // AskKey: the transaction

	RegionID uint64 `json:"region_id,omitempty"` // AskLog, AskSums, AskRows
	First    uint64 `json:"first,omitempty"`     // AskLog: the first entry
	Last     uint64 `json:"last,omitempty"`      // AskLog: the last entry

	Spans     []Span   `json:"spans,omitempty"`      // AskSums, AskHeld
	SafePoint mvcc.TS  `json:"safe_point,omitempty"` // AskSums, AskRows: JoinRows.Resolved
	Sums      []RowSum `json:"sums,omitempty"`       // AskRows
	OnlyLocks bool     `json:"only_locks,omitempty"` // AskReplicaSum
	NoValues  bool     `json:"no_values,omitempty"`  // AskReplicaSum
	Since     mvcc.TS  `json:"since_ts,omitempty"`   // AskReplicaSum: see Doubt
	// Sources, of AskReplicaSum and AskRecordSum: their entries count before those of RegionID.
	Sources []MergeSource `json:"merge_sources,omitempty"`

	Void    []Indexes `json:"void_entries,omitempty"` // AskRows: log entries that must not count
	Entries [][]byte  `json:"entries,omitempty"`      // AskRowsAfter: they continue the log

	Starts []mvcc.TS `json:"transactions,omitempty"` // AskCommits: their start_ts, sorted
	// At is the time of AskNewer and AskCollected, and the last commit_ts of AskCommits.
	At mvcc.TS `json:"at_ts,omitempty"`

	// Consistent, At and SafePoint are the arguments of collect for AskReport.
	Consistent bool `json:"to_consistent,omitempty"`

	Query *RowQuery `json:"query,omitempty"` // AskDigests, AskVersions
	// History is the request of AskHistory. Only package repair reads it.
	History json.RawMessage `json:"history,omitempty"`
}

// MergeSource is a region that merges into another one, after its log entry Last.
type MergeSource struct {
	RegionID uint64 `json:"region_id"`
	Version  uint64 `json:"version"`
	Last     uint64 `json:"last"`
}

// Answer is the answer of one store to one question of a plan. A store without a replica of the
// region answers with Here = false. Its answer shows that the store was asked.
type Answer struct {
	Kind     string `json:"kind"` // LineAnswer
	StoreID  uint64 `json:"store_id"`
	Question string `json:"question_id"`
	PlanID   string `json:"plan_id"`
	// Fingerprint is that of the store at the time of the answer. The planner refuses an answer if
	// the store has changed since its report.
	Fingerprint Fingerprint `json:"fingerprint"`

	// RegionID is the region of the key.
	RegionID uint64 `json:"region_id,omitempty"`
	Here     bool   `json:"here"`
	// Facts about the transaction of the question at its key, in index order: from the data (Index
	// 0), and from the unapplied entries (Index of the entry).
	Facts []KeyFact `json:"facts,omitempty"`
	// Entries are the log entries that the question asks for, up to the first one that cannot be
	// read.
	Entries [][]byte `json:"entries,omitempty"`
	// Sums answer AskSums, AskReplicaSum and AskRecordSum; Rows answer AskRows.
	Sums []RowSum `json:"sums,omitempty"`
	Rows []Rows   `json:"rows,omitempty"`
	Held []Held   `json:"held,omitempty"` // answers AskHeld
	// Digests answer AskDigests; Versions answer AskVersions.
	Digests  []RowDigest `json:"digests,omitempty"`
	Versions []Row       `json:"versions,omitempty"`
	// Commits answer AskCommits, Newer answers AskNewer, and Collected answers AskCollected.
	Commits   []FoundCommit   `json:"commits,omitempty"`
	Newer     *txn.Sample     `json:"newer,omitempty"`
	Collected problem.GCTrace `json:"collected,omitempty"`
	// Preview answers AskPreview, and History answers AskHistory. Only package repair reads them.
	Preview json.RawMessage `json:"preview,omitempty"`
	History json.RawMessage `json:"history,omitempty"`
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

// FoundCommit is a commit record that a store has found at some key.
type FoundCommit struct {
	StartTS  mvcc.TS `json:"start_ts"`
	CommitTS mvcc.TS `json:"commit_ts"`
	// RegionID and Index name the unapplied entry that has the record; 0: it is in the data.
	RegionID uint64 `json:"region_id,omitempty"`
	Index    uint64 `json:"index,omitempty"`
}
