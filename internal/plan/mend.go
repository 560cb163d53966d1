package plan

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Mend has the arguments of the command mend, which limits a plan to one store. The other stores
// may be running, or may start as they are. So the plan changes no descriptor, and uses no new id.
type Mend struct {
	Store uint64 `json:"store_id"`
	// ClusterID is that of the command line, for a store that has lost its identity; 0: none.
	ClusterID uint64 `json:"-"`
	// Alone is true if no other store was given. The plan then relies on Others, the value of
	// --other-replicas. Otherwise it ignores Others.
	Alone  bool          `json:"alone,omitempty"`
	Others OtherReplicas `json:"other_replicas,omitempty"`
	// Stopped are the other stores that cannot have changed since their reports.
	Stopped []uint64 `json:"stopped_stores,omitempty"`
	// Compares: the loss check will read the other stores of a deployment.
	Compares bool `json:"-"`
	// Known are the newest descriptors on the other stores of a deployment. They are set only if
	// the store has lost region records.
	Known []raftstate.Region `json:"-"`
	// If Records is true, mend deletes all broken records, also in a store without damaged files.
	Records bool `json:"broken_records,omitempty"`
	// If Raw is true, mend deletes the keys of RawKV beside transactional data.
	Raw bool `json:"raw_keys,omitempty"`
}

// OtherReplicas is what the operator says about the stores that a plan does not see.
type OtherReplicas string

// The answers of the operator. If there is none and it matters, the plan is refused.
const (
	OthersIntact OtherReplicas = "whole" // damaged replicas are deleted, and PD makes new ones
	OthersLost   OtherReplicas = "lost"  // damaged replicas stay with their gaps
)

// Made tells whether an existing plan was made with the arguments m. Other commands than mend have
// nil on both sides, which counts as equal.
func (m *Mend) Made(existing *Mended) bool {
	if m == nil || existing == nil {
		return m == nil && existing == nil
	}
	return m.Alone == existing.Alone && m.Others == existing.Others &&
		m.Records == existing.Records && m.Raw == existing.Raw
}

// Sees tells whether the plan sees the final state of a region: all its other voters are on Stopped
// stores. Only then do their reports show the state in which they will start.
func (m *Mend) Sees(r *raftstate.Region) bool {
	if m == nil {
		return true // no mend: a plan for all stores has stopped them all
	}
	for _, peer := range r.Peers {
		isOtherVoter := peer.StoreID != m.Store && peer.Role != raftstate.Learner
		if isOtherVoter && !slices.Contains(m.Stopped, peer.StoreID) {
			return false
		}
	}
	return true
}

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
