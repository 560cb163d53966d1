package explain

import (
	"context"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/inspect/export"
	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Period lists the transactions between two times, so that the operator can find those that are
// partially committed.
//
// For example, each transfer changes two rows of accounts, and adds one to transfers. If the
// replica of transfers lags, the last transfers survive only in accounts. So a list for the table
// transfers must include accounts, although that table has lost nothing.
type Period struct {
	// Transactions are in the order of their commits.
	Transactions []cluster.Transaction
	// UnlistedRows counts the rows of the smallest transactions, if not all fit into the list.
	UnlistedRows int64
	// Related are the further tables of the list. They share transactions with the selected ones.
	Related []*export.Table `json:"-"`
}

const (
	// maxListed is the most transactions that a Period lists.
	maxListed = 50_000
	// A lagging table has few commits in the period, or none. So its transactions of the lookBack
	// before the period also show which tables are related.
	lookBack = time.Minute
	// maxSampled is how many transactions of each table or partition are followed to other tables.
	maxSampled = 1000
)

// ListPeriod lists the transactions that committed in (since, until], and wrote rows of the tables
// or of related ones. If tables is nil, it lists those of all keys that c reads.
func ListPeriod(ctx context.Context, c *export.Cluster, since, until mvcc.TS,
	tables []*export.Table) (*Period, error) {
	related, err := findRelated(ctx, c, recoverypoint.Before(since, lookBack), until, tables)
	if err != nil {
		return nil, err
	}
	const buckets = 1
	h, err := c.History(ctx, since, until, slices.Concat(tables, related), buckets, maxListed)
	if err != nil {
		return nil, err
	}
	p := &Period{Transactions: h.Largest, Related: related,
		UnlistedRows: h.Buckets[0].Puts + h.Buckets[0].Deletes}
	for _, t := range p.Transactions {
		p.UnlistedRows -= t.Puts + t.Deletes
	}
	return p, nil
}

// findRelated returns the other tables of users that share a transaction in (since, until] with one
// of the tables.
func findRelated(ctx context.Context, c *export.Cluster, since, until mvcc.TS,
	tables []*export.Table) ([]*export.Table, error) {
	selected := map[int64]bool{}
	for _, t := range tables {
		selected[t.Info.ID] = true
	}
	others := slices.DeleteFunc(c.All(), func(t *export.Table) bool {
		return selected[t.Info.ID] || report.SystemDB(t.DB.Name)
	})
	if len(tables) == 0 || len(others) == 0 {
		return nil, nil
	}
	// The spans include the schema, whose keys are in the table 0.
	tableOf := func(r *cluster.Row) int64 {
		return mvcc.DescribeKey(r.Key, c.Raw == scan.RawV2).TableID
	}
	window := cluster.Window{After: since, Until: until, Locks: true, NoValues: true}
	starts, sampled := map[mvcc.TS]bool{}, map[int64]int{}
	first, last := mvcc.MaxTS, mvcc.TS(0) // of the commits in starts
	err := c.Versions(ctx, c.Spans(tables), window, func(r *cluster.Row) error {
		if id := tableOf(r); id != 0 && !starts[r.StartTS] && sampled[id] < maxSampled {
			starts[r.StartTS] = true
			sampled[id]++
			first, last = min(first, r.CommitTS), max(last, r.CommitTS)
		}
		return nil
	})
	if err != nil || len(starts) == 0 {
		return nil, err
	}
	window.After, window.Until = first-1, last
	written := map[int64]bool{}
	err = c.Versions(ctx, c.Spans(others), window, func(r *cluster.Row) error {
		if starts[r.StartTS] {
			written[tableOf(r)] = true
		}
		return nil
	})
	return slices.DeleteFunc(others, func(t *export.Table) bool {
		return !slices.ContainsFunc(t.Info.RowIDs(), func(id int64) bool { return written[id] })
	}), err
}
