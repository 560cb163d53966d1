package problem

import (
	"fmt"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// These problems are about rows that a store has, and that the result of a repair may lack.
// texts.txt has their messages.

// Rows counts rows by table. An index entry counts as a row.
type Rows struct {
	Tables []TableRows `json:"tables,omitempty"`
	Newest mvcc.TS     `json:"newest_commit_ts,omitempty"`
}

// TableRows are the rows of one table.
type TableRows struct {
	ID   int64  `json:"table_id,omitempty"` // 0: keys of no table
	Name string `json:"name,omitempty"`
	Rows int64  `json:"rows"`
	// Owner and PartitionOf are those of a loss.Naming.
	Owner       string `json:"owner,omitempty"`
	PartitionOf string `json:"partition_of,omitempty"`
}

// Total returns the rows of all tables.
func (r Rows) Total() (n int64) {
	for _, t := range r.Tables {
		n += t.Rows
	}
	return n
}

// String gives the number of rows, the first tables, and the time of the last change.
func (r Rows) String() string {
	const most = 5
	var each []string
	for _, t := range r.Tables[:min(most, len(r.Tables))] {
		name := t.Name
		if t.ID == 0 {
			name = "no table"
		}
		if len(r.Tables) > 1 {
			name = fmt.Sprintf("%d of %s", t.Rows, name)
		}
		each = append(each, name)
	}
	if more := len(r.Tables) - most; more > 0 {
		each = append(each, humanize.Plural(more, "more table", "more tables"))
	}
	if r.Newest != 0 {
		each = append(each, "last written "+r.Newest.RFC3339())
	}
	s := humanize.Plural(r.Total(), "row", "rows")
	if len(each) > 0 {
		s += " (" + strings.Join(each, ", ") + ")"
	}
	return s
}

// KeyRows counts the rows of one table in a range of encoded keys.
type KeyRows struct {
	Start raftstate.Key `json:"start_key"`
	End   raftstate.Key `json:"end_key"` // "": the end of the key space
	Table int64         `json:"table_id,omitempty"`
	Rows  int64         `json:"rows"`
	// Disputed: the result has other records at the same timestamps, and either may be right.
	Disputed bool `json:"disputed,omitempty"`
	// MayBeDeleted: the rows are old, and damage or a dropped table may explain why only this
	// store has them.
	MayBeDeleted bool `json:"may_be_deleted,omitempty"`
}

// NamedRow is one row.
type NamedRow struct {
	Key  string `json:"key"` // user key, upper-case hex
	Name string `json:"name"`
}

// RowsDeleted: a store holds rows that the result of a repair lacks.
type RowsDeleted struct {
	Store   uint64     `json:"store_id"`
	Dir     string     `json:"dir"`
	Regions []uint64   `json:"region_ids,omitempty"` // whose replicas on the store hold them
	Rows    Rows       `json:"rows"`
	Ranges  []KeyRows  `json:"ranges,omitempty"` // where the rows are
	First   []NamedRow `json:"first_rows,omitempty"`
	// Empty: the repair creates an empty region at the keys of some of these rows.
	Empty bool `json:"under_empty_region,omitempty"`
	// Named: the operator has to accept another problem for the same loss.
	Named bool `json:"named_by_another_problem,omitempty"`
}

func (*RowsDeleted) Name() string    { return "rows-deleted" }
func (p *RowsDeleted) Where() string { return atStore(p.Store) }
func (p *RowsDeleted) Severity() Severity {
	if p.Named {
		return Warning
	}
	return Error
}

// OutdatedRows: the repair fills a gap with rows that only outdated replicas have. Some may have
// been deleted after these replicas stopped, and then come back.
type OutdatedRows struct {
	Stores   []uint64 `json:"store_ids"` // of the outdated replicas
	Rows     int      `json:"rows"`
	Data     string   `json:"data"` // the tables, for people
	TableIDs []int64  `json:"table_ids,omitempty"`
	First    string   `json:"first_row"`
	Last     string   `json:"last_row"`
}

func (*OutdatedRows) Name() string       { return "outdated-rows" }
func (*OutdatedRows) Severity() Severity { return Warning }
func (*OutdatedRows) Where() string      { return "" }

// RowsNotCompared: the repair deletes rows from a store. The stores in Others should have the same
// rows, but this command cannot read them there, or their replicas are damaged, too.
type RowsNotCompared struct {
	Store  uint64   `json:"store_id"`
	Rows   Rows     `json:"rows"`
	Others []uint64 `json:"other_stores"`
	// Ranges say where the rows are. They are nil with Planned.
	Ranges []KeyRows `json:"ranges,omitempty"`
	// Planned: a plan for all stores has chosen the replicas that stay, from their reports.
	Planned bool `json:"planned_for_all_stores,omitempty"`
	// Asked: the command has tried to read the other stores of a deployment.
	Asked bool `json:"other_stores_asked,omitempty"`
}

func (*RowsNotCompared) Name() string    { return "rows-not-compared" }
func (p *RowsNotCompared) Where() string { return atStore(p.Store) }
func (p *RowsNotCompared) Severity() Severity {
	if p.Planned {
		return Info
	}
	return Error
}

// RecreatedRegion: an earlier recovery has created an empty region for keys that seemed lost, but
// an old replica with their rows still exists. The plan can keep only one side: the new region
// (Region on Store), or the old regions (Old).
type RecreatedRegion struct {
	Region uint64   `json:"region_id"` // the one that began empty
	Store  uint64   `json:"store_id"`
	Own    Rows     `json:"own_rows"` // written to the new region, at the keys of Old
	Old    []uint64 `json:"region_ids"`
	// Winners are the values of --winner that keep the old replicas.
	Winners []string `json:"winners"`
	OldRows Rows     `json:"old_rows"`
	// Written: clients have written to the new region at these keys, so either choice loses data.
	Written bool `json:"written"`
	KeepOld bool `json:"keeps_old"` // the plan keeps the old rows, and not the new ones
}

func (*RecreatedRegion) Name() string    { return "recreated-region" }
func (p *RecreatedRegion) Where() string { return atRegion(p.Store, p.Region) }
func (p *RecreatedRegion) Severity() Severity {
	if p.KeepOld && !p.Written {
		return Warning
	}
	return Error
}
