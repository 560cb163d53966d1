package report

import (
	"bytes"
	"context"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/repair/guard"
	"github.com/tikv-repair/tikv-repair/repair/rows"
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
	_ = Define(plan.AskLog, (*collector).readEntries)
	_ = Define(plan.AskSums, (*collector).sums)
	_ = Define(plan.AskRows, (*collector).differingRows)
	_ = Define(plan.AskRowsAfter, (*collector).differingRows)
	_ = Define(plan.AskReplicaSum, (*collector).replicaSums)
	_ = Define(plan.AskRecordSum, (*collector).recordSums)
	_ = Define(plan.AskHeld, (*collector).heldRows)
)

// readEntries returns the encoded log entries from q.First to q.Last, up to the first one that is
// missing or unreadable.
func (c *collector) readEntries(_ context.Context, q plan.LogQuery) (a plan.LogEntries, err error) {
	err = c.store.Raft.Entries(q.RegionID, q.First, q.Last+1, func(e raftstate.Entry) error {
		if e.Index == q.First+uint64(len(a.Entries)) {
			a.Entries = append(a.Entries, bytes.Clone(e.Raw))
		}
		return nil
	})
	return a, base.IgnoreUnreadable(err)
}

func (c *collector) sums(_ context.Context, q plan.SumsQuery) (a plan.RowSums, err error) {
	a.Sums, err = rows.Sums(c.store, q)
	return a, err
}

// differingRows returns the rows of a live replica where they differ from the checksums of another
// one.
func (c *collector) differingRows(_ context.Context, q plan.DiffQuery) (a plan.DifferingRows,
	err error) {
	if r, ok := c.store.Region(q.RegionID); ok && r.Live() {
		a.Rows, err = rows.Differing(c.store, r, q)
	}
	return a, err
}

func (c *collector) replicaSums(_ context.Context, q plan.ReplicaQuery) (plan.RowSums, error) {
	return c.sumsOf(q, rows.ReplicaSums)
}

func (c *collector) recordSums(_ context.Context, q plan.ReplicaQuery) (plan.RowSums, error) {
	return c.sumsOf(q, rows.RecordSums)
}

// sumsOf returns the checksums of a live replica, which the function sum computes. It returns none
// if the replica cannot be read. It also returns none if the store has unreadable SST blocks, and
// was not healed (Harm is nil). The report may then have called the replica intact, and the planner
// would trust a checksum of incomplete rows.
func (c *collector) sumsOf(q plan.ReplicaQuery, sum func(*scan.Store, scan.Region,
	plan.ReplicaQuery) ([]plan.RowSum, error)) (plan.RowSums, error) {
	r, ok := c.store.Region(q.RegionID)
	if !ok || !r.Live() {
		return plan.RowSums{}, nil
	}
	sums, err := sum(c.store, r, q)
	unhealed := c.options.Harm == nil && len(c.store.DB.Gaps()) > 0
	if base.Unreadable(err) || unhealed {
		return plan.RowSums{}, nil
	}
	return plan.RowSums{Sums: sums}, err
}

func (c *collector) heldRows(ctx context.Context, q plan.HeldQuery) (a plan.HeldRows, err error) {
	a.Held, err = guard.Held(ctx, c.store, q.Spans...)
	return a, err
}
