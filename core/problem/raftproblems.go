package problem

// These problems keep TiKV from starting, although the raft log is intact. texts.txt has their
// messages.

// RaftMove: the store has the marker of a move between the raft RocksDB and raft-engine.
type RaftMove struct {
	Store uint64 `json:"store_id"`
	Dir   string `json:"dir"`
	// From and To are the directories of the move. They are empty if only the marker is left.
	From string `json:"from,omitempty"`
	To   string `json:"to,omitempty"`
	// MountPoint is the one of them that TiKV cannot rename.
	MountPoint string `json:"mount_point,omitempty"`
	// WrongMarker: the content of the marker does not match the directories.
	WrongMarker bool `json:"wrong_marker,omitempty"`
	// NeedsRaftEngine: no repair helps while the configuration disables raft-engine.
	NeedsRaftEngine bool `json:"needs_raft_engine,omitempty"`
}

func (*RaftMove) Name() string    { return "raft-move" }
func (p *RaftMove) Where() string { return atStore(p.Store) }

// Severity is Info if TiKV finishes the move by itself.
func (p *RaftMove) Severity() Severity {
	if p.MountPoint != "" || p.WrongMarker {
		return Error
	}
	return Info
}

// RaftBacklog: a store has so many committed, unapplied log entries that TiKV can run out of
// memory when it applies them at its start.
type RaftBacklog struct {
	Store uint64 `json:"store_id"`
	Dir   string `json:"dir"`
	// Bytes is the size of these entries in all regions.
	Bytes uint64 `json:"bytes"`
	// Largest are the regions with the most bytes, and More counts the others.
	Largest []RegionBacklog `json:"largest"`
	More    int             `json:"more_regions"`
	// Blocked says where apply-tail would stop. It is set only if that command would not help.
	Blocked string `json:"blocked,omitempty"`
}

// RegionBacklog measures the committed, unapplied entries of one region.
type RegionBacklog struct {
	Region  uint64 `json:"region_id"`
	Entries uint64 `json:"entries"`
	Bytes   uint64 `json:"bytes"`
}

func (*RaftBacklog) Name() string       { return "raft-backlog" }
func (*RaftBacklog) Severity() Severity { return Warning }
func (p *RaftBacklog) Where() string    { return atStore(p.Store) }
