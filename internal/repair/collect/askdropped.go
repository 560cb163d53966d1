package collect

import (
	"context"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// Register readDeleteRanges as a store's answer to the planner's question AskDeleteRanges.
var _ = define(report.AskDeleteRanges, (*collector).readDeleteRanges)

// readDeleteRanges returns the key ranges that TiDB has told GC to delete, each with the time of
// its drop. After a DROP TABLE, for example, TiDB adds the range of the table as a row to a system
// table. q selects the rows of these system tables, and eachRepairedRow reads them as the repair
// will leave them.
//
// Every Put of a row counts, so a range is found even if TiDB has deleted its row since. Unreadable
// rows are skipped.
func (c *collector) readDeleteRanges(ctx context.Context, q report.KeptRows) (a report.DeleteRanges,
	err error) {
	_, err = c.eachRepairedRow(ctx, q, func(r *repairedRow) error {
		for _, v := range r.versions {
			if v.Type != mvcc.WritePut {
				continue
			}
			value, err := r.value(v)
			if err != nil {
				return err
			}
			lower, upper, ts, err := tidb.ParseDeleteRange(r.user, value)
			if err != nil {
				return errUnreadable // eachRepairedRow goes on with the next row
			}
			list, _ := tidb.SplitRow(r.user) // the id of the table that has this row
			a.Ranges = append(a.Ranges, report.DeleteRange{TS: ts, List: list,
				Span: keyrange.SpanOfUserKeys(lower, upper)})
		}
		return nil
	})
	return a, err
}
