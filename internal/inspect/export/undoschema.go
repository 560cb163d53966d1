package export

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
	"github.com/tikv-repair/tikv-repair/tidb/catalog"
)

// The script of an Undo runs against the newest schema, in which a name can mean another table or
// column than at the time of the changes. This file follows them by their ids.

// newestTables returns the tables of the newest schema by id. It reads only the definitions that
// have changed since c.T, and shares all others with c.tables.
func (c *Cluster) newestTables(ctx context.Context) (map[int64]*Table, error) {
	if c.schemaGiven {
		return c.tables, nil
	}
	changed, err := c.readLaterDefinitions(ctx)
	if err != nil || len(changed) == 0 {
		return c.tables, err
	}
	var schema catalog.Catalog
	schema.Databases = map[int64]tidb.Database{}
	for _, db := range c.databases {
		if changed[catalog.Key{Kind: catalog.KindDatabase, DBID: db.ID}] == nil {
			schema.Databases[db.ID] = db
		}
	}
	tables := maps.Clone(c.tables)
	schema.OnTable = func(t catalog.Table) error {
		db, exists := schema.Databases[t.DBID]
		info, err := t.Info()
		if err == nil && exists && info.State == tidb.Public {
			tables[t.ID] = &Table{DB: db, Info: info}
		}
		return err
	}
	add := func(kind catalog.Kind) {
		for k, r := range changed {
			if k.Kind != kind || r.Deleted {
				continue
			}
			addErr := schema.Add(k, r.Value)
			if err := cmp.Or(r.Err, addErr); err != nil {
				c.unread = append(c.unread, fmt.Sprintf("the newest definition of id %d: %v",
					cmp.Or(k.TableID, k.DBID), err))
			}
		}
	}
	add(catalog.KindDatabase)
	// A table that has moved to another database has lost its old key, and has got a new one.
	maps.DeleteFunc(tables, func(id int64, t *Table) bool {
		_, exists := schema.Databases[t.DB.ID]
		return !exists ||
			changed[catalog.Key{Kind: catalog.KindTable, DBID: t.DB.ID, TableID: id}] != nil
	})
	add(catalog.KindTable)
	slices.Sort(c.unread)
	return tables, nil
}

// readLaterDefinitions returns the newest version of each database and table that has one after
// c.T.
func (c *Cluster) readLaterDefinitions(ctx context.Context) (map[catalog.Key]*cluster.Row, error) {
	newest, err := c.At(ctx, mvcc.MaxTS)
	if err != nil {
		return nil, err
	}
	// Judge reports the flaws at c.T. A replica can also lag only after that time.
	isLagging := func(f cluster.Flaw) bool { return f.Kind == cluster.Lagging }
	if slices.ContainsFunc(newest.Flaws(c.schemaSpans()...), isLagging) &&
		len(c.Flaws(c.schemaSpans()...)) == 0 {
		c.note(Doubt{Reason: laggingRange,
			What: "the best replica of the schema is missing its last writes"})
	}
	changed := map[catalog.Key]*cluster.Row{}
	since := cluster.Window{After: c.T, Until: mvcc.MaxTS, Locks: true}
	return changed, newest.Versions(ctx, c.schemaSpans(), since, func(r *cluster.Row) error {
		k := catalog.ParseKey(r.Key[len(c.prefix):])
		isDefinition := k.Kind == catalog.KindDatabase || k.Kind == catalog.KindTable
		if seen := changed[k]; isDefinition && (seen == nil || seen.CommitTS < r.CommitTS) {
			changed[k] = &cluster.Row{Value: bytes.Clone(r.Value), CommitTS: r.CommitTS,
				Deleted: r.Deleted, Err: r.Err}
		}
		return nil
	})
}

// findObstacle says why the newest schema cannot take the statements for a change; "" if it can.
func (x *tableUndo) findObstacle(c change) string {
	e := x.evolution
	id, _ := tidb.SplitRow(c.Key)
	switch {
	case x.isGone:
		return "the table was dropped, truncated, exchanged or partitioned again"
	case len(e.Dropped) > 0 && len(e.Added) > 0:
		return fmt.Sprintf("column %s was rewritten for another type, or was dropped while column "+
			"%s was added", e.Dropped[0].Name, e.Added[0].Name)
	case e.HasOtherKey:
		return "the table has got another primary key"
	case !c.isUndoable():
		return ""
	case x.table != x.stored && !slices.Contains(x.Info.RowIDs(), id):
		return "the partition of a changed row was dropped, truncated, exchanged or reorganized"
	}
	for _, i := range x.written(c) {
		column, isNull := x.Columns[i], c.To.Values[i].Form == tidb.Null
		if isNull && slices.Contains(e.Required, column) ||
			!isNull && slices.Contains(e.Narrowed, column) {
			return fmt.Sprintf("column %s has got a type that may not hold its old values",
				column.Name)
		}
	}
	return ""
}

// noteNewestSchema notes a doubt if the newest schema keeps a table from being reverted. Otherwise
// it notes what the operator should know of that schema.
func (u *Undo) noteNewestSchema(x *tableUndo) {
	if x.obstacle != "" {
		d := doubtOf(x.stored, laterSchema, "after these changes, "+x.obstacle)
		d.Next = hint.Say("to revert only the other tables, name them with `--table`; the old "+
			"rows of this one: `dump --format sql --at %s --table DB.TABLE DIR…`", u.From.T)
		u.To.note(d)
		return
	}
	say := func(format string, args ...any) {
		x.notes = append(x.notes, x.stored.Name()+": "+fmt.Sprintf(format, args...))
	}
	if x.count.Added+x.count.Changed+x.count.Deleted == 0 {
		return
	}
	if x.table.Name() != x.stored.Name() {
		say("the table is now named %s, and the statements write to it", x.table.Name())
	}
	for _, column := range x.evolution.Dropped {
		say("column %s was dropped since, so its values are not restored", column.Name)
	}
	for _, index := range x.unprobedIndexes {
		say("index %s depends on the session, and is too new for the script to test that. "+
			"Afterwards, run ADMIN CHECK TABLE in the application's time zone", index.Name)
	}
	if ttl := x.Info.TTL; ttl != nil && ttl.Enable && x.rows[Changed]+x.rows[Deleted] > 0 {
		say("the next TTL job deletes restored rows again if they have expired. To keep them, "+
			"first run: ALTER TABLE %s TTL_ENABLE='OFF'", x.Name())
	}
}
