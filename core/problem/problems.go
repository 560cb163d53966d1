package problem

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// These problems are about the state of a store that is to be read, rewound or repaired. Each type
// has the facts of one problem, and texts.txt has its message.
//
// Name is the name for --force, and Where is the place that the message shows. The severity Error
// refuses a repair until the operator accepts the problem. Fatal cannot be accepted. Warning and
// Info refuse nothing.

// noStore is the store id of a problem whose store is unknown, or that is about several stores.
const noStore = 0

func atStore(id uint64) string {
	if id == noStore {
		return ""
	}
	return fmt.Sprintf("store %d", id)
}

func atRegion(store, region uint64) string {
	s := fmt.Sprintf("region %d", region)
	if store != noStore {
		s = atStore(store) + ", " + s
	}
	return s
}

// UnresolvedLocks: the store has locks, and the given directories do not show whether their
// transactions have committed. A store that was not given has that information.
type UnresolvedLocks struct {
	Store uint64        `json:"store_id,omitempty"`
	Keys  int           `json:"keys"`
	Txns  []mvcc.TxnKey `json:"transactions"`
	More  bool          `json:"more_transactions,omitempty"` // Txns is incomplete
	// Named is set for a lock of mend --key.
	Named *NamedLock `json:"named_lock,omitempty"`
}

// NamedLock says why mend --key cannot resolve a lock. The keys are user keys in hex.
type NamedLock struct {
	Cause   LockCause `json:"cause"`
	Key     string    `json:"key"`
	Primary string    `json:"primary"`
	// Stores have replicas that can tell the outcome; nil if no given store knows them.
	Stores []uint64 `json:"needed_store_ids,omitempty"`
	// Dir is the store to mend, and Others are those of --other-store.
	Dir    string   `json:"dir"`
	Others []string `json:"other_dirs,omitempty"`
}

// LockCause is the reason why a lock cannot be resolved.
type LockCause string

// The values of LockCause.
const (
	LockOutcomeElsewhere LockCause = "outcome-elsewhere" // on a store that was not given
	LockInRaftLog        LockCause = "in-raft-log"       // the lock or its outcome is unapplied
	LockPrimaryOpen      LockCause = "primary-open"      // the transaction can still commit
)

func (*UnresolvedLocks) Name() string       { return "unresolved-locks" }
func (*UnresolvedLocks) Severity() Severity { return Error }
func (p *UnresolvedLocks) Where() string    { return atStore(p.Store) }

// UnappliedData: unapplied log entries hold data.
type UnappliedData struct {
	Store   uint64 `json:"store_id"`
	Region  uint64 `json:"region_id"`
	Applied uint64 `json:"applied_index"`
	Commit  uint64 `json:"commit_index"`
	Last    uint64 `json:"last_index"`
	// smallest commit_ts in the entries; 0: none
	MinCommitTS mvcc.TS `json:"min_commit_ts,omitempty"`
	MaxCommitTS mvcc.TS `json:"max_commit_ts,omitempty"` // the newest one
	// Strategy says what the repair does with the entries: "drop", "neutralise" or "left". With
	// "left", they stay in the log, because other stores hold replicas.
	Strategy string `json:"strategy,omitempty"`
	// Versions is how many Puts and Deletes would be lost, Opaque how many entries cannot be read.
	// Keys are raw user keys of some of them, upper-case hex.
	Versions int64    `json:"versions"`
	Opaque   int64    `json:"opaque_entries,omitempty"`
	Keys     []string `json:"keys,omitempty"`
}

func (*UnappliedData) Name() string       { return "raft-tail" }
func (*UnappliedData) Severity() Severity { return Error }
func (p *UnappliedData) Where() string    { return atRegion(p.Store, p.Region) }

// MultiStore: the regions have peers on stores that were not given.
type MultiStore struct {
	Given   []uint64 `json:"store_ids"`
	Missing []uint64 `json:"missing_store_ids"`
	Regions int      `json:"regions"` // regions with a peer on a missing store
	// Command is the command for single regions that reports the problem; empty for all others.
	Command string `json:"verb,omitempty"`
}

func (*MultiStore) Name() string       { return "multi-store" }
func (*MultiStore) Severity() Severity { return Error }
func (p *MultiStore) Where() string {
	return humanize.Stores(p.Missing)
}

// CheckSafePoint returns a problem unless the GC safe point is known to be at or below t. With a
// higher one, GC may have deleted versions that were visible at t.
func CheckSafePoint(t, safePoint mvcc.TS, known bool) Problem {
	switch {
	case safePoint > t:
		return &SafePointAboveT{T: t, SafePoint: safePoint}
	case !known:
		return &UnknownSafePoint{}
	}
	return nil
}

// UnknownSafePoint: neither PD nor the operator gave the GC safe point.
type UnknownSafePoint struct{}

func (*UnknownSafePoint) Name() string       { return "unknown-safe-point" }
func (*UnknownSafePoint) Severity() Severity { return Error }
func (*UnknownSafePoint) Where() string      { return "" }

// Flashback: an online flashback was under way.
type Flashback struct {
	Store   uint64  `json:"store_id"`
	Region  uint64  `json:"region_id"`
	StartTS mvcc.TS `json:"flashback_start_ts,omitempty"`
}

func (*Flashback) Name() string       { return "flashback" }
func (*Flashback) Severity() Severity { return Error }
func (p *Flashback) Where() string    { return atRegion(p.Store, p.Region) }

// PanicMark: TiKV stopped itself and refuses to start.
type PanicMark struct {
	Store uint64 `json:"store_id,omitempty"`
	Path  string `json:"path"`
	Text  string `json:"text,omitempty"`
}

func (*PanicMark) Name() string       { return "panic-mark" }
func (*PanicMark) Severity() Severity { return Error }
func (p *PanicMark) Where() string    { return p.Path }

// RawData: a store that is to be rewound has data of RawKV. API V1 keeps no old versions, so a
// store with only such data cannot be rewound. The operator can accept two other cases. With API
// V2, timestamps can lag, so writes after T may survive. With Beside, only the transactions are
// rewound.
type RawData struct {
	Store      uint64 `json:"store_id,omitempty"`
	APIVersion string `json:"api_version"` // V1, V1TTL, V2
	Keys       uint64 `json:"keys,omitempty"`
	// Beside: the raw keys are of API V1, and the store has transactional data, too.
	Beside bool   `json:"beside_transactions,omitempty"`
	Dir    string `json:"dir,omitempty"`
}

func (*RawData) Name() string { return "raw-data" }
func (p *RawData) Severity() Severity {
	if p.APIVersion == "V2" || p.Beside {
		return Error
	}
	return Fatal
}
func (p *RawData) Where() string { return atStore(p.Store) }

// WALDamage: a WAL of the kv or raft DB is damaged, and not only at its end.
type WALDamage struct {
	Store  uint64 `json:"store_id,omitempty"`
	Path   string `json:"path"`
	Offset int64  `json:"offset"`
	Reason string `json:"reason"`
	// Undecodable: Reason is in the terms of the file format. See Record.Brief.
	Undecodable bool `json:"undecodable,omitempty"`
}

func (*WALDamage) Name() string       { return "wal-damage" }
func (*WALDamage) Severity() Severity { return Error }
func (p *WALDamage) Where() string    { return p.Path }

// RepeatedSequence: a sound batch of a write-ahead log has a sequence number that is not above
// those before it. Some releases of TiKV write such batches while they ingest files.
type RepeatedSequence struct {
	Store    uint64 `json:"store_id,omitempty"`
	Path     string `json:"path"`
	Offset   int64  `json:"offset"`
	Sequence uint64 `json:"sequence"`
	After    uint64 `json:"after"`
}

func (*RepeatedSequence) Name() string       { return "repeated-sequence" }
func (*RepeatedSequence) Severity() Severity { return Info }
func (p *RepeatedSequence) Where() string    { return p.Path }

// RaftLogDamage: TiKV opens the raft store, but drops part of it without an error.
type RaftLogDamage struct {
	Store  uint64 `json:"store_id,omitempty"`
	Path   string `json:"path"`
	Reason string `json:"reason"`
	// Undecodable: Reason is in the terms of the file format. See Record.Brief.
	Undecodable bool `json:"undecodable,omitempty"`
}

func (*RaftLogDamage) Name() string       { return "raft-log-damage" }
func (*RaftLogDamage) Severity() Severity { return Error }
func (p *RaftLogDamage) Where() string    { return p.Path }

// RegionState: a peer that is neither Normal nor Tombstone.
type RegionState struct {
	Store  uint64 `json:"store_id"`
	Region uint64 `json:"region_id"`
	State  string `json:"state"` // Applying, Merging, Unavailable
}

func (*RegionState) Name() string { return "region-state" }
func (p *RegionState) Severity() Severity {
	if p.State == "Merging" {
		return Error
	}
	return Fatal
}
func (p *RegionState) Where() string { return atRegion(p.Store, p.Region) }

// RegionStart: TiKV would not start with this region.
type RegionStart struct {
	Store  uint64 `json:"store_id"`
	Region uint64 `json:"region_id"`
	Reason string `json:"reason"`
	// Others are the stores with other replicas of the region.
	Others []uint64 `json:"other_store_ids,omitempty"`
}

func (*RegionStart) Name() string       { return "region-start" }
func (*RegionStart) Severity() Severity { return Error }
func (p *RegionStart) Where() string    { return atRegion(p.Store, p.Region) }

// AllStores are the stores with a replica of the region.
func (p *RegionStart) AllStores() []uint64 {
	return slices.Sorted(slices.Values(append([]uint64{p.Store}, p.Others...)))
}

// BadRecord: a record has a good checksum, and does not decode.
type BadRecord struct {
	Dir    string `json:"dir,omitempty"`
	Store  uint64 `json:"store_id,omitempty"`
	CF     string `json:"cf"`
	Key    string `json:"key"` // database key, upper-case hex
	Reason string `json:"reason"`
	// MayBeNewer: the record has a type that a newer TiKV may have. The replicas must decide.
	MayBeNewer bool `json:"may_be_newer,omitempty"`
}

func (*BadRecord) Name() string       { return "bad-record" }
func (*BadRecord) Severity() Severity { return Fatal }
func (p *BadRecord) Where() string {
	return joinPlace(atStore(p.Store), "column family "+p.CF, "key "+p.Key)
}

// MissingValue: a Put has no value in the default column family. That is only an Info if a newer
// version below the GC safe point hides the Put, because nobody reads it then.
type MissingValue struct {
	Store    uint64  `json:"store_id,omitempty"`
	Key      string  `json:"key"` // user key, upper-case hex
	CommitTS mvcc.TS `json:"commit_ts"`
	StartTS  mvcc.TS `json:"start_ts"`
	// SafePoint is the cluster's GC safe point if it is known and the version was superseded below
	// it.
	SafePoint mvcc.TS `json:"safe_point,omitempty"`
}

func (*MissingValue) Name() string { return "missing-value" }
func (p *MissingValue) Severity() Severity {
	if p.SafePoint != 0 {
		return Info
	}
	return Warning
}
func (p *MissingValue) Where() string {
	return joinPlace(atStore(p.Store), "key "+p.Key)
}

// PendingFile: TiKV would ingest a received snapshot or an uploaded SST after the rewind.
type PendingFile struct {
	Store uint64 `json:"store_id,omitempty"`
	Path  string `json:"path"`
}

func (*PendingFile) Name() string       { return "pending-snapshot" }
func (*PendingFile) Severity() Severity { return Warning }
func (p *PendingFile) Where() string    { return p.Path }

// OnlineRecovery is the alternative to a repair of a store of partitioned-raft-kv.
var OnlineRecovery = hint.Say("start the surviving stores, and then: pd-ctl unsafe " +
	"remove-failed-stores IDS; if they do not start, save the rows: `dump --at T DIR`")

// Unsupported: legal data that this tool does not change.
type Unsupported struct {
	Store   uint64   `json:"store_id,omitempty"`
	Feature string   `json:"feature"`
	Reason  string   `json:"reason"`
	Instead NextStep `json:"instead,omitempty"` // what to do instead
}

func (*Unsupported) Name() string       { return "unsupported-feature" }
func (*Unsupported) Severity() Severity { return Fatal }
func (p *Unsupported) Where() string    { return atStore(p.Store) }
