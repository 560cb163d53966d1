package deletedrows

import (
	"bytes"
	"cmp"
	"context"
	"reflect"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows/newer"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
	"github.com/tikv-repair/tikv-repair/tidb/catalog"
)

// This file compares the newest schema with that of T. It ignores keyspaces of API V2.

// definitions has all databases and the changed tables of one time, by id.
type definitions struct {
	databases map[int64]string
	tables    map[int64]namedTable
}

type namedTable struct {
	fullName string
	*tidb.TableInfo
}

// findSchemaChanges returns the changes of databases and tables that were committed after t.
func findSchemaChanges(ctx context.Context, list newer.List,
	t mvcc.TS) ([]report.SchemaChange, error) {
	databases := list.Span(tidb.DatabaseRange())
	var changed []cluster.Span
	err := list.Versions(ctx, []cluster.Span{list.Span(tidb.TableRange()), databases},
		cluster.Window{After: t, Until: mvcc.MaxTS, Locks: true, NoValues: true},
		func(v *cluster.Row) error {
			if kind := catalog.ParseKey(v.Key).Kind; kind != catalog.KindCounter {
				changed = append(changed, list.Span(v.Key, append(bytes.Clone(v.Key), 0)))
			}
			return nil
		})
	if err != nil || len(changed) == 0 {
		return nil, err
	}
	changed = keyrange.NonEmptyUnion(append(changed, databases))
	old, oldErr := readDefinitions(ctx, list, changed, t)
	newest, err := readDefinitions(ctx, list, changed, mvcc.MaxTS)
	if err := cmp.Or(oldErr, err); err != nil {
		return nil, err
	}
	return compareSchemas(old, newest), nil
}

// readDefinitions reads some keys of the schema at a time. It skips values that do not decode.
func readDefinitions(ctx context.Context, list newer.List, keys []cluster.Span,
	at mvcc.TS) (definitions, error) {
	visible := map[catalog.Key]cluster.Row{}
	err := list.Versions(ctx, keys, cluster.Window{Until: at, Locks: true},
		func(v *cluster.Row) error {
			if key := catalog.ParseKey(v.Key); v.CommitTS > visible[key].CommitTS {
				visible[key] = cluster.Row{CommitTS: v.CommitTS, Value: bytes.Clone(v.Value)}
			}
			return nil
		})
	var databases catalog.Catalog
	for key, v := range visible {
		_ = databases.Add(key, v.Value) // it may be a deletion
	}
	d := definitions{databases.DatabaseNames(), map[int64]namedTable{}}
	for key, v := range visible {
		if db, exists := d.databases[key.DBID]; exists && key.Kind == catalog.KindTable {
			if info, err := tidb.ParseTableInfo(v.Value); err == nil && info.State == tidb.Public {
				d.tables[key.TableID] = namedTable{db + "." + string(info.Name), info}
			}
		}
	}
	return d, err
}

// compareSchemas returns the changes that lead from old to newest, sorted by table.
func compareSchemas(old, newest definitions) (changes []report.SchemaChange) {
	add := func(action, table string) {
		changes = append(changes, report.SchemaChange{Action: action, Table: table})
	}
	addAbsent := func(verb string, from, in definitions) {
		for id, name := range from.databases {
			if in.databases[id] == "" {
				add(verb+" DATABASE", name)
			}
		}
		for id, table := range from.tables {
			if _, exists := in.tables[id]; !exists {
				add(verb+" "+table.kind(), table.fullName)
			}
		}
	}
	addAbsent("DROP", old, newest)
	addAbsent("CREATE", newest, old)
	for id, table := range newest.tables {
		if before, existed := old.tables[id]; existed {
			changes = append(changes, compareTables(before, table)...)
		}
	}
	slices.SortFunc(changes, func(a, b report.SchemaChange) int {
		return cmp.Or(cmp.Compare(a.Table, b.Table), cmp.Compare(a.Action, b.Action),
			cmp.Compare(a.Name, b.Name))
	})
	return changes
}

func (t namedTable) kind() string {
	switch {
	case t.View != nil:
		return "VIEW"
	case t.Sequence != nil:
		return "SEQUENCE"
	}
	return "TABLE"
}

// compareTables returns the changes between two definitions of one table.
func compareTables(old, newest namedTable) (changes []report.SchemaChange) {
	add := func(action, name string) {
		changes = append(changes,
			report.SchemaChange{Action: action, Table: newest.fullName, Name: name})
	}
	if old.fullName != newest.fullName {
		add("RENAME TABLE", "")
	}
	compareParts("COLUMN", old.publicColumns(), newest.publicColumns(), add)
	compareParts("INDEX", old.publicIndexes(), newest.publicIndexes(), add)
	rest := *old.TableInfo
	rest.Name, rest.Columns = newest.Name, newest.Columns
	rest.Indexes, rest.MaxIndexID = newest.Indexes, newest.MaxIndexID
	if !reflect.DeepEqual(&rest, newest.TableInfo) {
		add(report.OtherAlteration, "")
	}
	return changes
}

// compareParts calls add for each column or index that differs. The maps are by name.
func compareParts[T any](kind string, old, newest map[string]T, add func(action, name string)) {
	for name, part := range newest {
		if before, existed := old[name]; !existed {
			add("ADD "+kind, name)
		} else if !reflect.DeepEqual(before, part) {
			add("MODIFY "+kind, name)
		}
	}
	for name := range old {
		if _, exists := newest[name]; !exists {
			add("DROP "+kind, name)
		}
	}
}

// publicColumns returns the columns without the flags that only repeat the indexes.
func (t namedTable) publicColumns() map[string]tidb.Column {
	const primaryKey, uniqueKey, multipleKey = 2, 4, 8 // as in MySQL's protocol
	columns := map[string]tidb.Column{}
	for _, c := range t.Columns {
		if column := *c; c.State == tidb.Public && !c.Hidden {
			column.Type.Flag &^= primaryKey | uniqueKey | multipleKey
			columns[string(c.Name)] = column
		}
	}
	return columns
}

// publicIndexes returns the indexes without their columns, whose offsets move with other columns.
// An index on other columns has another id.
func (t namedTable) publicIndexes() map[string]tidb.Index {
	indexes := map[string]tidb.Index{}
	for _, i := range t.Indexes {
		if index := *i; i.State == tidb.Public {
			index.Columns = nil
			indexes[string(i.Name)] = index
		}
	}
	return indexes
}
