package report

import (
	"context"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/tidb"
)

var _ = Define(plan.AskDeleteRanges, (*collector).readDeleteRanges)

// readDeleteRanges reads TiDB's lists of key ranges that GC must delete, such as those of dropped
// tables. It includes the rows that TiDB has deleted from the lists since, and skips unreadable
// ones.
func (c *collector) readDeleteRanges(ctx context.Context, q plan.KeptRows) (a plan.DeleteRanges,
	err error) {
	_, err = c.eachKeptRow(ctx, q, func(r *keptRow) error {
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
				return errUnread // eachKeptRow goes on with the next row
			}
			list, _ := tidb.SplitRow(r.user) // the id of the table that has this row
			a.Ranges = append(a.Ranges, plan.DeleteRange{TS: ts, List: list, Span: plan.Span{
				Start: mvcc.EncodeBytes(nil, lower), End: mvcc.EncodeBytes(nil, upper)}})
		}
		return nil
	})
	return a, err
}
