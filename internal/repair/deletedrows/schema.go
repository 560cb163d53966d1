package deletedrows

import (
	"cmp"
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows/newer"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
	"github.com/tikv-repair/tikv-repair/tidb/catalog"
)

// Schema has the definitions that some tables have had since T. A rewind can revert a CREATE, an
// ALTER or a DROP, so no single time knows all its rows.
type Schema map[tableID]Definitions

// tableID is the id under which the rows of a table or a partition are stored.
type tableID struct {
	keyspace string // the prefix of its keys; "" outside of API V2
	id       int64
}

func tableOf(user []byte, key mvcc.KeyInfo) tableID {
	return tableID{string(user[:len(user)-len(tidb.Bare(user))]), key.TableID}
}

// Definition is a table or a partition from one commit on.
type Definition struct {
	report.TableName
	Info *tidb.TableInfo
}

// Of returns the definitions of the table of a user key. key is the description of that key.
func (s Schema) Of(user []byte, key mvcc.KeyInfo) Definitions { return s[tableOf(user, key)] }

// Definitions are those of one table, the newest first.
type Definitions []*Definition

// At returns the definition under which a version was committed; nil if there are no definitions.
func (d Definitions) At(commit mvcc.TS) (found *Definition) {
	for _, found = range d {
		if found.CommitTS <= commit {
			break
		}
	}
	return found
}

// Names returns the last name of each table and partition outside of keyspaces, by its id.
func (s Schema) Names() map[int64]report.TableName {
	names := map[int64]report.TableName{}
	for table, all := range s {
		if table.keyspace == "" {
			names[table.id] = all[0].TableName
		}
	}
	return names
}

// readSchema reads the definitions of the wanted tables since T. It skips those that are damaged.
// isIncomplete says that this has left a table without any.
func readSchema(ctx context.Context, list newer.List, o CountOptions,
	wanted map[tableID]bool) (_ Schema, isIncomplete bool, _ error) {
	schema, isRead, isDamaged := Schema{}, map[string]bool{}, false
	for table := range wanted {
		if isRead[table.keyspace] {
			continue
		}
		isRead[table.keyspace] = true
		r := schemaReader{schema: schema, keyspace: table.keyspace, t: o.T, wanted: wanted}
		r.catalog.OnTable = r.addTable
		for i := 0; table.keyspace == "" && i < len(o.SchemaAtT); i++ {
			r.add(&o.SchemaAtT[i])
		}
		err := r.read(ctx, list)
		if errs.IgnoreUnreadable(err) != nil {
			return nil, false, err
		}
		isDamaged = isDamaged || err != nil || r.hasSkipped
	}
	for _, all := range schema {
		slices.SortStableFunc(all,
			func(a, b *Definition) int { return cmp.Compare(b.CommitTS, a.CommitTS) })
	}
	return schema, isDamaged && len(schema) < len(wanted), nil
}

// schemaReader adds the definitions of one keyspace to a schema.
type schemaReader struct {
	schema   Schema
	keyspace string
	t        mvcc.TS
	wanted   map[tableID]bool
	catalog  catalog.Catalog
	commit   mvcc.TS // of the version that catalog is getting
	// hasSkipped: the value of a version could not be read.
	hasSkipped bool
}

func (r *schemaReader) read(ctx context.Context, list newer.List) error {
	return eachSchemaVersion(ctx, list.Snapshot, r.keyspace, r.t, mvcc.MaxTS, r.add)
}

func (r *schemaReader) add(v *cluster.Row) {
	r.commit, r.hasSkipped = v.CommitTS, r.hasSkipped || v.Err != nil
	_ = r.catalog.Add(catalog.ParseKey(tidb.Bare(v.Key)), v.Value) // it may be a deletion
}

// eachSchemaVersion calls fn for the versions of the databases, and then of the tables, that were
// current at any time from since to until.
func eachSchemaVersion(ctx context.Context, s *cluster.Snapshot, keyspace string, since,
	until mvcc.TS, fn func(*cluster.Row)) error {
	spanOf := func(lower, upper []byte) cluster.Span {
		return s.Span(append([]byte(keyspace), lower...), append([]byte(keyspace), upper...))
	}
	spans := []cluster.Span{spanOf(tidb.DatabaseRange()), spanOf(tidb.TableRange())}
	var reached string // the last key whose version at since has come; its older ones do not matter
	return s.Versions(ctx, spans, cluster.Window{Until: until, Locks: true},
		func(v *cluster.Row) error {
			if v.CommitTS <= since {
				if string(v.Key) == reached {
					return nil
				}
				reached = string(v.Key)
			}
			fn(v)
			return nil
		})
}

// ReadSchemaRows returns the schema at t outside of keyspaces, as far as a cluster still has it.
func ReadSchemaRows(ctx context.Context, c *cluster.Cluster, t mvcc.TS) (rows []cluster.Row,
	_ error) {
	err := eachSchemaVersion(ctx, c.Unresolved(), "", t, t, func(v *cluster.Row) {
		rows = append(rows, cluster.Row{Key: slices.Clone(v.Key), Value: slices.Clone(v.Value),
			CommitTS: v.CommitTS})
	})
	return rows, errs.IgnoreUnreadable(err)
}

// addTable takes a version of a definition. Databases must come before their tables.
func (r *schemaReader) addTable(t catalog.Table) error {
	db, exists := r.catalog.Databases[t.DBID]
	if !exists {
		return nil
	}
	parts, _ := t.Parts() // Info fails, too
	parts = slices.DeleteFunc(append(parts, catalog.Part{ID: t.ID}),
		func(p catalog.Part) bool { return !r.wanted[tableID{r.keyspace, p.ID}] })
	if len(parts) == 0 {
		return nil // decoding takes long, and most tables are not wanted
	}
	info, err := t.Info()
	if err != nil {
		return err
	}
	for _, p := range parts {
		name := report.TableName{ID: p.ID, DB: db.Name, Name: string(info.Name), Partition: p.Name,
			CommitTS: r.commit, UnsignedHandle: info.HasUnsignedHandle()}
		table := tableID{r.keyspace, p.ID}
		r.schema[table] = append(r.schema[table], &Definition{name, info})
	}
	return nil
}
