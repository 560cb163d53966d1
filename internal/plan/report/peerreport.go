package report

import (
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file defines the "region" line of a report: all that the planner knows about one peer.

// PeerReport is one region record of one store. For a tombstone, Input keeps only the
// smaller type Tombstone.
//
// A million regions have three million peers. To save memory, most fields are in PeerRecords, which
// equal replicas share.
type PeerReport struct {
	StoreID     uint64                   `json:"store_id"`
	Fingerprint replicastate.Fingerprint `json:"fingerprint"` // from RegionFingerprint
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
	GapKeys []replicastate.Gap `json:"gap_keys,omitempty"`
	// Damage says what the gaps have cost. Restored is true if they have cost nothing: the raft log
	// has given all records back. Use Damages to read both.
	Damage   []replicastate.Damage `json:"damage,omitempty"`
	Restored bool                  `json:"restored,omitempty"`
	// Doubt says which records a comparison with another replica must cover. Use Doubts to read it.
	Doubt *replicastate.Doubt `json:"doubt,omitempty"`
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

// Damages returns the spans in which a replica may have lost records for good. It returns nil if
// the replica is intact, or if all records are restored.
//
// A report can have gaps without the details in p.Damage. Each gap then counts as a possible loss,
// with the general cause LossGaps.
func (p *PeerReport) Damages() (out []replicastate.Damage) {
	switch {
	case p.Gaps == "" || p.Restored:
		return nil
	case len(p.Damage) > 0:
		return p.Damage
	case len(p.GapKeys) == 0:
		entireRange := keyrange.Span{Start: p.Region.StartKey, End: p.Region.EndKey}
		return []replicastate.Damage{{Span: entireRange, Cause: replicastate.LossGaps}}
	}
	for _, g := range p.GapKeys {
		out = append(out, replicastate.Damage{Gap: g, Cause: replicastate.LossGaps})
	}
	return out
}

// Doubts returns the kinds of records in which a replica can differ from an intact one.
func (p *PeerReport) Doubts() replicastate.Doubt {
	switch {
	case p.Gaps == "":
		// The replica is intact. This value adds nothing in Or.
		return replicastate.Doubt{Since: mvcc.MaxTS}
	case p.Doubt == nil:
		// The report has no details, so doubt all versions and values. If it does not even name the
		// keys, doubt the region state and the apply state, too.
		return replicastate.Doubt{Writes: true, Values: true, States: len(p.GapKeys) == 0}
	}
	return *p.Doubt
}

// RegionStore names a peer.
type RegionStore struct {
	Region uint64 `json:"region_id"`
	Store  uint64 `json:"store_id"`
}
