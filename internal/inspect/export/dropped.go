package export

import (
	"cmp"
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
// because another table may have the name now. The real names are in Table.Aliases.
//
// TiKV keeps old versions of the schema as long as it keeps old rows. If garbage collection has
// deleted them, the history of DDL jobs may still have the table.
func (c *Cluster) Dropped(ctx context.Context, t mvcc.TS, existing []*Table) ([]*Table, error) {
	s := &droppedSearch{c: c, known: rowIDs(slices.Values(existing)), names: aliases{}}
	// Each step runs even if an earlier one has failed. Versions come newest first, so each id gets
	// its last schema.
	skipped, schemasErr := c.eachDefinition(ctx, 0, t, func(old *Table, _, _ mvcc.TS) error {
		return s.add(ctx, old.Info, old.DB)
	})
	historyErr := s.searchJobHistory(ctx)
	for _, d := range skipped {
		// GC deletes the values of old versions first, so a lost value counts only beside rows.
		if d.isLost {
			empty, err := s.c.areEmpty(ctx, []int64{d.id})
			schemasErr = errors.Join(schemasErr, err)
			if empty {
				continue
			}
		}
		c.noteSkipped(d, s.known)
	}
	s.names.assign(s.found)
	slices.SortFunc(s.found, compareNames)
	return s.found, errors.Join(schemasErr, historyErr)
}

// Former returns the tables and partitions that existed at some time after since, and do not exist
// at c.T. They keep their last names. existing has the tables that exist at c.T. Former sets the
// Aliases of both.
func (c *Cluster) Former(ctx context.Context, since mvcc.TS,
	existing []*Table) (found []*Table, _ error) {
	known, names := rowIDs(slices.Values(existing)), aliases{}
	skipped, err := c.eachDefinition(ctx, since, c.T, func(old *Table, _, _ mvcc.TS) error {
		names.add(old)
		if claimNewIDs(old.Info, known) {
			found = append(found, old)
		}
		return nil
	})
	for _, d := range skipped {
		c.noteSkipped(d, known)
	}
	names.assign(slices.Concat(existing, found))
	slices.SortFunc(found, compareNames)
	return found, err
}

// aliases has the names that each table has had, by its id.
type aliases map[int64][]string

func (a aliases) add(t *Table) {
	if !slices.Contains(a[t.Info.ID], t.Name()) {
		a[t.Info.ID] = append(a[t.Info.ID], t.Name())
	}
}

func (a aliases) assign(tables []*Table) {
	for _, t := range tables {
		t.Aliases = a[t.Info.ID]
	}
}

// skippedDefinition is a version of a table's definition that is of no use.
type skippedDefinition struct {
	id       int64
	database string
	err      error
	isLost   bool // its value cannot be read; otherwise it does not decode
}

// eachDefinition calls fn for each public version of a table that was current at some time in
// (since, until], the newest first.
func (c *Cluster) eachDefinition(ctx context.Context, since, until mvcc.TS,
	fn func(t *Table, commit, replacedAt mvcc.TS) error) (skipped []skippedDefinition, _ error) {
	var schema catalog.Catalog
	databasesErr := c.eachVersion(ctx, until, tidb.DatabaseRange, func(key, value []byte) error {
		_ = schema.Add(catalog.ParseKey(key), value) // Tables reports one that does not decode
		return nil
	})
	tablesErr := c.eachTableVersion(ctx, until,
		func(k catalog.Key, r *cluster.Row, replacedAt mvcc.TS) error {
			if replacedAt <= since {
				return nil
			}
			db := schema.Databases[k.DBID]
			info, err := tidb.ParseTableInfo(r.Value)
			if err = cmp.Or(r.Err, err); err != nil {
				skipped = append(skipped, skippedDefinition{k.TableID, db.Name, err, r.Err != nil})
			} else if info.State == tidb.Public {
				return fn(&Table{DB: db, Info: info}, r.CommitTS, replacedAt)
			}
			return nil
		})
	return skipped, errors.Join(databasesErr, tablesErr)
}

// eachTableVersion calls fn for the versions of all definitions of tables up to t, except
// deletions. replacedAt is the commit of the next newer version of that key.
func (c *Cluster) eachTableVersion(ctx context.Context, t mvcc.TS,
	fn func(k catalog.Key, r *cluster.Row, replacedAt mvcc.TS) error) error {
	var lastKey catalog.Key
	var replacedAt mvcc.TS
	return c.Versions(ctx, []cluster.Span{c.span(tidb.TableRange())}, cluster.Window{Until: t},
		func(r *cluster.Row) (err error) {
			k := catalog.ParseKey(r.Key[len(c.prefix):])
			if k != lastKey {
				lastKey, replacedAt = k, mvcc.MaxTS
			}
			if k.Kind == catalog.KindTable && !r.Deleted {
				err = fn(k, r, replacedAt)
			}
			replacedAt = r.CommitTS
			return err
		})
}

// noteSkipped tells Judge that a definition may hide rows. It hides none if the rows are stored
// under the table's own id, and that is known. The id of a partitioned table is never known.
func (c *Cluster) noteSkipped(d skippedDefinition, known map[int64]bool) {
	if !known[d.id] {
		known[d.id] = true // one doubt for all its versions
		c.unread = append(c.unread,
			fmt.Sprintf("an old definition of table %d of %s: %v", d.id, d.database, d.err))
	}
}

// claimNewIDs removes the partitions with known ids from info, and makes the other ids known. It
// returns false if there are none, as for a view, a sequence or a temporary table.
func claimNewIDs(info *tidb.TableInfo, known map[int64]bool) bool {
	if !info.HasRows() || !info.Only(func(id int64) bool { return !known[id] }) {
		return false
	}
	for _, id := range info.RowIDs() {
		known[id] = true
	}
	return true
}

// droppedSearch is the state of one call of Cluster.Dropped.
type droppedSearch struct {
	c *Cluster
	// known has the ids of the tables and partitions that exist, or that add has already seen.
	known map[int64]bool
	found []*Table
	names aliases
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
		if err == nil && info != nil {
			addErrs = errors.Join(addErrs, s.add(ctx, info, db))
		}
	})
	return errors.Join(readErr, addErrs)
}

// add appends a table to s.found if rows may be stored under one of its ids that is not known yet.
// It changes info: it removes the known partitions, and renames the table.
func (s *droppedSearch) add(ctx context.Context, info *tidb.TableInfo, db tidb.Database) error {
	table := &Table{DB: db, Info: info}
	s.names.add(table)
	if !claimNewIDs(info, s.known) {
		return nil
	}
	ids := info.RowIDs()
	info.AddSuffix(fmt.Sprintf("_dropped_%d", ids[0]))
	empty, err := s.c.areEmpty(ctx, ids)
	if !empty {
		s.found = append(s.found, table)
	}
	return err
}

// areEmpty tells whether it is certain that no row is stored under the ids. After an error, it
// is not.
func (c *Cluster) areEmpty(ctx context.Context, ids []int64) (bool, error) {
	for _, id := range ids {
		found, err := c.findAnyRow(ctx, c.span(tidb.RowRange(id)))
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
