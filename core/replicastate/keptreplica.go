package replicastate

import "github.com/tikv-repair/tikv-repair/raftstate"

// KeptReplica is a replica that mend has kept with gaps, in a region that has other replicas.
// Reports of the store name it until a plan for all stores changes it.
type KeptReplica struct {
	RegionID uint64        `json:"region_id"`
	PeerID   uint64        `json:"peer_id"`
	Start    raftstate.Key `json:"start_key"`
	End      raftstate.Key `json:"end_key"`

	// The other fields are copies from the replica's report, and valid only until TiKV starts.
	GapKeys  []Gap    `json:"gap_keys,omitempty"` // where records may be missing
	Damage   []Damage `json:"damage,omitempty"`   // what the gaps have cost
	Restored bool     `json:"restored,omitempty"` // the raft log has given all records back
	Doubt    *Doubt   `json:"doubt,omitempty"`    // which records may be missing; nil: any
}
