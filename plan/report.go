package plan

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/pdstate"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file defines the lines of a report. The planner never opens a store, and decides from these
// lines. The report of a store has one StoreReport, a PeerReport for each region record, lines
// about locks and tables, and an EndReport.

// ReportFormat is the version of the lines of a report. Add also reads older versions. Format 1 has
// no names of tables, and names the stored ends of each log, which a plan does not need. Formats 1
// and 2 have no "activity" and "txn" lines, and locks only with a T.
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

	LineUnidentified = "unidentified"
)

// Fingerprint is the first half of a SHA-256 of the bytes that a decision was made from. Its text
// is lower-case hex. The zero value means that there are no bytes; its text is "".
type Fingerprint [16]byte

// FingerprintOf hashes parts in their order. A nil part and an empty part give different hashes; so
// do two parts and their concatenation.
func FingerprintOf(parts ...[]byte) Fingerprint {
	h := sha256.New()
	for _, p := range parts {
		n := uint64(len(p)) + 1
		if p == nil {
			n = 0
		}
		h.Write(binary.BigEndian.AppendUint64(nil, n))
		h.Write(p)
	}
	return Fingerprint(h.Sum(nil)[:16])
}

func (f Fingerprint) String() string {
	if f == (Fingerprint{}) {
		return ""
	}
	return hex.EncodeToString(f[:])
}

// MarshalText returns String.
func (f Fingerprint) MarshalText() ([]byte, error) { return []byte(f.String()), nil }

// UnmarshalText parses the output of MarshalText.
func (f *Fingerprint) UnmarshalText(b []byte) error {
	*f = Fingerprint{}
	if len(b) == 0 {
		return nil
	}
	if hex.DecodedLen(len(b)) != len(f) {
		return fmt.Errorf("fingerprint %q has not %d bytes", b, len(f))
	}
	_, err := hex.Decode(f[:], b)
	return err
}

// RegionFingerprint returns the fingerprint of one peer. It covers the bytes of the three records
// (nil: no record), and the first and last index of the stored log (0, 0: no log).
func RegionFingerprint(region, raft, apply []byte, first, last uint64) Fingerprint {
	bounds := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, first), last)
	return FingerprintOf(region, raft, apply, bounds)
}

// StoreReport is the first line of one store's report.
type StoreReport struct {
	Kind   string `json:"kind"`   // LineStore
	Format int    `json:"format"` // ReportFormat
	Tool   string `json:"tool"`   // version of this tool

	ClusterID  uint64 `json:"cluster_id"`
	StoreID    uint64 `json:"store_id"`
	APIVersion string `json:"api_version"`    // V1, V1TTL, V2
	Engine     string `json:"engine"`         // EngineV1, or EngineV2, which a plan refuses
	RaftStore  string `json:"raft_store"`     // "raft-engine" or "raftdb"
	TiKV       string `json:"tikv,omitempty"` // the TiKV releases that the files point to
	RawData    bool   `json:"raw_data,omitempty"`
	RawBeside  bool   `json:"raw_beside_transactions,omitempty"` // raw keys of API V1
	// Salvaged is true if records are missing in the middle of the WAL, so that TiKV does not open
	// the key-value database. Any replica on this store may lack some writes: Input sets
	// their Gaps.
	Salvaged bool `json:"salvaged,omitempty"`
	// Damaged is true if files of the store are damaged, and the repair takes the unreadable parts
	// out. The replicas that this harms say so.
	Damaged bool `json:"damaged,omitempty"`
	// Quick is true if the operator has chosen to skip old data.
	Quick bool `json:"quick,omitempty"`
	// RegionsLost is true if region records may be lost. The store can have rows without them.
	RegionsLost bool `json:"regions_lost,omitempty"`
	// Unrecorded are the regions whose records were in a damaged SST.
	Unrecorded []uint64 `json:"regions_without_record,omitempty"`
	// LostRecords are the regions whose records any damage has taken, and that no split creates.
	LostRecords []uint64 `json:"lost_region_records,omitempty"`
	// LogCut is true if the raft store is damaged, so that any raft log may lack its end.
	LogCut bool `json:"raft_log_cut,omitempty"`
	// Recall has the lost records that the store was given for this report; nil: none.
	Recall *Recall `json:"recall,omitempty"`
	// Logs has the last log entry of each region of which the store has a log and no record. An
	// unapplied split can create such a region again.
	Logs map[uint64]uint64 `json:"logs_without_region,omitempty"`

	// Fingerprint of the store: ids, CURRENT, live files and sizes, WAL sizes, region records and
	// raft states.
	Fingerprint Fingerprint `json:"fingerprint"`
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
	// ToTS is the T that the report was made for: it has the locks with start_ts ≤ T. 0: there was
	// no T. Then it has the locks of primary keys and of async commits, and of all others one for
	// each transaction and region.
	ToTS mvcc.TS `json:"to_ts,omitempty"`
	// Consistent is true if the report was made for a T that the planner has yet to find.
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
	// Earlier is the doubt that the last repair has left about the transactions, if TiKV has not
	// run since. The repair has removed some evidence for it, such as the lost peers.
	Earlier *Consistency `json:"earlier_repair,omitempty"`
	// MendDeleted: a mend that can be undone has deleted replicas from the store.
	MendDeleted bool           `json:"mend_deleted,omitempty"`
	Problems    []problem.JSON `json:"problems,omitempty"`
}

// HasActivity tells whether the format of the report has "activity" and "txn" lines. The planner
// needs them to find lagging replicas and torn transactions.
func (s *StoreReport) HasActivity() bool { return s.Format >= 3 }

// HasLogDamage tells whether the files of the raft store are damaged.
func (s *StoreReport) HasLogDamage() bool {
	return slices.ContainsFunc(s.Problems, func(p problem.JSON) bool {
		return p.Name == (*problem.RaftLogDamage)(nil).Name()
	})
}

// The engines. tikv-repair can repair only EngineV1. EngineV2 is partitioned-raft-kv.
const (
	EngineV1 = "raftstore-v1"
	EngineV2 = "raftstore-v2"
)

// PeerReport is one region record of one store. Input keeps tombstones as Tombstone.
//
// A million regions have three million peers. To save memory, most fields are in PeerRecords, which
// equal replicas share.
type PeerReport struct {
	StoreID     uint64      `json:"store_id"`
	Fingerprint Fingerprint `json:"fingerprint"` // from RegionFingerprint
	// Bytes estimates the size of the region's data on this store from the sizes of files.
	Bytes uint64 `json:"data_bytes"`
	*PeerRecords
}

// PeerRecords holds the records of a peer, and a summary of its raft log.
type PeerRecords struct {
	RegionID   uint64                `json:"region_id"`
	Region     *raftstate.Region     `json:"region"`
	MergeState *raftstate.MergeState `json:"merge_state,omitempty"`
	State      raftstate.PeerState   `json:"state"`
	// Usable is true if the data of the range are complete, and the applied index is known. The
	// raft state and the log may be damaged or missing. Witnesses, Applying and Unavailable peers
	// are not usable. Reason says why a peer is not usable.
	Usable  bool `json:"usable"`
	NoRaft  bool `json:"no_raft_state,omitempty"` // the record is missing, or does not decode
	NoApply bool `json:"no_apply_state,omitempty"`
	// OnlyLog is true if only the raft state or the raft log makes TiKV fail on this peer. Its
	// data, its region record and its apply state are intact.
	OnlyLog bool   `json:"only_log_damaged,omitempty"`
	Reason  string `json:"unusable_reason,omitempty"`
	// PastCut is true if the raft store is damaged (StoreReport.LogCut), but this region wrote its
	// unapplied entries and its last entry after the damaged place.
	PastCut bool `json:"log_after_damage,omitempty"`
	// Overlaps is a region with a higher version that has keys of this one on the same store.
	Overlaps uint64 `json:"overlaps_region_id,omitempty"`
	// Gaps says why records may be missing among the applied ones; "": the data are intact. No
	// index shows such gaps, and raft does not close them.
	Gaps string `json:"gaps,omitempty"`
	// Mended: an earlier mend has left these gaps, and no new damage adds to them.
	Mended bool `json:"gaps_of_mend,omitempty"`
	// Differs is set by the planner if a comparison with other replicas has shown the gaps. The
	// planner then no longer tries to prove by checksums that the replica is intact.
	Differs bool `json:"-"`
	// Outvoted: the replica also has a record that the majority contradicts.
	Outvoted bool `json:"-"`
	// GapKeys are the keys with such gaps; nil with Gaps: any key of the range.
	GapKeys []Gap `json:"gap_keys,omitempty"`
	// Damage says what the gaps have cost. Restored is true if they have cost nothing: the raft log
	// has given all records back. Use Damages to read both.
	Damage   []Damage `json:"damage,omitempty"`
	Restored bool     `json:"restored,omitempty"`
	// Doubt says which records a comparison with another replica must cover. Use Doubts to read it.
	Doubt *Doubt `json:"doubt,omitempty"`
	// LockedAt is set if the repair deletes stale locks from this replica. The log entries that
	// wrote them have at most this index. A replica that has applied less could write the locks
	// again.
	LockedAt uint64 `json:"stale_locks_index,omitempty"`
	// StartRules are the rules of repair-semantics.md 2.2 that the records break.
	StartRules []StartRule `json:"start_rules,omitempty"`
	// Snapshot is set for Applying.
	Snapshot *SnapshotReport `json:"snapshot,omitempty"`

	RaftNumbers
	// Log sums up the entries of (truncated, last], in index order, without gaps. Entries that are
	// missing or cannot be read are groups of kind GroupMissing.
	Log  []LogGroup `json:"log,omitempty"`
	Sums EntrySums  `json:"entry_sums,omitempty"` // checksums of the last unapplied entries
}

// RaftNumbers are the indexes and terms of one peer, from its records and its log.
//
// Invariant: Truncated.Index ≤ Applied. Last < Applied is legal: entries were applied before they
// were persisted.
type RaftNumbers struct {
	Truncated raftstate.TruncatedState `json:"truncated"`
	Applied   uint64                   `json:"applied"`
	// AppliedTerm may be too high if the entry cannot be read.
	AppliedTerm uint64 `json:"applied_term"`
	Last        uint64 `json:"last"`
	// LastTerm is the term of the entry, not of the hard state; 0: not known.
	LastTerm uint64 `json:"last_term"`
	// Commit is max(hard_state.commit, apply.commit_index).
	Commit     uint64 `json:"commit"`
	CommitTerm uint64 `json:"commit_term"`
	HardTerm   uint64 `json:"hard_state_term"`
	Vote       uint64 `json:"hard_state_vote"`
	HardCommit uint64 `json:"hard_state_commit"`
}

// Tombstone describes a peer that was destroyed, as far as a plan needs it.
type Tombstone struct {
	StoreID, RegionID uint64
	Epoch             raftstate.Epoch
	// Own is the id of the peer on this store, by the tombstone's peer list; 0: none.
	Own    uint64
	Peers  []uint64 // ids of all peers in the tombstone's peer list
	Merged bool     // the region was merged into another one
}

// StartRule is a check of TiKV at its start that the records of a peer fail.
type StartRule struct {
	Rule        int    `json:"rule"`
	Consequence string `json:"consequence"` // stops-start, stops-old-lines, panics-later
	Message     string `json:"message"`
}

// SnapshotReport describes the snapshot that an Applying peer has to apply.
type SnapshotReport struct {
	Complete bool   `json:"complete"` // all files are there and their checksums match
	Index    uint64 `json:"index"`    // of the snapshot's raft state; 0: it has none
	Term     uint64 `json:"term"`
	Reason   string `json:"reason,omitempty"`
}

// GroupKind is the kind of the entries in a LogGroup.
type GroupKind uint8

const (
	// GroupEmpty: no-ops of new leaders, and commands without requests.
	GroupEmpty GroupKind = iota
	// GroupWrite: write commands.
	GroupWrite
	// GroupAdmin: one admin command.
	GroupAdmin
	// GroupConfChange: one conf change. Admin is nil if raft itself proposed to leave the joint
	// state.
	GroupConfChange
	// GroupOpaque: one entry that does not decode, or whose effect is unknown.
	GroupOpaque
	// GroupMissing: entries that are missing or cannot be read.
	GroupMissing
)

var groupNames = []string{"empty", "write", "admin", "conf-change", "opaque", "missing"}

func (k GroupKind) String() string {
	if int(k) < len(groupNames) {
		return groupNames[k]
	}
	return fmt.Sprintf("GroupKind(%d)", uint8(k))
}

// MarshalText gives the name.
func (k GroupKind) MarshalText() ([]byte, error) { return []byte(k.String()), nil }

// UnmarshalText reads the name.
func (k *GroupKind) UnmarshalText(b []byte) error {
	for i, n := range groupNames {
		if n == string(b) {
			*k = GroupKind(i)
			return nil
		}
	}
	return fmt.Errorf("unknown kind of log entries %q", b)
}

// LogGroup is one admin entry, or a run of consecutive entries of one kind with one term and one
// header epoch. A run never crosses the peer's applied or commit index. The planner judges a range
// of the log by all groups that overlap the range, so runs of any length are correct. Short runs
// near the applied and the last index let it decide more cases.
type LogGroup struct {
	First uint64    `json:"first"`
	Last  uint64    `json:"last"` // inclusive
	Term  uint64    `json:"term"`
	Kind  GroupKind `json:"group"`
	// StopsTiKV is true if TiKV stops at a blocked entry, too: the entry does not decode, or its
	// ingested file is missing. TiKV also stops at every entry of a GroupMissing.
	StopsTiKV bool `json:"stops_tikv,omitempty"`
	// Epoch is that of the entries' headers; zero if they have none.
	Epoch raftstate.Epoch `json:"epoch,omitzero"`
	// Admin is the command of an admin or conf-change entry.
	Admin *raftstate.Admin `json:"admin,omitempty"`
	// Blocked is the reason why apply cannot execute the entry offline, with any epoch. For
	// example, the entry does not decode, has unknown fields, or ingests a missing file. Such an
	// entry is a group of its own. Admin commands and conf changes are never blocked: the planner
	// judges them.
	Blocked string              `json:"blocked,omitempty"`
	Write   *raftstate.WriteSum `json:"write,omitempty"` // of GroupWrite with requests
}

// Entries is the number of entries.
func (g LogGroup) Entries() uint64 { return g.Last - g.First + 1 }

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
}

// SchemaReport holds names of tables, from TiDB's schema on one store.
type SchemaReport struct {
	Kind    string      `json:"kind"` // LineSchema
	StoreID uint64      `json:"store_id"`
	Tables  []TableName `json:"tables"`
	// Partial is set in the last such line of a store if damage may hide some of its tables.
	Partial bool `json:"partial,omitempty"`
}

// TableName is the name for one table id: of a table, or of a partition.
type TableName struct {
	ID        int64   `json:"id"`
	DB        string  `json:"db"`
	Name      string  `json:"name"`
	Partition string  `json:"partition,omitempty"`
	CommitTS  mvcc.TS `json:"commit_ts"` // of the last change to the table's schema
	// Indexes are the ids of its indexes. Reports of older versions lack them.
	Indexes []int64 `json:"index_ids,omitempty"`
}

// PDReport holds the facts from a PD directory or from PD's API.
type PDReport struct {
	Kind   string `json:"kind"` // LinePD
	Format int    `json:"format"`
	Tool   string `json:"tool"`

	ClusterID uint64 `json:"cluster_id"`
	// SafePoint is the highest GC safe point found; 0: none. SafePointUnsure is true if a higher
	// one may be lost. GCNeverRan is true if there never was a safe point, so that GC has deleted
	// nothing. SafePointSource says where these facts come from.
	//
	// Invariant: GCNeverRan ⇒ SafePoint = 0 and not SafePointUnsure.
	SafePoint       mvcc.TS `json:"safe_point,omitempty"`
	SafePointUnsure bool    `json:"safe_point_unsure,omitempty"`
	GCNeverRan      bool    `json:"gc_never_ran,omitempty"`
	SafePointSource string  `json:"safe_point_source,omitempty"`
	// LocksResolved is the lowest certain safe point: GC has resolved all locks with an earlier
	// start_ts. 0: none is certain.
	LocksResolved mvcc.TS `json:"locks_resolved_ts,omitempty"`
	// MinResolvedTS is the last min-resolved-ts of the cluster. ConsistentTS is the last
	// min-resolved-ts up to which the data are proven to be complete: after a switch to async, an
	// earlier one. 0: nothing is proven. ConsistentWhy gives the reason in both cases.
	MinResolvedTS mvcc.TS `json:"min_resolved_ts,omitempty"`
	ConsistentTS  mvcc.TS `json:"consistent_ts,omitempty"`
	ConsistentWhy string  `json:"consistent_reason,omitempty"`
	TSO           mvcc.TS `json:"tso,omitempty"` // PD allocated no timestamp above it
	TSOSource     string  `json:"tso_source,omitempty"`
	AllocID       uint64  `json:"alloc_id,omitempty"` // PD allocated no id above it

	ServiceSafePoints []ServiceSafePoint `json:"service_safe_points,omitempty"`
	Stores            []pdstate.Store    `json:"stores,omitempty"`
	// Regions are the descriptors with the highest known epoch, by id.
	Regions []raftstate.Region `json:"regions,omitempty"`
	// DRState is the state of DR Auto-Sync: sync, async_wait, async or sync_recover. unknown: DR
	// Auto-Sync is on, but its state is lost. "": it is not in use.
	DRState   string `json:"dr_state,omitempty"`
	DRStateID uint64 `json:"dr_state_id,omitempty"`
	// DRReserve says why a later state may be lost; "": DRState is the last state.
	DRReserve string `json:"dr_state_reserve,omitempty"`
	DataDir   string `json:"data_dir,omitempty"` // one for each member, separated by commas

	// LowSpaceRatio is PD's setting; 0: unknown.
	LowSpaceRatio float64 `json:"low_space_ratio,omitempty"`

	// Left holds what the steps after a repair need; nil in reports of older versions.
	Left *pdstate.Summary `json:"left,omitempty"`
}

// ServiceSafePoint is one entry of PD's list.
type ServiceSafePoint struct {
	Service   string  `json:"service_id"`
	SafePoint mvcc.TS `json:"safe_point"`
	Expires   int64   `json:"expired_at,omitempty"` // Unix seconds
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

// AboveMinResolved returns a problem if PD does not prove that the data are complete at t. It
// returns nil if PD proves it, or if ConsistentTS is 0 and DR Auto-Sync is not in use.
func (p *PDReport) AboveMinResolved(t mvcc.TS) *problem.AboveMinResolved {
	switch {
	case p.ConsistentTS != 0 && t > p.ConsistentTS:
		return &problem.AboveMinResolved{T: t, MinResolved: p.ConsistentTS, Source: p.ConsistentWhy}
	case p.ConsistentTS == 0 && p.DRState != "":
		return &problem.AboveMinResolved{T: t, Source: p.ConsistentWhy}
	}
	return nil
}
