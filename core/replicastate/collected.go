package replicastate

import (
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
)

// Collected answers AskCollected.
type Collected struct {
	// Trace says why GC may have deleted versions at any key.
	Trace problem.GCTrace `json:"collected,omitempty"`
	// EarlyCompaction: newer versions were compacted within a minute of the time of the question.
	// GC is assumed to wait longer, so Trace leaves that out.
	EarlyCompaction bool `json:"early_compaction,omitempty"`
	// Destroyed are the spans in which the files show deletions. Without Searched, the store has
	// not looked for such spans.
	Destroyed []Destroyed `json:"destroyed,omitempty"`
	Searched  bool        `json:"searched,omitempty"`
}

// Destroyed is a span of live replicas in which RocksDB has deleted write records, maybe after the
// time of the question. TiDB's GC does that to a table or an index that was dropped.
type Destroyed struct {
	keyrange.Span
	// Rows counts the rows that existed at TimeQuery.At, and that tombstones now hide.
	Rows int64 `json:"rows,omitempty"`
	// Early means that the store has written the tombstones before its first record newer than
	// TimeQuery.At. So the deletion came before that time, unless the store has lagged.
	Early bool `json:"early,omitempty"`
	// OldSSTs: SSTs from before that time were deleted as entire files. With MaybeCompacted,
	// tombstones may have hidden all their records already.
	OldSSTs        bool `json:"old_ssts,omitempty"`
	MaybeCompacted bool `json:"maybe_compacted,omitempty"`
}
