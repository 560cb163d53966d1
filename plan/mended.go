package plan

import (
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Mended is what the planner has decided for a mend, beside the changes of the store.
type Mended struct {
	Mend               // the arguments of the command
	Kept []KeptReplica `json:"kept_with_gaps,omitempty"`
	// Forgets: the store gives up replicas whose records are lost.
	Forgets bool `json:"forgets,omitempty"`
	// Unseen are the stores for whose replicas the plan takes the word of the operator.
	Unseen []uint64 `json:"stores_not_seen,omitempty"`
}

// Asked returns the arguments of the mend; nil for the plan of another command.
func (result *Mended) Asked() *Mend {
	if result == nil {
		return nil
	}
	return &result.Mend
}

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
