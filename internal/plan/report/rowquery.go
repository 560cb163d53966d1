package report

import (
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// The loss check searches for rows that a plan would delete, and that no other replica has. This
// file has its questions to the stores.
//
// Suppose that a plan deletes a replica on store 1, and keeps the one on store 2. The loss check
// sends both stores a RowQuery for these keys. They answer with RowDigests, each a hash of many
// rows. If the hashes are equal, nothing is lost. If the digests do not decide, the loss check asks
// for each Row with its timestamps, and compares the rows one by one.

// The kinds of questions that the driver of a repair asks once it has a plan. A store answers as if
// it had carried out its part. Only package agent knows their arguments and
// answers.
const (
	AskDigests  = "digests"  // the digests of its rows, for the loss check
	AskVersions = "versions" // the keys and timestamps of its rows, for the loss check
	AskPreview  = "preview"  // the preview of its rewind
)

// IsOfLossCheck tells whether the loss check asks the question.
func (q Request) IsOfLossCheck() bool { return q.Kind == AskDigests || q.Kind == AskVersions }

// RowQuery selects rows of one store.
type RowQuery struct {
	Raw RawForm `json:"raw_form,omitempty"`
	// The query selects the versions that a client can read at some time from the GC safe point to
	// Until. Until is the T of a rewind, or else mvcc.MaxTS.
	SafePoint mvcc.TS `json:"safe_point"`
	Until     mvcc.TS `json:"until_ts"`
	// Primaries is set if the loss check reads primary keys to learn whether their transactions
	// have committed. Write records and prewrites of type Lock then count too, although they change
	// no row.
	Primaries bool `json:"primaries,omitempty"`
	// Strays asks only for rows outside of the regions of the store. The loss check sends the same
	// Ranges to all stores, and each store skips those that begin in one of its live replicas.
	Strays bool       `json:"strays,omitempty"`
	Ranges []RowRange `json:"ranges"`
}

// RowRange selects the rows of one span.
type RowRange struct {
	keyrange.Span
	Raw bool `json:"raw,omitempty"` // RawKV data, not transactional data

	// The store adds the writes of the raft log entries (Applied, Last] of this region to its rows,
	// as if it had applied them.
	RegionID uint64 `json:"region_id,omitempty"`
	Applied  uint64 `json:"applied,omitempty"`
	Last     uint64 `json:"last,omitempty"`
	// Version is the epoch version that the region has when TiKV applies these entries. TiKV
	// refuses entries of another version. If it is 0, the store takes it from the entries.
	Version uint64 `json:"version,omitempty"`
	// Deletions is a range of applied log entries of the region, in which the store looks for
	// deleted rows. After GC, the data have no trace of such a row, and it would look lost.
	Deletions Indexes `json:"deletions_in,omitzero"`

	// Parts narrow the span, in key order. Each gets one digest. Without them, the store divides
	// the span into digests by itself.
	Parts []keyrange.Span `json:"parts,omitempty"`
	// History also selects the versions below RowQuery.SafePoint.
	History bool `json:"history,omitempty"`

	// Erased selects another source than the store's view. A join, or the creation of an empty
	// region, deletes rows from the view before the loss check runs. The store remembers these rows
	// by region (losscheck.Erased), and answers with those of RegionID.
	Erased bool `json:"erased,omitempty"`
}
