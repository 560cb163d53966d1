package report

import (
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// AskEdges asks a store for the edges of some spans: the first and the last row of each. The store
// seeks to both ends, and does not read the rows between them.
//
// The planner uses it to learn cheaply whether a span will have any row after the repair, and which
// row is the last. For example, it checks whether a rewind keeps ingested rows.
const AskEdges Kind[EdgesQuery, SpanEdges] = "edges"

// EdgesQuery names spans that the store serves after the repair.
type EdgesQuery struct {
	replicastate.Seek
	Spans []keyrange.Span `json:"spans"`
	// Logs are applied to the store's view first, in this order.
	Logs []KeptLog `json:"logs,omitempty"`
	// Committed has the start_ts of the transactions that have committed by At, sorted. The store
	// reads their remaining locks as versions.
	Committed []mvcc.TS `json:"committed,omitempty"`
	// SpansDeletedAfter has a Seek.DeletedAfter for each span; nil: Seek applies unchanged.
	SpansDeletedAfter []mvcc.TS `json:"spans_deleted_after_ts,omitempty"`
}

// SeekOf returns the Seek for q.Spans[span].
func (q *EdgesQuery) SeekOf(span int) replicastate.Seek {
	seek := q.Seek
	if span < len(q.SpansDeletedAfter) {
		seek.DeletedAfter = q.SpansDeletedAfter[span]
	}
	return seek
}

// KeptLog names the unapplied entries of a replica whose writes will be in the repaired data.
type KeptLog struct {
	RegionID uint64 `json:"region_id"`
	replicastate.ApplyLog
}

// SpanEdges answers AskEdges, with one element for each span.
type SpanEdges struct {
	Edges []replicastate.Edges `json:"edges,omitempty"`
}
