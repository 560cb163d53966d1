// Package report has the input of the planner: the reports of the stores and of PD, its questions,
// and their answers.
//
// kinds.go has the questions, and package collect answers them. rank.go decides which replica is
// the best, peer.go judges unapplied entries, and pack*.go keep healthy regions small.
package report

import (
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file defines the lines of a report. The planner never opens a store, and decides from these
// lines. The report of a store has one StoreReport, a PeerReport for each region record, lines
// about locks and tables, and an EndReport.

// ReportFormat is the version of the lines of a report. upgrade.go describes the other ones.
const ReportFormat = 3

// The kinds of lines of a report. A report is JSON lines. The "store" line is the first, and the
// "end" line the last. The other lines come between them, in any order. A "pd" line is a report of
// its own. One stream may contain several reports.
const (
	LineStore    = "store"
	LineRegion   = "region"
	LineSchema   = "schema"
	LineLock     = "lock"
	LineActivity = "activity"
	LineTxn      = "txn"
	LineAnswer   = "answer"
	LinePD       = "pd"
	LineEnd      = "end"

	LineUnidentified = "unidentified" // from a store that has lost its identity
)

// StoreReport is the first line of one store's report.
type StoreReport struct {
	Kind   string `json:"kind"`   // LineStore
	Format int    `json:"format"` // ReportFormat
	Tool   string `json:"tool"`   // version of this tool

	ClusterID  uint64 `json:"cluster_id"`
	StoreID    uint64 `json:"store_id"`
	APIVersion string `json:"api_version"` // V1, V1TTL, V2
	// Engine is EngineV1, or EngineV2, which a plan refuses.
	Engine    string `json:"engine"`
	RaftStore string `json:"raft_store"` // "raft-engine" or "raftdb"
	// TiKV names the releases that the files point to.
	TiKV      string `json:"tikv,omitempty"`
	RawData   bool   `json:"raw_data,omitempty"`                // the store has RawKV data
	RawBeside bool   `json:"raw_beside_transactions,omitempty"` // mixed with transactions (V1)

	// Salvaged is true if the tool had to skip a hole in the middle of the WAL to read the store.
	// TiKV does not open such a database. Any replica on this store may lack some writes, so
	// Input.AddPeer sets its Gaps.
	Salvaged bool `json:"salvaged,omitempty"`
	// Damaged is true if files of the store are damaged, and the repair takes the unreadable parts
	// out. PeerRecords.Gaps marks the replicas that lose records.
	Damaged bool `json:"damaged,omitempty"`
	// OnlyValuesMissing: all files of a Damaged store are intact, but versions or locks lack their
	// long values. GC leaves that behind if it stops in a dropped table.
	OnlyValuesMissing bool `json:"only_values_missing,omitempty"`
	// UnknownRecords have intact checksums, and types that a newer TiKV may have. The rest of the
	// report treats them as damage. Only a search of all rows finds them.
	UnknownRecords []replicastate.UnknownRecords `json:"unknown_records,omitempty"`
	// Quick is true with --quick: the search for damage has skipped old data.
	Quick bool `json:"quick,omitempty"`

	// The next three fields and Logs are about missing region records. A raft log without a record
	// shows which region is affected. Logs describes such logs even without damage. Unrecorded is
	// for restoring records, and LostRecords for warning the operator.
	//
	// RegionsLost is true if damage may have destroyed any region record. The store may then have
	// rows outside of all regions.
	RegionsLost bool `json:"regions_lost,omitempty"`
	// Unrecorded are the regions that have a raft log, and whose record was in a damaged SST. The
	// repair recalls their descriptors from the other stores.
	Unrecorded []uint64 `json:"regions_without_record,omitempty"`
	// LostRecords are the regions that have log entries and no record, from any kind of damage.
	// TiKV would delete their rows, so mend reports them unless other stores serve their keys.
	// The list leaves out regions that an unapplied split will create.
	LostRecords []uint64 `json:"lost_region_records,omitempty"`

	// LogCut is true if the raft store is damaged, so that any raft log may lack its end.
	LogCut bool `json:"raft_log_cut,omitempty"`
	// Recall has the identity or region records that the store has lost, as PD and the other
	// stores know them. The report was made with these replacements. nil: there are none.
	Recall *Recall `json:"recall,omitempty"`
	// Logs has the last index of each raft log without a region record, by region id. An unapplied
	// split can create such a region again, which then finds that log. LogCommits has their commit
	// indexes.
	Logs       map[uint64]uint64 `json:"logs_without_region,omitempty"`
	LogCommits map[uint64]uint64 `json:"commits_of_logs_without_region,omitempty"`

	// Fingerprint of the store: ids, CURRENT, live files and sizes, WAL sizes, region records and
	// raft states.
	Fingerprint replicastate.Fingerprint `json:"fingerprint"`
	// NewestCommit is the newest commit_ts in the data. 0: none.
	NewestCommit mvcc.TS `json:"newest_commit_ts"`
	NewestTime   string  `json:"newest_commit_time,omitempty"`
	// MaxTS is the largest timestamp in any record, lock or log entry. 0: none.
	MaxTS mvcc.TS `json:"max_tail_ts"`
	// MaxID is the largest region id or peer id in any record, tombstones included, or in any log
	// entry.
	MaxID uint64 `json:"max_id"`
	// SafePoint is the GC safe point that the operator stated or the store knows. 0: not known.
	SafePoint mvcc.TS `json:"safe_point,omitempty"`
	// ToTS is the T that the report was made for; 0: none. With a T, the report has only the locks
	// with start_ts ≤ T. Primary locks and async-commit locks have a line each. The other locks of
	// a large transaction share lines: see LockReport.More.
	ToTS mvcc.TS `json:"to_ts,omitempty"`
	// Consistent is true if the report was made for --to-ts consistent, before T was known.
	Consistent bool `json:"to_consistent,omitempty"`

	Collected string `json:"collected,omitempty"` // RFC 3339; for people
	DataDir   string `json:"data_dir,omitempty"`  // for people
	// MovedFrom is the data directory in last_tikv.toml, if it differs from DataDir.
	MovedFrom string `json:"moved_from,omitempty"`
	Host      string `json:"host,omitempty"` // for people
	Disk      *Disk  `json:"disk,omitempty"` // nil: unknown
	// Answers is the id of the plan whose questions the lines answer; "": the lines are a report.
	Answers string `json:"answers_plan_id,omitempty"`
	// Fenced is the id of the plan whose fence the store has; "": it has none.
	Fenced string `json:"fenced_plan_id,omitempty"`
	// FailedBefore are the stores that earlier repairs counted as failed for good. If one of them
	// comes back, its data are old.
	FailedBefore []uint64 `json:"failed_before,omitempty"`
	// Earlier is the last repair's verdict on transactions, if it left a doubt and TiKV has not run
	// since. The planner cannot derive it again: that repair has removed evidence, such as lost
	// peers.
	Earlier *Consistency `json:"earlier_repair,omitempty"`
	// MendDeleted: a mend that can be undone has deleted replicas from the store.
	MendDeleted bool             `json:"mend_deleted,omitempty"`
	Problems    []problem.Record `json:"problems,omitempty"`
}

// HasLogDamage tells whether the files of the raft store are damaged.
func (s *StoreReport) HasLogDamage() bool {
	return slices.ContainsFunc(s.Problems, func(p problem.Record) bool {
		return p.Name == (*problem.RaftLogDamage)(nil).Name()
	})
}

// The engines. tikv-repair can repair only EngineV1. EngineV2 is partitioned-raft-kv.
const (
	EngineV1 = "raftstore-v1"
	EngineV2 = "raftstore-v2"
)

// LockReport is one prewritten lock. StoreReport.ToTS says which locks a report has. Pessimistic
// and shared locks are not reported, because they hold no data.
type LockReport struct {
	Kind     string        `json:"kind"` // LineLock
	StoreID  uint64        `json:"store_id"`
	RegionID uint64        `json:"region_id"` // 0 if no region of the store holds the key
	Key      raftstate.Key `json:"key"`       // raw user key
	// Index is 0 for a lock in the data. For other locks, it is the index of the unapplied entry
	// that puts the lock.
	Index uint64 `json:"index,omitempty"`

	Type        string          `json:"type"` // P, D, L
	Primary     raftstate.Key   `json:"primary"`
	StartTS     mvcc.TS         `json:"start_ts"`
	ForUpdateTS mvcc.TS         `json:"for_update_ts,omitempty"`
	MinCommitTS mvcc.TS         `json:"min_commit_ts,omitempty"`
	AsyncCommit bool            `json:"async_commit,omitempty"`
	Secondaries []raftstate.Key `json:"secondaries,omitempty"`
	ShortValue  bool            `json:"short_value,omitempty"` // the value is in the lock
	// More counts the further locks that the line stands for: those of the same transaction, region
	// and table. With a T, ForUpdateTS and MinCommitTS are then the highest of them all.
	More int `json:"more_locks,omitempty"`
}

// Lock returns the fields of the lock that decisions need.
func (l *LockReport) Lock() mvcc.Lock {
	m := mvcc.Lock{Primary: l.Primary, StartTS: l.StartTS, ForUpdateTS: l.ForUpdateTS,
		MinCommitTS: l.MinCommitTS, AsyncCommit: l.AsyncCommit, HasShortValue: l.ShortValue}
	if len(l.Type) == 1 {
		m.Type = l.Type[0]
	}
	for _, s := range l.Secondaries {
		m.Secondaries = append(m.Secondaries, s)
	}
	return m
}

// SchemaReport holds names of tables, from TiDB's schema on one store.
type SchemaReport struct {
	Kind    string      `json:"kind"` // LineSchema
	StoreID uint64      `json:"store_id"`
	Tables  []TableName `json:"tables"`
	// Partial is set in the last such line of a store if damage may hide some of its tables.
	Partial bool `json:"partial,omitempty"`
	// Split is set in the last such line if the store has keys of a schema in several regions.
	Split *SplitSchema `json:"split,omitempty"`
}

// SplitSchema is one store's share of a schema that spans several regions. Other stores may have
// the rest, and each region lags by itself. So a table that this store lacks may still exist.
type SplitSchema struct {
	// Read are the keys of the schema that the store has replicas of.
	Read []keyrange.Span `json:"read"`
	// Databases are the names of the databases in Read, by id.
	Databases map[int64]string `json:"databases,omitempty"`
}

// TableName is the name for one table id: of a table, or of a partition.
type TableName struct {
	ID        int64   `json:"id"`
	DB        string  `json:"db"`
	Name      string  `json:"name"`
	Partition string  `json:"partition,omitempty"`
	CommitTS  mvcc.TS `json:"commit_ts"` // of the last change to the table's schema
	// Indexes are the ids of its indexes. They may be unknown.
	Indexes []int64 `json:"index_ids,omitempty"`
	// UnsignedHandle: the row id is a BIGINT UNSIGNED.
	UnsignedHandle bool `json:"unsigned_handle,omitempty"`
	// DBID takes the place of DB in a SplitSchema, until Input.AddSchema finds that name.
	DBID int64 `json:"db_id,omitempty"`
}

// EndReport is the last line of one store's report. Its counts show whether the report is complete.
type EndReport struct {
	Kind    string `json:"kind"` // LineEnd
	StoreID uint64 `json:"store_id"`
	Regions uint64 `json:"regions"`
	Locks   uint64 `json:"locks"`
	// Evidence counts the "activity" and "txn" lines.
	Evidence uint64 `json:"evidence,omitempty"`
	Answers  uint64 `json:"answers"`
	// Sampled: the raft logs have more transactions than the "txn" lines.
	Sampled bool `json:"sampled,omitempty"`
}

// Layout says which kinds of keys a cluster has.
type Layout struct {
	Keyspaces bool `json:"keyspaces,omitempty"` // API V2
	// NoTiDB: the stores show that there is no schema of TiDB. Keys may still look like its rows.
	NoTiDB bool `json:"no_tidb,omitempty"`
}

// SystemDB tells whether a database is one of TiDB's own.
func SystemDB(name string) bool {
	return slices.Contains([]string{"mysql", "information_schema", "performance_schema",
		"metrics_schema", "sys"}, strings.ToLower(name))
}
