package export

import (
	"context"
	"errors"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
)

// Catalog tells which SQL table a key belongs to. It does not cover keys in a keyspace.
type Catalog struct {
	tables map[int64]*Table // by their ids and those of their partitions
	// live has the index ids of each table and partition. It is nil if a part of the schema is
	// damaged. Cluster.Catalog sets both fields.
	live plan.LiveTables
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
	x := &Catalog{map[int64]*Table{}, plan.LiveTables{}}
	for _, t := range tables {
		var indexes []int64
		for _, i := range t.Info.Indexes {
			indexes = append(indexes, i.ID)
		}
		for _, id := range append(t.Info.RowIDs(), t.Info.ID) {
			x.tables[id], x.live[id] = t, indexes
		}
	}
	if len(unread) > 0 || c.MayHideRows(c.schemaSpans()...) {
		x.live = nil // a table that was not read may have any key
	}
	return x, nil
}

// Dropped tells whether a user key belongs to a table or an index that does not exist any more.
func (x *Catalog) Dropped(user []byte) bool { return x.live.Dropped(user) }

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
