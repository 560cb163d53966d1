package plan

import (
	"slices"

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
	// Records deletes all broken records, also in a store without damaged files. Raw deletes the
	// keys of RawKV beside transactional data.
	Records bool `json:"broken_records,omitempty"`
	Raw     bool `json:"raw_keys,omitempty"`
}

// OtherReplicas is what the operator says about the stores that a plan does not see.
type OtherReplicas string

// The answers of the operator. If there is none and it matters, the plan is refused.
const (
	OthersWhole OtherReplicas = "whole" // damaged replicas are deleted, and PD makes new ones
	OthersLost  OtherReplicas = "lost"  // damaged replicas stay with their gaps
)

// Made tells whether o, the Plan.Mend of an existing plan, has the same arguments as m. For other
// commands than mend, both are nil, and the result is true.
func (m *Mend) Made(existing *Mended) bool {
	if m == nil || existing == nil {
		return m == nil && existing == nil
	}
	return m.Alone == existing.Alone && m.Others == existing.Others &&
		m.Records == existing.Records && m.Raw == existing.Raw
}

// Asked returns the arguments of the mend; nil if m is nil.
func (m *Mended) Asked() *Mend {
	if m == nil {
		return nil
	}
	return &m.Mend
}

// Sees tells whether all other voters of a region are on Stopped stores. Only then do their reports
// show the state in which they will start. Sees is true if m is nil: a plan for all stores has
// stopped them all.
func (m *Mend) Sees(r *raftstate.Region) bool {
	return m == nil || !slices.ContainsFunc(r.Peers, func(q raftstate.Peer) bool {
		return q.StoreID != m.Store && q.Role != raftstate.Learner &&
			!slices.Contains(m.Stopped, q.StoreID)
	})
}

// Mended is the part of a plan that only a plan for one store has.
type Mended struct {
	Mend
	Kept []KeptReplica `json:"kept_with_gaps,omitempty"`
	// Forgets: the store gives up replicas whose records are lost.
	Forgets bool `json:"forgets,omitempty"`
	// Unseen are the stores for whose replicas the plan takes the word of the operator.
	Unseen []uint64 `json:"stores_not_seen,omitempty"`
}

// KeptReplica is a replica that mend has kept with gaps, in a region that has other replicas.
// Reports of the store name it until a plan for all stores changes it.
type KeptReplica struct {
	RegionID uint64        `json:"region_id"`
	PeerID   uint64        `json:"peer_id"`
	Start    raftstate.Key `json:"start_key"`
	End      raftstate.Key `json:"end_key"`
	// The other fields are copies from the replica's report: damage.go explains them. They are
	// valid only until TiKV starts. If Doubt is nil, any record may be missing.
	GapKeys  []Gap    `json:"gap_keys,omitempty"`
	Damage   []Damage `json:"damage,omitempty"`
	Restored bool     `json:"restored,omitempty"`
	Doubt    *Doubt   `json:"doubt,omitempty"`
}
