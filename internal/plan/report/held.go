package report

import (
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// AskHeld asks stores which rows they hold in some spans, with or without a replica there. A store
// can have rows without a replica if its region record is lost, or if TiKV has yet to delete them.
// If no usable replica of these keys is left, the planner lets a new region adopt the rows.
const AskHeld Kind[HeldQuery, HeldRows] = "held"

// HeldQuery names the spans.
type HeldQuery struct {
	Spans []keyrange.Span `json:"spans,omitempty"`
}

// HeldRows answers AskHeld.
type HeldRows struct {
	Held []Held `json:"held,omitempty"`
}

// Held sums up the rows of one table that one store holds in a span.
type Held struct {
	keyrange.Span         // from the first of these rows to the last one
	Table         int64   `json:"table_id,omitempty"` // 0: the keys are of no table
	Rows          int64   `json:"rows"`               // index entries included
	Other         int64   `json:"other,omitempty"`    // deleted rows, and locks of writes
	Last          mvcc.TS `json:"newest_commit_ts,omitempty"`
}
