package replicastate

import "github.com/tikv-repair/tikv-repair/mvcc"

// Floors are the id and the timestamp above which PD must allocate when the cluster starts.
type Floors struct {
	// base-alloc-id: PD must not allocate ids up to this one again
	AllocID uint64  `json:"alloc_id"`
	TSO     mvcc.TS `json:"tso"`
	TSOTime string  `json:"tso_time"`
}
