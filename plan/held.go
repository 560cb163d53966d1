package plan

import (
	"fmt"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// AskHeld asks stores which rows they hold in a span, with or without a replica there.
const AskHeld QuestionKind = "held"

// HeldQuestion returns the question for the rows that some stores hold in a span.
func HeldQuestion(s Span, stores []uint64, reason string) *Question {
	id := fmt.Sprintf("held-%s", FingerprintOf(fmt.Appendf(nil, "%x %x", []byte(s.Start),
		[]byte(s.End))))
	return &Question{ID: id, Kind: AskHeld, Stores: stores, Spans: []Span{s}, Reason: reason}
}

// Held sums up the rows of one table that one store holds in a span.
type Held struct {
	Span          // from the first of these rows to the last one
	Table int64   `json:"table_id,omitempty"` // 0: the keys are of no table
	Rows  int64   `json:"rows"`               // index entries included
	Other int64   `json:"other,omitempty"`    // deleted rows, and locks of writes
	Last  mvcc.TS `json:"newest_commit_ts,omitempty"`
}
