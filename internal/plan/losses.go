package plan

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Fate says what is known about the data of some keys after a repair.
type Fate string

// The fates, from the worst to the best.
const (
	// FateLost: records are lost for certain.
	FateLost Fate = "lost"
	// FatePossible: writes may be lost, and the keys were being written or their files are damaged.
	FatePossible Fate = "possibly-lost"
	// FateIdle: there is no sign of a recent write. Only a lost replica could show a later one.
	FateIdle Fate = "no-recent-write"
	// FateComplete: the result is proven to have every committed write.
	FateComplete Fate = "complete"
)

// Losses is the loss statement of a repair: it tells the operator which keys have lost writes,
// which may have, and which are proven complete. It leaves out the versions that a rewind was asked
// to delete, but includes the writes after T that only lost replicas had.
type Losses struct {
	// Tables sum up the ranges that are not complete: one entry for each table and fate. The worst
	// fate comes first, then the most rows, then the lowest key.
	Tables []TableFate `json:"tables"`
	// CompleteTables counts the known tables of which every key is proven complete.
	CompleteTables int `json:"complete_tables"`
	// Ranges are sorted and do not overlap. Those of a plan cover all keys. A range that is not
	// complete lies in one table, or outside of all known tables, unless LossRange.Tables is set.
	Ranges []LossRange `json:"ranges"`
	report.Layout
}

// MissingWrites says which writes some keys lack.
type MissingWrites struct {
	Fate  Fate                   `json:"fate"`
	Cause replicastate.LossCause `json:"cause,omitempty"`
	// Rows estimates how many rows are lost or out of date; 0: unknown. A row counts once, however
	// many replicas it had. An index entry counts as a row.
	Rows int64 `json:"about_rows,omitempty"`
	// Since and Until bound the missing writes: Since < commit_ts ≤ Until. Since 0: they may have
	// any age. Until 0: up to the moment at which the cluster stopped.
	Since     mvcc.TS `json:"since_ts,omitempty"`
	SinceTime string  `json:"since_time,omitempty"`
	Until     mvcc.TS `json:"until_ts,omitempty"`
	UntilTime string  `json:"until_time,omitempty"`
}

// LossRange is the fate of one key range.
type LossRange struct {
	keyrange.Span
	// Keys describes the range for people, within its table: "rows 41000..58999", "index 2",
	// `keys from "a" to "m"`. It is "" for an entire table, and for a complete range.
	Keys  string `json:"keys,omitempty"`
	Table int64  `json:"table_id,omitempty"` // 0: no table
	// Tables is set instead of Table if a loss is certain for several tables together, and nothing
	// tells which of them had the rows.
	Tables []int64 `json:"table_ids,omitempty"`
	// Name is that of the tables, or loss.SchemaName; "" for keys that are not TiDB's.
	Name string `json:"table,omitempty"`
	// Owner and PartitionOf are those of a loss.Naming. Owner is "" without a Name, and KeyRange
	// with Tables.
	Owner       loss.Owner `json:"owner,omitempty"`
	PartitionOf string     `json:"partition_of,omitempty"`
	MissingWrites
}

// TableFate sums up the ranges of one table that have the same fate. Outside of TiDB's keys, ranges
// that lie side by side are one entry without a Name. Cause is that of the range with the most
// rows.
type TableFate struct {
	Table int64 `json:"table_id,omitempty"`
	// Name, Owner and PartitionOf are those of the ranges.
	Name        string     `json:"table,omitempty"`
	Owner       loss.Owner `json:"owner,omitempty"`
	PartitionOf string     `json:"partition_of,omitempty"`
	// Unused is that of a loss.Table.
	Unused bool `json:"unused_keys,omitempty"`
	// Keys reaches from the first range to the last one, as in LossRange; "": the entire table.
	Keys   string `json:"keys,omitempty"`
	Ranges int    `json:"ranges"`
	// IndexEntries is the part of Rows that is known to be in indexes. Mixed: the others may
	// include index entries, too.
	IndexEntries int64 `json:"about_index_entries,omitempty"`
	Mixed        bool  `json:"rows_and_index_entries,omitempty"`
	MissingWrites
}

// Label names the data for people: "shop.orders (rows 41000..58999)".
func (t TableFate) Label() string { return loss.Table{Name: t.Name, Keys: t.Keys}.Label() }

// Of returns the tables with one fate.
func (l *Losses) Of(f Fate) (out []TableFate) {
	for _, t := range l.Tables {
		if t.Fate == f {
			out = append(out, t)
		}
	}
	return out
}

// Complete tells whether all ranges are proven complete.
func (l *Losses) Complete() bool {
	return !slices.ContainsFunc(l.Ranges, func(r LossRange) bool { return r.Fate != FateComplete })
}

// At returns the range that has an encoded key; nil if there is none.
func (l *Losses) At(key []byte) *LossRange {
	return keyrange.At(l.Ranges, key)
}

// Loss returns the loss statement of a plan, with the rows that the loss check has found since. It
// is nil if the plan has none, as when it rewinds a store without its cluster.
func (p *Plan) Loss() *Losses { return cmp.Or(p.CheckedLosses, p.Losses) }

// KeepLossCheck makes the results of the loss check a part of the plan. The caller must then call
// Seal.
func (p *Plan) KeepLossCheck() { p.Losses, p.Consistency = p.Loss(), p.Verdict() }

// MayLose tells whether the repaired cluster may lack commits that its backups have, because of a
// rewind or a loss.
func (p *Plan) MayLose() bool {
	if l := p.Loss(); l != nil && !l.Complete() {
		return true
	}
	return p.ToTS != 0 || len(p.Summary.AffectedTables) > 0 || !p.Verdict().Holds()
}
