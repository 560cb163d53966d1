package problem

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/raftstate"
)

// These problems are about snapshots and SSTs that TiKV has yet to apply, and about files and
// records that it has left behind. texts.txt has their messages.

// SnapshotFiles: a region is in the middle of applying a snapshot whose files are damaged or
// missing.
type SnapshotFiles struct {
	Store    uint64                `json:"store_id,omitempty"`
	Snapshot raftstate.SnapshotKey `json:"snapshot"`
	Path     string                `json:"path"` // of its metadata
	Reason   string                `json:"reason"`
}

// Name is part of Problem, as are Severity and Where of this and the following types.
func (*SnapshotFiles) Name() string       { return "snapshot-files" }
func (*SnapshotFiles) Severity() Severity { return Error }
func (p *SnapshotFiles) Where() string {
	return joinPlace(atRegion(p.Store, p.Snapshot.Region), p.Path)
}

// IngestFile: an unapplied log entry ingests a file of import/ that is damaged or missing.
type IngestFile struct {
	Store     uint64 `json:"store_id,omitempty"`
	Region    uint64 `json:"region_id"`
	Index     uint64 `json:"index"`
	Committed bool   `json:"committed"`
	File      string `json:"file"` // name, or for a file that is missing the part that is known
	Missing   bool   `json:"missing,omitempty"`
	Reason    string `json:"reason"`
	// Others are the other stores of the region. Only check sets them.
	Others []uint64 `json:"other_store_ids,omitempty"`
}

func (*IngestFile) Name() string       { return "ingest-file" }
func (*IngestFile) Severity() Severity { return Error }
func (p *IngestFile) Where() string    { return atRegion(p.Store, p.Region) }

// LeftoverFile is one snapshot or SST of LeftoverFiles.
type LeftoverFile struct {
	File   string          `json:"file"`
	Region uint64          `json:"region_id"`
	Epoch  raftstate.Epoch `json:"region_epoch,omitzero"` // of an SST, from its name
	// database key, upper-case hex: the first one of an SST
	Start  string `json:"start_key,omitempty"`
	End    string `json:"end_key,omitempty"`      // the last one
	Match  bool   `json:"region_fits,omitempty"`  // the region is here, with this epoch
	Reason string `json:"not_complete,omitempty"` // why it cannot be used
}

// LeftoverFiles: snapshots in snap/, or SSTs in import/, that nothing on this store needs.
type LeftoverFiles struct {
	Store  uint64 `json:"store_id,omitempty"`
	Dir    string `json:"dir"`
	Import bool   `json:"import,omitempty"` // SSTs of import/, not snapshots
	Count  int    `json:"count"`
	Bytes  int64  `json:"bytes"`
	Broken int    `json:"not_complete,omitempty"`
	// Fit counts the SSTs whose region is on this store, with the epoch of the SST.
	Fit   int            `json:"region_fits,omitempty"`
	Files []LeftoverFile `json:"files"` // the first ones
}

func (*LeftoverFiles) Name() string       { return "leftover-files" }
func (*LeftoverFiles) Severity() Severity { return Info }
func (p *LeftoverFiles) Where() string    { return joinPlace(atStore(p.Store), p.Dir) }

// Regions names the regions of the files.
func (p *LeftoverFiles) Regions() string {
	var ids []uint64
	for _, f := range p.Files {
		if !slices.Contains(ids, f.Region) {
			ids = append(ids, f.Region)
		}
	}
	const named = 8
	return regionList(ids[:min(len(ids), named)], max(len(ids)-named, 0))
}

// RegionLeftover: records of a region that has no region state, or of a snapshot that is not being
// applied.
type RegionLeftover struct {
	Store   uint64   `json:"store_id,omitempty"`
	Region  uint64   `json:"region_id"`
	State   string   `json:"state,omitempty"` // of the region; "": it has none here
	Records []string `json:"records"`         // "apply state", "raft state", "log entries 6 to 90"
}

func (*RegionLeftover) Name() string       { return "region-leftover" }
func (*RegionLeftover) Severity() Severity { return Warning }
func (p *RegionLeftover) Where() string    { return atRegion(p.Store, p.Region) }

// ReplicaKeptOut: an apply state without a raft state and without a live replica.
type ReplicaKeptOut struct {
	Store   uint64   `json:"store_id,omitempty"`
	Dir     string   `json:"dir"`
	Regions []uint64 `json:"region_ids"`             // the first ones
	More    int      `json:"more_regions,omitempty"` // the number of the others
}

func (*ReplicaKeptOut) Name() string       { return "replica-kept-out" }
func (*ReplicaKeptOut) Severity() Severity { return Error }
func (p *ReplicaKeptOut) Where() string    { return atStore(p.Store) }
