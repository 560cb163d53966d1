package export

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/tikv-repair/tikv-repair/cluster"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// Dropped returns the tables and partitions that were dropped or truncated before t, and whose rows
// are still there. now has the tables that exist at t. The returned names end with an id, because
// another table may have the name now.
//
// TiKV keeps old versions of the schema as long as it keeps old rows. If garbage collection has
// deleted them, the history of DDL jobs may still have the table.
func (c *Cluster) Dropped(ctx context.Context, t mvcc.TS, now []*Table) ([]*Table, error) {
	known := rowIDs(slices.Values(now))
	var out []*Table
	// add reduces a table to the ids that are not known yet, and keeps it if one of them has rows.
	// Versions come newest first, so each id gets its last schema.
	add := func(info *tidb.TableInfo, db tidb.Database) error {
		if !info.HasRows() || !info.Only(func(id int64) bool { return !known[id] }) {
			return nil
		}
		ids := info.RowIDs()
		for _, id := range ids {
			known[id] = true
		}
		info.Rename(fmt.Sprintf("%s_dropped_%d", info.Name, ids[0]))
		for _, id := range ids {
			if there, err := c.hasRows(ctx, c.span(tidb.RowRange(id))); there || err != nil {
				out = append(out, &Table{DB: db, Info: info})
				return err
			}
		}
		return nil
	}
	var failed error
	// Find the last name of each database, including dropped ones.
	databases := map[int64]tidb.Database{}
	err := c.eachVersion(ctx, t, tidb.DatabaseRange, func(key, value []byte) error {
		id, ok := tidb.DatabaseKey(key)
		if _, newer := databases[id]; ok && !newer {
			if db, err := tidb.ParseDatabase(value); err == nil {
				databases[id] = db
			}
		}
		return nil
	})
	// Search the old versions of the schema, and then the history of DDL jobs.
	err = errors.Join(err, c.eachVersion(ctx, t, tidb.TableRange, func(key, value []byte) error {
		id, _, ok := tidb.TableKey(key)
		info, err := tidb.ParseTableInfo(value)
		if !ok || err != nil || info.State != tidb.Public {
			return nil
		}
		return add(info, databases[id])
	}))
	err = errors.Join(err,
		c.readSchemaKeys(ctx, tidb.HistoryRange, func(_, value []byte, err error) {
			if info, db, bad := tidb.ParseDropped(value); err == nil && bad == nil && info != nil {
				failed = errors.Join(failed, add(info, db))
			}
		}), failed)
	slices.SortFunc(out, compareNames)
	return out, err
}

// rowIDs returns the ids under which the tables store their rows.
func rowIDs(tables iter.Seq[*Table]) map[int64]bool {
	ids := map[int64]bool{}
	for t := range tables {
		for _, id := range t.Info.RowIDs() {
			ids[id] = true
		}
	}
	return ids
}

// eachVersion calls fn for all versions of the schema keys in a range up to t, newest first.
func (c *Cluster) eachVersion(ctx context.Context, t mvcc.TS, bounds func() (lower, upper []byte),
	fn func(key, value []byte) error) error {
	return c.Versions(ctx, []cluster.Span{c.span(bounds())}, cluster.Window{Until: t},
		func(r *cluster.Row) error {
			if r.Deleted || r.Err != nil {
				return nil
			}
			return fn(r.Key[len(c.prefix):], r.Value)
		})
}
