package replicastate

import (
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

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

// Edges are the first and the last row of a span. Both are zero if the span has no row.
type Edges struct {
	First Edge `json:"first,omitzero"`
	Last  Edge `json:"last,omitzero"`
	// Unsure: after the repair, the span may have other rows than the store sees now. A part of it
	// is damaged, is in an unapplied snapshot, or gets rows from other replicas.
	Unsure bool `json:"unsure,omitempty"`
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

// Edge is the first or the last row of a span.
type Edge struct {
	Key raftstate.Key `json:"key"` // raw user key
	// TS is the commit_ts of the version that counts, or the start_ts of a lock.
	TS mvcc.TS `json:"ts"`
}
