package export

import (
	"context"
	"errors"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb/catalog"
)

// Catalog tells which SQL table a key belongs to. It does not cover keys in a keyspace.
type Catalog struct {
	tables map[int64]*Table // by their ids and those of their partitions
	// mentions is nil if a part of the schema is damaged.
	mentions catalog.Mentions
	// savedSafePoint is the GC safe point in mysql.tidb; 0: none is known.
	savedSafePoint mvcc.TS
}

// Catalog reads the schema. It returns nil if the schema is on none of the stores, or is not that
// of TiDB.
func (c *Cluster) Catalog(ctx context.Context) (*Catalog, error) {
	tables, unread, err := c.Tables(ctx)
	if errors.Is(err, ErrNoSchema) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if len(tables) == 0 && len(unread) == 0 {
		return nil, nil // not a cluster of TiDB
	}
	x := &Catalog{tables: map[int64]*Table{}}
	for _, t := range tables {
		for _, id := range append(t.Info.RowIDs(), t.Info.ID) {
			x.tables[id] = t
		}
	}
	if len(unread) > 0 || c.MayHideRows(c.schemaSpans()...) {
		return x, nil // a table that was not read may have any key
	}
	if x.mentions, err = c.readMentions(ctx); err != nil {
		return nil, err
	}
	saved, err := c.SafePoint(ctx)
	x.savedSafePoint = saved.TS
	return x, errs.IgnoreUnreadable(err)
}

// readMentions reads all versions of the definitions up to c.T, and the jobs that are open then.
// It skips what does not decode: GC deletes the values of old versions first.
func (c *Cluster) readMentions(ctx context.Context) (catalog.Mentions, error) {
	mentions := catalog.Mentions{}
	err := c.eachTableVersion(ctx, c.T, func(k catalog.Key, r *cluster.Row, until mvcc.TS) error {
		_ = mentions.AddTable(catalog.Table{ID: k.TableID, JSON: r.Value}, until)
		return nil
	})
	for _, jobs := range catalog.JobRanges() {
		err = errors.Join(err, errs.IgnoreUnreadable(c.read(ctx, jobs[0], jobs[1], noLimit,
			func(key, value []byte, _ error) { _ = mentions.AddJob(key, value) })))
	}
	return mentions, err
}

// Dropped tells whether a user key belongs to a table or an index that does not exist any more.
func (x *Catalog) Dropped(user []byte) bool {
	return x.mentions != nil && x.mentions.Until(user) != mvcc.MaxTS
}

// Recoverable tells whether a dropped key is still needed, because GC has not reached its drop.
// safePoint is the one that the caller knows; mvcc.MaxTS: none. The one in mysql.tidb counts too:
// TiDB destroys dropped tables before it tells PD. Without any safe point, the result is false.
func (x *Catalog) Recoverable(user []byte, safePoint mvcc.TS) bool {
	if safePoint == mvcc.MaxTS && x.savedSafePoint != 0 {
		safePoint = x.savedSafePoint
	}
	return x.mentions.Until(user) > max(safePoint, x.savedSafePoint)
}

// Describe names the table of a user key; "" if it is not known. For the key of a row, it also
// returns the results of Table.Versions.
func (x *Catalog) Describe(user []byte, rowValues [][]byte) (table, row string, columns []string) {
	k := mvcc.DescribeUserKey(user)
	t := x.tables[k.TableID]
	if t == nil || k.KeyspaceID != nil {
		return "", "", nil
	}
	if k.Kind == mvcc.KeyRow {
		row, columns = t.Versions(user, rowValues)
	}
	return t.Name(), row, columns
}
