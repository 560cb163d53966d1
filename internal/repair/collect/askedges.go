package collect

import (
	"cmp"
	"context"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/scan/replay"
)

var _ = define(report.AskEdges, (*collector).readEdges)

// readEdges returns the first and the last row of each span, with the entries of q.Logs applied.
// The result is Unsure if a region of the span could not apply all its entries.
func (c *collector) readEdges(ctx context.Context, q report.EdgesQuery) (a report.SpanEdges,
	_ error) {
	err := c.withLogsApplied(q.Logs, func(incomplete []keyrange.Span) error {
		for i, s := range q.Spans {
			e, err := c.store.Edges(ctx, s, q.SeekOf(i), q.Committed)
			if err != nil {
				return err
			}
			for _, u := range incomplete {
				e.Unsure = e.Unsure || keyrange.Overlaps(s.Start, s.End, u.Start, u.End)
			}
			a.Edges = append(a.Edges, e)
		}
		return nil
	})
	return a, err
}

// withLogsApplied calls read while the store's view has some log entries applied. incomplete are
// the ranges of the regions whose entries could not all be applied.
func (c *collector) withLogsApplied(logs []report.KeptLog,
	read func(incomplete []keyrange.Span) error) (err error) {
	if len(logs) == 0 {
		return read(nil)
	}
	rollBack := c.store.Savepoint()
	defer func() { err = cmp.Or(err, rollBack()) }()
	var incomplete []keyrange.Span
	for _, l := range logs {
		r, _ := c.store.Region(l.RegionID)
		_, reason, err := replay.ApplyPlanned(c.store, r, &l.ApplyLog)
		if err != nil && !errs.Unreadable(err) {
			return err
		}
		if err != nil || reason != "" { // the log is unreadable, or an entry cannot be applied
			d := r.State.Region
			incomplete = append(incomplete, keyrange.Span{Start: d.StartKey, End: d.EndKey})
		}
	}
	return read(incomplete)
}
