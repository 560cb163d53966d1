package export

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
	"github.com/tikv-repair/tikv-repair/tidb/catalog"
)

// Dropped returns the tables and partitions that were dropped or truncated before t, and whose rows
// are still there. existing has the tables that exist at t. The returned names end with an id,
// because another table may have the name now.
//
// TiKV keeps old versions of the schema as long as it keeps old rows. If garbage collection has
// deleted them, the history of DDL jobs may still have the table.
func (c *Cluster) Dropped(ctx context.Context, t mvcc.TS, existing []*Table) ([]*Table, error) {
	s := &droppedSearch{c: c, known: rowIDs(slices.Values(existing))}
	// Each step runs even if an earlier one has failed.
	schemasErr := s.searchOldSchemas(ctx, t)
	historyErr := s.searchJobHistory(ctx)
	slices.SortFunc(s.found, compareNames)
	return s.found, errors.Join(schemasErr, historyErr)
}

// Former returns the tables and partitions that existed at some time after since, and do not exist
// at c.T. They keep their last names. existing has the tables that exist at c.T.
func (c *Cluster) Former(ctx context.Context, since mvcc.TS,
	existing []*Table) (found []*Table, _ error) {
	known := rowIDs(slices.Values(existing))
	var schema catalog.Catalog
	schema.OnTable = func(t catalog.Table) error {
		info, err := t.Info()
		if err != nil || info.State != tidb.Public || !info.HasRows() ||
			!info.Only(func(id int64) bool { return !known[id] }) {
			return nil
		}
		for _, id := range info.RowIDs() {
			known[id] = true
		}
		found = append(found, &Table{DB: schema.Databases[t.DBID], Info: info})
		return nil
	}
	databasesErr := c.eachVersion(ctx, c.T, tidb.DatabaseRange, func(key, value []byte) error {
		_ = schema.Add(catalog.ParseKey(key), value) // Tables reports one that does not decode
		return nil
	})
	var lastKey catalog.Key
	var replacedAt mvcc.TS // the commit of the next newer version of that key
	tablesErr := c.Versions(ctx, []cluster.Span{c.span(tidb.TableRange())},
		cluster.Window{Until: c.T}, func(r *cluster.Row) (err error) {
			k := catalog.ParseKey(r.Key[len(c.prefix):])
			if k != lastKey {
				lastKey, replacedAt = k, mvcc.MaxTS
			}
			if k.Kind == catalog.KindTable && replacedAt > since && !r.Deleted && r.Err == nil {
				err = schema.Add(k, r.Value)
			}
			replacedAt = r.CommitTS
			return err
		})
	slices.SortFunc(found, compareNames)
	return found, errors.Join(databasesErr, tablesErr)
}

// droppedSearch is the state of one call of Cluster.Dropped.
type droppedSearch struct {
	c *Cluster
	// known has the ids of the tables and partitions that exist, or that add has already seen.
	known map[int64]bool
	found []*Table
}

// searchOldSchemas calls add for each public version of a table up to t. Versions come newest
// first, so each id gets its last schema.
func (s *droppedSearch) searchOldSchemas(ctx context.Context, t mvcc.TS) error {
	var schema catalog.Catalog
	schema.OnTable = func(t catalog.Table) error {
		info, err := t.Info()
		if err != nil || info.State != tidb.Public {
			return nil // skip this version
		}
		return s.add(ctx, info, schema.Databases[t.DBID])
	}
	return s.c.readAllVersions(ctx, t, &schema)
}

// searchJobHistory calls add for each table that a finished DDL job has dropped or truncated. It
// skips jobs that cannot be read or decoded, and continues after an error of add.
func (s *droppedSearch) searchJobHistory(ctx context.Context) error {
	var addErrs error
	readErr := s.c.readSchemaKeys(ctx, tidb.HistoryRange, func(_, job []byte, unreadable error) {
		if unreadable != nil {
			return
		}
		info, db, err := tidb.ParseDropped(job)
		if err != nil || info == nil {
			return
		}
		if err := s.add(ctx, info, db); err != nil {
			addErrs = errors.Join(addErrs, err)
		}
	})
	return errors.Join(readErr, addErrs)
}

// add appends a table to s.found if rows may be stored under one of its ids that is not known yet.
// It changes info: it removes the known partitions, and renames the table.
func (s *droppedSearch) add(ctx context.Context, info *tidb.TableInfo, db tidb.Database) error {
	if !info.HasRows() {
		return nil // a view, a sequence or a temporary table
	}
	// The method Only removes the partitions with known ids.
	hasUnknownID := info.Only(func(id int64) bool { return !s.known[id] })
	if !hasUnknownID {
		return nil
	}
	ids := info.RowIDs()
	for _, id := range ids {
		s.known[id] = true
	}
	info.Rename(fmt.Sprintf("%s_dropped_%d", info.Name, ids[0]))
	empty, err := s.areEmpty(ctx, ids)
	if !empty {
		s.found = append(s.found, &Table{DB: db, Info: info})
	}
	return err
}

// areEmpty tells whether it is certain that no row is stored under the ids. After an error, it
// is not.
func (s *droppedSearch) areEmpty(ctx context.Context, ids []int64) (bool, error) {
	for _, id := range ids {
		found, err := s.c.findAnyRow(ctx, s.c.span(tidb.RowRange(id)))
		if err != nil || found {
			return false, err
		}
	}
	return true, nil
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

// readAllVersions gives a catalog all versions of the databases up to t, dropped ones too, and then
// those of the tables. It skips the databases that do not decode.
func (c *Cluster) readAllVersions(ctx context.Context, t mvcc.TS, schema *catalog.Catalog) error {
	add := func(key, value []byte) error {
		k := catalog.ParseKey(key)
		if err := schema.Add(k, value); k.Kind == catalog.KindTable {
			return err
		}
		return nil
	}
	return errors.Join(c.eachVersion(ctx, t, tidb.DatabaseRange, add),
		c.eachVersion(ctx, t, tidb.TableRange, add))
}

// eachVersion calls fn for all versions of the schema keys in a range up to t, newest first. It
// skips deletions, and values that cannot be read.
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
