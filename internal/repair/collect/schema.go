package collect

import (
	"bytes"
	"context"
	"errors"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tidb"
	"github.com/tikv-repair/tikv-repair/tidb/catalog"
)

// tablesPerLine is the number of tables and partitions after which a new line begins.
const tablesPerLine = 2000

// writeSchema writes the names of all tables that this store knows.
func (c *collector) writeSchema(ctx context.Context) error {
	out := report.SchemaReport{StoreID: c.store.Ident.StoreID}
	partial, split, err := ReadSchema(ctx, c.store, c.finder, func(t report.TableName) error {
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
	out.Partial, out.Split = partial, split
	if len(out.Tables) == 0 && !partial && split == nil {
		return nil
	}
	return c.writeLine(&out)
}

// ReadSchema calls fn for all tables and partitions that a store has definitions of. TiDB keeps
// them in ordinary rows. ReadSchema skips the rows that it cannot read or decode, and then sets
// partial. split is nil if one replica has the entire schema, or if the store has none of it.
func ReadSchema(ctx context.Context, s *scan.Store, finder scan.RegionFinder,
	fn func(report.TableName) error) (partial bool, split *report.SplitSchema, err error) {
	r := schemaReader{store: s, finder: finder}
	if read := shareOfSchema(finder); read != nil {
		split = &report.SplitSchema{Read: read}
	}
	r.schema.OnTable = func(t catalog.Table) error {
		o, err := t.Outline()
		if err != nil || !o.HasRows {
			return asUnreadable(err)
		}
		db, known := r.schema.Databases[t.DBID]
		name := report.TableName{ID: t.ID, DB: db.Name, Name: o.Name, CommitTS: r.commit,
			Indexes: o.Indexes, UnsignedHandle: o.UnsignedHandle}
		if !known {
			name.DBID = t.DBID // another store may have the database
		}
		err = fn(name)
		for _, p := range o.Parts {
			name.ID, name.Partition = p.ID, p.Name
			err = errors.Join(err, fn(name))
		}
		return err
	}
	isDatabase := func(k catalog.Key) bool { return k.Kind == catalog.KindDatabase }
	if err := r.read(ctx, tidb.DatabaseRange, isDatabase); err != nil {
		return false, nil, err
	}
	if split != nil {
		split.Databases = r.schema.DatabaseNames()
	}
	err = r.read(ctx, tidb.TableRange, func(k catalog.Key) bool {
		_, known := r.schema.Databases[k.DBID] // if not, the database may be dropped
		return k.Kind == catalog.KindTable && (known || split != nil)
	})
	return r.partial, split, err
}

// shareOfSchema returns the keys of the schema that a store has replicas of. It returns nil if
// there are none, or if one replica has them all.
func shareOfSchema(finder scan.RegionFinder) (read []keyrange.Span) {
	definitions := report.DefinitionKeys()
	start, end := definitions[0].Start, definitions[len(definitions)-1].End
	for regionStart, regionEnd := range finder.Ranges() {
		if keyrange.Covers(regionStart, regionEnd, start, end) {
			return nil
		}
		for _, keys := range definitions {
			if part, ok := keys.Cut(regionStart, regionEnd); ok {
				read = append(read, part)
			}
		}
	}
	return keyrange.Union(read)
}

// schemaReader reads the rows of TiDB's schema from one store.
type schemaReader struct {
	store  *scan.Store
	finder scan.RegionFinder
	schema catalog.Catalog
	commit mvcc.TS // of the row that schema is getting
	// partial is set as soon as a row is skipped because of damage.
	partial bool
}

// read gives r.schema the newest version of each wanted row in a range, if a live region of this
// store has the row. Damage is no error: read skips a row that it cannot read or decode, and ends
// where the store cannot be read.
func (r *schemaReader) read(ctx context.Context, bounds func() (lower, upper []byte),
	isWanted func(catalog.Key) bool) error {
	lower, upper := bounds()
	rows, err := r.store.NewestRows(lower, upper)
	if err != nil {
		return r.skipDamage(err)
	}
	defer rows.Close()
	rows.Watch(ctx, nil)
	for rows.Next() {
		k := catalog.ParseKey(rows.UserKey())
		if !isWanted(k) || r.finder.ID(mvcc.LockKey(rows.UserKey())) == 0 {
			continue
		}
		value, err := rows.Value()
		if err == nil {
			r.commit = rows.CommitTS()
			err = r.schema.Add(k, value)
			if k.Kind == catalog.KindDatabase {
				err = asUnreadable(err)
			}
		}
		if err := r.skipDamage(err); err != nil {
			return err
		}
	}
	// A store that was opened for salvage skips damaged blocks without an error.
	for _, gap := range r.store.DB.Gaps() {
		if gap.CF == scan.CFWrite && bytes.Compare(gap.First, mvcc.LockKey(upper)) < 0 &&
			bytes.Compare(gap.Last, mvcc.LockKey(lower)) >= 0 {
			r.partial = true
		}
	}
	return r.skipDamage(rows.Err())
}

// skipDamage sets r.partial and returns nil if err means damage. It returns any other error.
func (r *schemaReader) skipDamage(err error) error {
	if isUnreadableRow(err) {
		r.partial = true
		return nil
	}
	return err
}
