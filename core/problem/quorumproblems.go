package problem

import (
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// The planner reports these problems when it chooses the replicas that a repair keeps. texts.txt
// has their messages.

// ReportMismatch: the reports do not belong together.
type ReportMismatch struct {
	Store  uint64 `json:"store_id,omitempty"`
	Reason string `json:"reason"`
	// OtherCluster: the reason is that the cluster ids differ.
	OtherCluster bool `json:"other_cluster,omitempty"`
}

// Name is part of Problem, as are Severity and Where of this and the following types.
func (*ReportMismatch) Name() string       { return "report-mismatch" }
func (*ReportMismatch) Severity() Severity { return Fatal }
func (p *ReportMismatch) Where() string    { return atStore(p.Store) }

// MissingReport: a store may hold data, but it has no report and is not named as failed.
type MissingReport struct {
	Store   uint64 `json:"store_id"`
	Address string `json:"address,omitempty"`
	Regions int    `json:"regions"`
}

func (*MissingReport) Name() string       { return "missing-report" }
func (*MissingReport) Severity() Severity { return Fatal }
func (p *MissingReport) Where() string    { return atStore(p.Store) }

// BadOverride: an option names a region or a store that does not exist or cannot be used.
type BadOverride struct {
	Option string `json:"option"`
	Region uint64 `json:"region_id"`
	Store  uint64 `json:"store_id,omitempty"`
	Reason string `json:"reason"`
}

func (*BadOverride) Name() string       { return "bad-override" }
func (*BadOverride) Severity() Severity { return Fatal }
func (p *BadOverride) Where() string    { return atRegion(p.Store, p.Region) }

// UnusablePeer: the data of a peer cannot be trusted, but its region has a quorum. The plan does
// not change the region.
type UnusablePeer struct {
	Store  uint64 `json:"store_id"`
	Region uint64 `json:"region_id"`
	Reason string `json:"reason"`
}

func (*UnusablePeer) Name() string       { return "unusable-peer" }
func (*UnusablePeer) Severity() Severity { return Warning }
func (p *UnusablePeer) Where() string    { return atRegion(p.Store, p.Region) }

// CertainLoss: the result lacks log entries that a survivor has.
type CertainLoss struct {
	Region   uint64 `json:"region_id"`
	Store    uint64 `json:"store_id,omitempty"`
	First    uint64 `json:"first_index"`
	Last     uint64 `json:"last_index"`
	Versions uint64 `json:"versions"`
	// Unknown: some of the entries are in no log, so Versions does not count their changes.
	Unknown bool   `json:"unknown_changes,omitempty"`
	Data    string `json:"data,omitempty"` // names the affected tables
	Why     string `json:"why"`
}

func (*CertainLoss) Name() string       { return "certain-loss" }
func (*CertainLoss) Severity() Severity { return Error }
func (p *CertainLoss) Where() string    { return atRegion(p.Store, p.Region) }

// Hole: no survivor has a replica of these keys.
type Hole struct {
	Start  raftstate.Key `json:"start_key"`
	End    raftstate.Key `json:"end_key"`
	Region uint64        `json:"region_id"` // the region that the plan creates
	Store  uint64        `json:"store_id"`
	Data   string        `json:"data,omitempty"` // names the affected tables
	// Undo are the directories from which a mend has deleted replicas. Its undo files have their
	// data.
	Undo []string `json:"undo_dirs,omitempty"`
	// Lost are the stores whose region records are lost. They may still have the rows.
	Lost []uint64 `json:"stores_without_region_records,omitempty"`
	// Adopted are the rows that Store holds there without a replica. The new region keeps them.
	Adopted Rows `json:"adopted_rows,omitzero"`
	// NotAsked: the stores have not said whether they hold such rows.
	NotAsked bool `json:"rows_not_counted,omitempty"`
}

func (*Hole) Name() string       { return "empty-region" }
func (*Hole) Severity() Severity { return Error }
func (p *Hole) Where() string {
	return humanize.Keys(p.Start, p.End, false)
}

// LostSchema: no survivor has the schema of TiDB, but there are tables.
type LostSchema struct {
	Region uint64 `json:"region_id"` // the region that the plan creates
	Store  uint64 `json:"store_id"`
}

func (*LostSchema) Name() string       { return "lost-schema" }
func (*LostSchema) Severity() Severity { return Error }
func (p *LostSchema) Where() string    { return atRegion(p.Store, p.Region) }

// StaleCopy: the newest replica that is left is known to be old.
type StaleCopy struct {
	Region uint64        `json:"region_id"`
	Store  uint64        `json:"store_id"`
	Start  raftstate.Key `json:"start_key"`
	End    raftstate.Key `json:"end_key"`
	Data   string        `json:"data,omitempty"` // names the affected tables
	// Newest is the newest commit_ts in the raft log of the replica; 0: not known.
	Newest mvcc.TS  `json:"newest_commit_ts,omitempty"`
	Why    string   `json:"why"`
	Level  Severity `json:"level"`
}

func (*StaleCopy) Name() string         { return "stale-copy" }
func (p *StaleCopy) Severity() Severity { return p.Level }
func (p *StaleCopy) Where() string      { return atRegion(p.Store, p.Region) }

// RefusedCopy: TiKV would fail on the repaired replica, so the plan does not use the replica.
type RefusedCopy struct {
	Store  uint64 `json:"store_id"`
	Region uint64 `json:"region_id"`
	Reason string `json:"reason"`
}

func (*RefusedCopy) Name() string       { return "refused-copy" }
func (*RefusedCopy) Severity() Severity { return Error }
func (p *RefusedCopy) Where() string    { return atRegion(p.Store, p.Region) }

// PlanFault: the plan breaks a rule, and the planner cannot repair that by leaving out a replica.
type PlanFault struct {
	Fault Fault `json:"fault"`
}

// Fault is one rule of TiKV that a plan breaks.
type Fault struct {
	Store  uint64 `json:"store_id"`
	Region uint64 `json:"region_id"`
	What   string `json:"what"`
}

func (*PlanFault) Name() string       { return "plan-fault" }
func (*PlanFault) Severity() Severity { return Fatal }
func (p *PlanFault) Where() string    { return atRegion(p.Fault.Store, p.Fault.Region) }

// TombstoneStore: the plan uses a store that PD has as a tombstone.
type TombstoneStore struct {
	Store uint64 `json:"store_id"`
}

func (*TombstoneStore) Name() string       { return "tombstone-store" }
func (*TombstoneStore) Severity() Severity { return Warning }
func (p *TombstoneStore) Where() string    { return atStore(p.Store) }

// ReturnedStore: an earlier repair continued without this store, which still has replicas.
type ReturnedStore struct {
	Store   uint64   `json:"store_id"`
	Regions []uint64 `json:"region_ids"`
	// RowsKept: losscheck has found all rows of these replicas on other stores.
	RowsKept bool `json:"rows_kept,omitempty"`
}

func (*ReturnedStore) Name() string    { return "returned-store" }
func (p *ReturnedStore) Where() string { return atStore(p.Store) }
func (p *ReturnedStore) Severity() Severity {
	if p.RowsKept {
		return Info
	}
	return Error
}
