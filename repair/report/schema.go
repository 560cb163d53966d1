package report

import (
	"bytes"
	"context"
	"errors"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// tablesPerLine is the number of tables and partitions after which a new line begins.
const tablesPerLine = 2000

// writeSchema writes the names of all tables that this store knows.
func (c *collector) writeSchema(ctx context.Context) error {
	out := plan.SchemaReport{StoreID: c.s.Ident.StoreID}
	err := EachTable(ctx, c.s, c.finder, func(t plan.TableName) error {
		out.Tables = append(out.Tables, t)
		if len(out.Tables) < tablesPerLine {
			return nil
		}
		err := c.writeLine(&out)
		out.Tables = out.Tables[:0]
		return err
	})
	if err != nil {
		return err
	}
	if len(out.Tables) == 0 {
		return nil
	}
	return c.writeLine(&out)
}

// EachTable calls fn for the names of all tables and partitions that a store knows. TiDB stores
// them in ordinary rows. Only messages use the names, so EachTable skips unreadable rows.
func EachTable(ctx context.Context, s *scan.Store, finder scan.RegionFinder,
	fn func(plan.TableName) error) error {
	databases := map[int64]string{}
	err := schemaRows(ctx, s, finder, tidb.DatabaseRange, func(row *scan.Rows) error {
		id, ok := tidb.DatabaseKey(row.UserKey())
		if !ok {
			return nil
		}
		value, err := row.Value()
		if err != nil {
			return err
		}
		if db, err := tidb.ParseDatabase(value); err == nil {
			databases[id] = db.Name
		}
		return nil
	})
	if err != nil {
		return err
	}
	return schemaRows(ctx, s, finder, tidb.TableRange, func(row *scan.Rows) error {
		db, id, ok := tidb.TableKey(row.UserKey())
		if _, alive := databases[db]; !ok || !alive {
			return nil // a counter, or a table of a dropped database
		}
		value, err := row.Value()
		if err != nil {
			return err
		}
		t, err := tidb.ParseTable(value)
		if err != nil || isViewOrSequence(value) {
			return nil
		}
		name := plan.TableName{ID: id, DB: databases[db], Name: t.Name, CommitTS: row.CommitTS(),
			Indexes: t.Indexes}
		err = fn(name)
		for _, p := range t.Partitions {
			name.ID, name.Partition = p.ID, p.Name
			err = errors.Join(err, fn(name))
		}
		return err
	})
}

// isViewOrSequence tells whether a table definition is that of a view or a sequence. A search in
// the text comes first, because it is cheaper than decoding.
func isViewOrSequence(table []byte) bool {
	mayBeView := bytes.Contains(table, []byte(`"view":{`))
	mayBeSequence := bytes.Contains(table, []byte(`"sequence":{`))
	if !mayBeView && !mayBeSequence {
		return false
	}
	t, err := tidb.ParseTableInfo(table)
	return err == nil && !t.HasRows()
}

// schemaRows calls fn for the newest version of each row in a range, if a live region of this store
// has the row. Damage is no error: schemaRows skips a row that fn cannot read, and ends where the
// store cannot be read.
func schemaRows(ctx context.Context, s *scan.Store, finder scan.RegionFinder,
	bounds func() (lower, upper []byte), fn func(*scan.Rows) error) error {
	rows, err := s.NewestRows(bounds())
	if err != nil {
		return base.IgnoreUnreadable(err)
	}
	defer rows.Close()
	rows.Watch(ctx, nil)
	for rows.Next() {
		if finder.ID(mvcc.LockKey(rows.UserKey())) == 0 {
			continue
		}
		if err := base.IgnoreUnreadable(fn(rows)); err != nil {
			return err
		}
	}
	return base.IgnoreUnreadable(rows.Err())
}
