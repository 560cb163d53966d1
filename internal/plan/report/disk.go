package report

import "github.com/tikv-repair/tikv-repair/core/replicastate"

// Disk describes the space of a store's key-value database, in bytes.
type Disk struct {
	// ID is the same for all stores on one file system.
	ID   replicastate.Fingerprint `json:"id"`
	Size uint64                   `json:"size"`
	Free uint64                   `json:"free"`
	// Capacity is raftstore.capacity, and Reserve is storage.reserve-space; 0: none.
	Capacity uint64 `json:"capacity,omitempty"`
	Reserve  uint64 `json:"reserve,omitempty"`
	// Placeholder is the size of TiKV's space_placeholder_file.
	Placeholder uint64 `json:"placeholder,omitempty"`
	// Data is the size of the SSTs and blob files. Log is that of the records in the WAL, which
	// every repair writes into SSTs.
	Data uint64 `json:"data"`
	Log  uint64 `json:"log"`
}
