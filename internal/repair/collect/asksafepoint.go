package collect

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tidb"
)

var _ = define(report.AskSafePoint, (*collector).readSafePoint)

// readSafePoint returns the newest GC safe point that TiDB has saved in mysql.tidb.
func (c *collector) readSafePoint(ctx context.Context,
	q report.SafePointQuery) (a report.SavedSafePoint, _ error) {
	var savedAt mvcc.TS
	bootstrapped := false
	partial, err := c.eachRepairedRow(ctx, q.KeptRows, func(r *repairedRow) error {
		row, err := r.at(mvcc.MaxTS)
		if err != nil || row == nil {
			return err
		}
		name, value, err := tidb.ParseVariable(r.user, row)
		switch name {
		case tidb.BootstrappedVariable:
			bootstrapped = true
		case tidb.SafePointVariable:
			a.TS, err = tidb.ParseSafePoint(value)
			savedAt = r.versions[0].commit
		}
		return asUnreadable(err)
	})
	if err != nil {
		return a, err
	}
	// An earlier rewind has taken this row back, too. GC may then have gone up to its T.
	rewinds, err := scan.Rewinds(c.store.FS, c.store.Layout.Dir)
	mayHideGC := func(r scan.Rewind) bool { return savedAt <= r.T && q.At < r.T }
	a.Sure = q.Current && bootstrapped && !partial && !slices.ContainsFunc(rewinds, mayHideGC)
	return a, err
}
