package problem

import (
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// These problems are about the files and the region records of one store. Each type has the facts
// of one problem, and texts.txt has its message.

// joinPlace joins what is known of a place: "store 1, column family write, key 7A".
func joinPlace(parts ...string) string {
	known := slices.DeleteFunc(parts, func(p string) bool { return p == "" })
	return strings.Join(known, ", ")
}

func inCF(cf string) string {
	if cf == "" {
		return ""
	}
	return "column family " + cf
}

// ByMend tells whether the command mend solves a problem. values is true if mend has to be told to
// look for lost values, because no file is damaged.
func ByMend(p Problem) (mend, values bool) {
	// Facts restores the concrete type of a problem that came from another process.
	switch p := Facts(p).(type) {
	case *DamagedFile, *WALDamage, *RaftLogDamage, *ReplicaKeptOut, *UnreadableKeys,
		*UnreadableValue, *FoundFile, *UnlistedSST:
		return true, false
	case *UnreadablePart:
		return !p.NeedsOperator, false
	case *RegionStart:
		return len(p.Others) == 0, false // only if no other store has a replica of the region
	case *LostValue:
		return true, true
	case *BadRecord:
		return true, p.CF != "raft"
	}
	return false, false
}

// DamagedFile: a live file is missing, has the wrong size, or has bytes that fail their checksum or
// do not decode.
type DamagedFile struct {
	Store  uint64 `json:"store_id,omitempty"`
	Path   string `json:"path"`
	CF     string `json:"cf,omitempty"`
	Reason string `json:"reason"`
	// Others counts the other files that the reason concerns.
	Others int `json:"more_files,omitempty"`
	// Regions are the first live regions whose range the files touch. More counts the rest.
	Regions []uint64 `json:"region_ids,omitempty"`
	More    int      `json:"more_regions,omitempty"`
	// Values counts the visible values that lie in a damaged blob file.
	Values uint64 `json:"values_lost,omitempty"`
	// Hint is the next step, if the operating system could not read the file.
	Hint NextStep `json:"hint,omitempty"`
	// Undecodable: Reason is in the terms of the file format. See Record.Brief.
	Undecodable bool `json:"undecodable,omitempty"`
	// InTablet: the store uses partitioned-raft-kv, which mend refuses.
	InTablet bool `json:"in_tablet,omitempty"`
}

// Name is part of Problem, as are Severity and Where of this and the following types.
func (*DamagedFile) Name() string       { return "damaged-file" }
func (*DamagedFile) Severity() Severity { return Error }
func (p *DamagedFile) Where() string    { return joinPlace(p.Path, inCF(p.CF)) }

// regionList names some regions, and counts more: "regions 2, 5 and 7 more".
func regionList(ids []uint64, more int) string {
	noun := "region "
	if len(ids)+more > 1 {
		noun = "regions "
	}
	return noun + humanize.AndMore(humanize.IDs(ids), more)
}

// VersionRule: the set of SSTs in the MANIFEST (RocksDB's "version") breaks an invariant that
// RocksDB does not test. Rule is the number of the invariant in rocks.DB.SelfCheck.
type VersionRule struct {
	Store  uint64 `json:"store_id,omitempty"`
	Rule   int    `json:"rule"`
	Path   string `json:"path,omitempty"`
	CF     string `json:"cf,omitempty"`
	Reason string `json:"reason"`
}

func (*VersionRule) Name() string       { return "version-rule" }
func (*VersionRule) Severity() Severity { return Error }
func (p *VersionRule) Where() string    { return joinPlace(p.Path, inCF(p.CF)) }

// WrongProperties: an SST has timestamps outside the range in its properties. Readers use this
// range to skip SSTs.
type WrongProperties struct {
	Store  uint64  `json:"store_id,omitempty"`
	Path   string  `json:"path"`
	MinTS  mvcc.TS `json:"min_ts"`
	MaxTS  mvcc.TS `json:"max_ts"`
	Key    string  `json:"key"` // database key outside the bounds, upper-case hex
	Commit mvcc.TS `json:"commit_ts"`
}

func (*WrongProperties) Name() string       { return "wrong-properties" }
func (*WrongProperties) Severity() Severity { return Error }
func (p *WrongProperties) Where() string    { return p.Path }

// UnreadablePart: a part of the store cannot be opened, so that nothing in it was checked.
type UnreadablePart struct {
	Store  uint64   `json:"store_id,omitempty"`
	Part   string   `json:"part"`
	Path   string   `json:"path,omitempty"`
	Reason string   `json:"reason"`
	Hint   NextStep `json:"hint,omitempty"`
	// NeedsOperator: Hint has a better way than mend, such as to mount a directory. Only the
	// operator knows whether such a directory is lost. NoRaftDir: it is that of the raft logs.
	NeedsOperator bool `json:"needs_operator,omitempty"`
	NoRaftDir     bool `json:"no_raft_dir,omitempty"`
	// Undecodable: Reason is in the terms of the file format. See Record.Brief.
	Undecodable bool `json:"undecodable,omitempty"`
}

func (*UnreadablePart) Name() string       { return "unreadable-part" }
func (*UnreadablePart) Severity() Severity { return Error }
func (p *UnreadablePart) Where() string    { return joinPlace(p.Part, p.Path) }

// RegionGap: a part of the key space that no region holds, on a store that may be the only one.
// After is the region that ends at the gap, and Before the one that begins at its end.
type RegionGap struct {
	Store uint64 `json:"store_id,omitempty"`
	// region boundaries as in the descriptors, upper-case hex; "" is the end of the key space
	Start  string `json:"start_key"`
	End    string `json:"end_key"`
	After  uint64 `json:"after_region_id,omitempty"`
	Before uint64 `json:"before_region_id,omitempty"`
	// Unseen: the cluster may have other stores, and one of them may hold these keys.
	Unseen bool `json:"stores_unseen,omitempty"`
}

func (*RegionGap) Name() string { return "region-gap" }
func (p *RegionGap) Severity() Severity {
	if p.Unseen {
		return Warning
	}
	return Error
}
func (p *RegionGap) Where() string {
	return joinPlace(atStore(p.Store), hexKeys(p.Start, p.End))
}

// RegionOverlap: two live regions hold the same keys. TiKV does not notice when it starts, and
// serves one of them wrongly.
type RegionOverlap struct {
	Store   uint64 `json:"store_id,omitempty"`
	Region  uint64 `json:"region_id"`
	Other   uint64 `json:"other_region_id"`
	Start   string `json:"start_key"` // of the common part, upper-case hex
	End     string `json:"end_key"`
	Version uint64 `json:"version"` // of Region's epoch
	Against uint64 `json:"other_version"`
}

func (*RegionOverlap) Name() string       { return "region-overlap" }
func (*RegionOverlap) Severity() Severity { return Error }
func (p *RegionOverlap) Where() string    { return atRegion(p.Store, p.Region) }

// RegionTransition: TiKV stopped in the middle of a change of this region, and continues the change
// when it starts.
type RegionTransition struct {
	Store  uint64 `json:"store_id,omitempty"`
	Region uint64 `json:"region_id"`
	State  string `json:"state"` // Merging, Applying, Unavailable, or Flashback
}

func (*RegionTransition) Name() string       { return "region-transition" }
func (*RegionTransition) Severity() Severity { return Warning }
func (p *RegionTransition) Where() string    { return atRegion(p.Store, p.Region) }

// RegionStartLine: a region that some release lines of TiKV would not start, or that panics later.
type RegionStartLine struct {
	Store  uint64 `json:"store_id,omitempty"`
	Region uint64 `json:"region_id"`
	Rule   int    `json:"rule"`
	// the releases that enforce the rule; "": none at start, a later step panics
	Lines  string `json:"lines,omitempty"`
	Reason string `json:"reason"`
	// Newer: the store was written by a later release than those in Lines.
	Newer bool `json:"newer_store,omitempty"`
}

func (*RegionStartLine) Name() string { return "region-start-line" }
func (p *RegionStartLine) Severity() Severity {
	switch {
	case p.Lines == "":
		return Error
	case p.Newer:
		return Info
	}
	return Warning
}
func (p *RegionStartLine) Where() string { return atRegion(p.Store, p.Region) }

// RaftEntries: log entries are missing, or do not decode.
type RaftEntries struct {
	Store   uint64 `json:"store_id,omitempty"`
	Region  uint64 `json:"region_id"`
	From    uint64 `json:"from_index"`
	To      uint64 `json:"to_index"` // inclusive
	Applied uint64 `json:"applied_index"`
	Reason  string `json:"reason"`
	// Compacted: the missing entries are the first ones of the log, and are applied. TiKV has
	// truncated the log, and only the apply state that records the truncation is lost.
	Compacted bool `json:"compacted,omitempty"`
	// Others are the stores with other replicas of the region.
	Others []uint64 `json:"other_store_ids,omitempty"`
}

func (*RaftEntries) Name() string { return "raft-entries" }
func (p *RaftEntries) Severity() Severity {
	if p.Compacted {
		return Warning
	}
	return Error
}
func (p *RaftEntries) Where() string { return atRegion(p.Store, p.Region) }

// StoreIdentity: something is wrong with the record that has the ids of the store and of its
// cluster.
type StoreIdentity struct {
	Reason string `json:"reason"`
}

func (*StoreIdentity) Name() string       { return "store-identity" }
func (*StoreIdentity) Severity() Severity { return Error }
func (*StoreIdentity) Where() string      { return "column family default, key 0101" }

// EncryptionLeftover: the file dictionary of encryption at rest is there although no file is
// encrypted.
type EncryptionLeftover struct {
	Path    string `json:"path"`
	Entries int    `json:"entries"`
	Torn    int64  `json:"torn_bytes,omitempty"`
}

func (*EncryptionLeftover) Name() string       { return "encryption-leftover" }
func (*EncryptionLeftover) Severity() Severity { return Info }
func (p *EncryptionLeftover) Where() string    { return p.Path }

// Fenced: the store has the fence of an unfinished repair, so TiKV cannot start.
type Fenced struct {
	Store  uint64 `json:"store_id,omitempty"`
	PlanID string `json:"plan_id"`
}

func (*Fenced) Name() string       { return "fenced" }
func (*Fenced) Severity() Severity { return Warning }
func (p *Fenced) Where() string    { return atStore(p.Store) }
