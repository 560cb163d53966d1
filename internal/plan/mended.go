package plan

import "github.com/tikv-repair/tikv-repair/core/replicastate"

// Mended is what the planner has decided for a mend, beside the changes of the store.
type Mended struct {
	Mend                            // the arguments of the command
	Kept []replicastate.KeptReplica `json:"kept_with_gaps,omitempty"`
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
