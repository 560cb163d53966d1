package plan

import (
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// AskEdges asks a store for the edges of some spans: the first and the last row of each. The store
// seeks to both ends, and does not read the rows between them.
//
// The planner uses it to learn cheaply whether a span will have any row after the repair, and which
// row is the last. For example, it checks whether a rewind keeps ingested rows.
const AskEdges Kind[EdgesQuery, SpanEdges] = "edges"

// EdgesQuery names spans that the store serves after the repair.
type EdgesQuery struct {
	Seek
	Spans []Span `json:"spans"`
	// Logs are applied to the store's view first, in this order.
	Logs []KeptLog `json:"logs,omitempty"`
	// Committed has the start_ts of the transactions that have committed by At, sorted. The store
	// reads their remaining locks as versions.
	Committed []mvcc.TS `json:"committed,omitempty"`
	// SpansDeletedAfter has a Seek.DeletedAfter for each span; nil: Seek applies unchanged.
	SpansDeletedAfter []mvcc.TS `json:"spans_deleted_after_ts,omitempty"`
}

// SeekOf returns the Seek for q.Spans[span].
func (q *EdgesQuery) SeekOf(span int) Seek {
	seek := q.Seek
	if span < len(q.SpansDeletedAfter) {
		seek.DeletedAfter = q.SpansDeletedAfter[span]
	}
	return seek
}

// Seek says which rows the search can find. By default, these are the rows that a reader at At
// sees.
type Seek struct {
	// At is the time of the reader. At mvcc.MaxTS, each lock of a write counts as committed.
	At mvcc.TS `json:"at_ts"`
	// Deleted also finds the rows that were deleted between DeletedAfter and At.
	Deleted      bool    `json:"deleted,omitempty"`
	DeletedAfter mvcc.TS `json:"deleted_after_ts,omitempty"`
	// OnlyFirst skips the search for the last row, which takes some dozen seeks.
	OnlyFirst bool `json:"only_first,omitempty"`
}

// KeptLog names the unapplied entries of a replica whose writes will be in the repaired data.
type KeptLog struct {
	RegionID uint64 `json:"region_id"`
	ApplyLog
}

// SpanEdges answers AskEdges, with one element for each span.
type SpanEdges struct {
	Edges []Edges `json:"edges,omitempty"`
}

// Edges are the first and the last row of a span. Both are zero if the span has no row.
type Edges struct {
	First Edge `json:"first,omitzero"`
	Last  Edge `json:"last,omitzero"`
	// Unsure: after the repair, the span may have other rows than the store sees now. A part of it
	// is damaged, is in an unapplied snapshot, or gets rows from other replicas.
	Unsure bool `json:"unsure,omitempty"`
}

// Edge is the first or the last row of a span.
type Edge struct {
	Key raftstate.Key `json:"key"` // raw user key
	// TS is the commit_ts of the version that counts, or the start_ts of a lock.
	TS mvcc.TS `json:"ts"`
}

// Found tells whether the span has a row.
func (e Edges) Found() bool { return e.First.Key != nil }

// Append adds the edges of a later part of the span.
func (e *Edges) Append(later Edges) {
	e.Unsure = e.Unsure || later.Unsure
	if !later.Found() {
		return
	}
	e.Last = later.Last
	if !e.Found() {
		e.First = later.First
	}
}
