package replicastate

import "github.com/tikv-repair/tikv-repair/raftstate"

// ApplyLog applies the log entries (From, To] to a peer's data. An entry takes effect only if it
// fits the region's descriptor at that index: a write needs the same version, an ingest the same
// version and conf_ver.
type ApplyLog struct {
	From uint64 `json:"from"` // the applied index of the report
	To   uint64 `json:"to"`   // inclusive
	Term uint64 `json:"term"` // of the entry at To; 0: that entry comes from a merge
	// Steps are the entries that change the descriptor. All other admin entries are no-ops.
	Steps []RegionStep `json:"steps,omitempty"`
	// Merge is set for the source of a merge if its own log ends before To. The merge command
	// carries the missing entries.
	Merge *MergeEntries `json:"merge_entries,omitempty"`
	// Rest are the last entries, as other stores have them in their logs (eraftpb.Entry). They
	// replace own entries with the same index.
	Rest [][]byte `json:"rest,omitempty"`
	// Holes tells that Rest has empty entries in place of lost ones. A lost entry may have had the
	// value of a later write record: such a record must not stay.
	Holes bool `json:"holes,omitempty"`
}

// RegionStep is a log entry that changes the region's descriptor, with the new descriptor.
type RegionStep struct {
	Index  uint64              `json:"index"`
	Type   raftstate.AdminType `json:"cmd_type"`
	Region raftstate.Region    `json:"region_after"`
}

// MergeEntries names a CommitMerge entry in the log of a merge's target region, on the same store.
type MergeEntries struct {
	RegionID uint64 `json:"region_id"`
	Index    uint64 `json:"index"`
	// Entry is that entry, if only other stores have it in their logs.
	Entry []byte `json:"entry,omitempty"`
}
