package report

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Damage can destroy the identity of a store, or its region records. PD and the other stores still
// know them. A Recall brings them to the damaged store, which then makes a second report.

// AskReport asks a damaged store for a new report, made with its Recall. The new report
// replaces the earlier one.
const AskReport Kind[ReportQuery, struct{}] = "report"

// ReportQuery has the arguments of collect.
type ReportQuery struct {
	SafePoint  mvcc.TS `json:"safe_point,omitempty"`
	ToTS       mvcc.TS `json:"at_ts,omitempty"`
	Consistent bool    `json:"to_consistent,omitempty"`
	// Recall is nil if the plan needs the new report: Plan.Recalls then has the records. It is set
	// if the plan is usable without the lost records, and the new report is optional.
	Recall *Recall `json:"recall,omitempty"`
}

// Recall has the records that a damaged store has lost, as PD and the other stores know them.
type Recall struct {
	Fingerprint replicastate.Fingerprint `json:"fingerprint"` // finds a store that has no id
	ClusterID   uint64                   `json:"cluster_id"`
	StoreID     uint64                   `json:"store_id"`
	APIVersion  int32                    `json:"api_version"` // a raftstate.APIVersion
	// Regions are descriptors of PD or of other stores. The store takes those that it has lost.
	Regions []raftstate.Region `json:"regions,omitempty"`
}

// Unidentified is the only line in the report of a store that has lost its identity, and cannot
// derive that identity from its region records.
type Unidentified struct {
	Kind        string                   `json:"kind"` // LineUnidentified
	Fingerprint replicastate.Fingerprint `json:"fingerprint"`
	Dir         string                   `json:"data_dir"`
	Host        string                   `json:"host,omitempty"`
	APIVersion  int32                    `json:"api_version"` // a raftstate.APIVersion
	// Possible are the stores that have a peer in all of Regions; nil if there is no region.
	Possible    []uint64           `json:"possible_store_ids"`
	Regions     []raftstate.Region `json:"regions"`
	Logs        []uint64           `json:"logs"` // the regions that have a raft log
	RegionsLost bool               `json:"regions_lost,omitempty"`
	// Unrecorded are the regions whose records were in a damaged SST.
	Unrecorded []uint64 `json:"regions_without_record,omitempty"`

	// These are the arguments of collect; see StoreReport.
	ToTS       mvcc.TS `json:"to_ts,omitempty"`
	SafePoint  mvcc.TS `json:"safe_point,omitempty"`
	Consistent bool    `json:"to_consistent,omitempty"`
}

// recalledRecords counts the records that a store was given for its report.
func (s *StoreReport) recalledRecords() int {
	if s.Recall == nil {
		return 0
	}
	return 1 + len(s.Recall.Regions) // the identity, and the regions
}

// chooseReport tells whether the caller must skip the new report s, because the input has a better
// report of the same store.
//
// A store that gets a Recall reports twice, and the reports can come in any order. The one with
// more recalled records wins. If that is s, chooseReport deletes the earlier report from the input.
// If neither has a Recall, both stay, and the planner refuses the duplicate.
func (in *Input) chooseReport(s *StoreReport) (skip bool) {
	i := slices.IndexFunc(in.Stores, func(old *StoreReport) bool {
		return old.Fingerprint == s.Fingerprint && old.StoreID == s.StoreID &&
			old.recalledRecords()+s.recalledRecords() > 0
	})
	if i < 0 {
		return false
	}
	if in.Stores[i].recalledRecords() >= s.recalledRecords() {
		return true
	}
	id := s.StoreID
	in.Stores = slices.Delete(in.Stores, i, i+1)
	// Packed regions also hold records of the earlier report. Move them to Peers and Tombs first.
	in.unpackStore(id)
	in.Peers = slices.DeleteFunc(in.Peers, func(p *PeerReport) bool { return p.StoreID == id })
	in.Tombs = slices.DeleteFunc(in.Tombs, func(t Tombstone) bool { return t.StoreID == id })
	in.Locks = slices.DeleteFunc(in.Locks, func(l *LockReport) bool { return l.StoreID == id })
	in.Logged = slices.DeleteFunc(in.Logged, func(t *LoggedTxn) bool { return t.StoreID == id })
	in.Activity = slices.DeleteFunc(in.Activity, func(a *Activity) bool { return a.StoreID == id })
	delete(in.TablesOf, id)
	delete(in.PartialSchemas, id)
	delete(in.SplitSchemas, id)
	return false
}
