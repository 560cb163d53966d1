package collect

import (
	"bytes"
	"context"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/losscheck"
	"github.com/tikv-repair/tikv-repair/internal/repair/rowrestore"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// If the planner needs rows or log entries that a report does not have, it asks the store.
// Define registers the method that answers each question:
//   - AskLog fetches raft log entries.
//   - AskSums and AskRows fill the gaps of a replica. That replica sends checksums of its rows, and
//     the other replicas send the rows that differ. AskRowsAfter is AskRows for a replica that
//     first needs log entries from another store.
//   - AskReplicaSum gets one checksum for each span of a replica, to compare replicas. AskRecordSum
//     does so for records with any form of key, as RawKV needs it.
//   - AskHeld counts the rows in some spans, even if the store has no replica there.
var (
	_ = define(report.AskLog, (*collector).readEntries)
	_ = define(report.AskSums, (*collector).sums)
	_ = define(report.AskRows, (*collector).differingRows)
	_ = define(report.AskRowsAfter, (*collector).differingRows)
	_ = define(report.AskReplicaSum, (*collector).replicaSums)
	_ = define(report.AskRecordSum, (*collector).recordSums)
	_ = define(report.AskHeld, (*collector).heldRows)
)

// readEntries returns the encoded log entries from q.First to q.Last, up to the first one that is
// missing or unreadable.
func (c *collector) readEntries(_ context.Context, q report.LogQuery) (a report.LogEntries,
	err error) {
	err = c.store.Raft.Entries(q.RegionID, q.First, q.Last+1, func(e raftstate.Entry) error {
		if e.Index == q.First+uint64(len(a.Entries)) {
			a.Entries = append(a.Entries, bytes.Clone(e.Raw))
		}
		return nil
	})
	return a, errs.IgnoreUnreadable(err)
}

func (c *collector) sums(_ context.Context, q report.SumsQuery) (report.RowSums, error) {
	return rowrestore.Sums(c.store, q)
}

// differingRows returns the rows of a live replica where they differ from the checksums of another
// one.
func (c *collector) differingRows(_ context.Context, q report.DiffQuery) (a report.DifferingRows,
	err error) {
	if r, ok := c.store.Region(q.RegionID); ok && r.Live() {
		a.Rows, err = rowrestore.Differing(c.store, r, q)
	}
	return a, err
}

func (c *collector) replicaSums(_ context.Context, q report.ReplicaQuery) (report.RowSums, error) {
	return c.sumsOf(q, rowrestore.ReplicaSums)
}

func (c *collector) recordSums(_ context.Context, q report.ReplicaQuery) (report.RowSums, error) {
	return c.sumsOf(q, rowrestore.RecordSums)
}

// sumsOf returns the checksums of a live replica, which the function sum computes. It returns none
// if the replica cannot be read. It also returns none if the store has unreadable SST blocks, and
// was not healed (Harm is nil). The report may then have called the replica intact, and the planner
// would trust a checksum of incomplete rows.
func (c *collector) sumsOf(q report.ReplicaQuery, sum func(*scan.Store, scan.Region,
	report.ReplicaQuery) ([]report.RowSum, error)) (report.RowSums, error) {
	r, ok := c.store.Region(q.RegionID)
	if !ok || !r.Live() {
		return report.RowSums{}, nil
	}
	sums, err := sum(c.store, r, q)
	unhealed := c.options.Harm == nil && len(c.store.DB.Gaps()) > 0
	if errs.Unreadable(err) || unhealed {
		return report.RowSums{}, nil
	}
	return report.RowSums{Sums: sums}, err
}

func (c *collector) heldRows(ctx context.Context, q report.HeldQuery) (a report.HeldRows,
	err error) {
	a.Held, err = losscheck.Held(ctx, c.store, q.Spans...)
	return a, err
}
