package report

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/placement"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
	"github.com/tikv-repair/tikv-repair/tidb/catalog"
)

// AskSchema asks a store for the part of TiDB's schema that its kept replicas have at a time.
const AskSchema Kind[SchemaQuery, Schema] = "schema"

// AskPDSchema is AskSchema for the definitions that PD must fit: placement, attributes and resource
// groups.
const AskPDSchema Kind[SchemaQuery, placement.Schema] = "pd-schema"

// DefinitionKeys returns the keys that define all tables and databases, in order.
func DefinitionKeys() []keyrange.Span { return DefinitionKeysIn(nil) }

// DefinitionKeysIn is DefinitionKeys for the keyspace with a prefix.
func DefinitionKeysIn(prefix []byte) []keyrange.Span {
	return []keyrange.Span{SpanIn(prefix, tidb.TableRange), SpanIn(prefix, tidb.DatabaseRange)}
}

// SpanIn returns a range of user keys in the keyspace with a prefix.
func SpanIn(prefix []byte, bounds func() (lower, upper []byte)) keyrange.Span {
	lower, upper := bounds()
	return keyrange.SpanOfUserKeys(slices.Concat(prefix, lower), slices.Concat(prefix, upper))
}

// SchemaQuery names a time, and the keys of the schema that one store keeps.
type SchemaQuery struct {
	At mvcc.TS `json:"at_ts"`
	KeptRows
}

// KeptRows names rows of one store, as a repair leaves them.
type KeptRows struct {
	Spans []keyrange.Span `json:"spans"`
	// Logs are applied to the store's view first, in this order.
	Logs []KeptLog `json:"logs,omitempty"`
	// Commits are transactions that have committed, and still have locks.
	Commits []FoundCommit `json:"commits,omitempty"`
}

// Schema is TiDB's schema at one time, or the part of it that one store has.
type Schema struct {
	// NextGlobalID is the last id that TiDB has given out, in spite of its name; 0: not known.
	NextGlobalID int64            `json:"next_global_id,omitempty"`
	Databases    map[int64]string `json:"databases,omitempty"`
	Tables       []SchemaTable    `json:"tables,omitempty"`
	Counters     []Counter        `json:"counters,omitempty"`
	// Former are the ids that only earlier definitions mention, as far as GC has left these.
	Former []FormerID `json:"former_ids,omitempty"`
	// JobIDs are the ids that open DDL jobs mention, if the query has the keys of jobs.
	JobIDs []int64 `json:"ids_in_jobs,omitempty"`
	// Written is the newest commit_ts of these keys.
	Written mvcc.TS `json:"written_ts,omitempty"`
	// Partial: some keys of the schema are lost or cannot be read. Anything may be missing.
	Partial bool `json:"partial,omitempty"`
}

// SchemaChange is a difference between two definitions of a table or a database.
type SchemaChange struct {
	Action string `json:"action"`         // such as ADD COLUMN, in the words of tidb.Job
	Table  string `json:"table"`          // or the database
	Name   string `json:"name,omitempty"` // of the column or the index
}

// OtherAlteration is the Action of a SchemaChange that has no more exact one.
const OtherAlteration = "ALTER TABLE"

// FormerID is the id of a table or a partition, and the commit that has ended its definition.
type FormerID struct {
	ID    int64   `json:"id"`
	Until mvcc.TS `json:"until_ts"`
}

// SchemaTable is a table, a view or a sequence.
type SchemaTable struct {
	ID   int64  `json:"id"`
	DBID int64  `json:"db_id"`
	Name string `json:"name"`
	// FirstDBID is tidb.TableInfo.FirstDBID.
	FirstDBID int64 `json:"first_db_id,omitempty"`
	// DB and Counters are set by JoinSchemas.
	DB       string    `json:"-"`
	Counters []Counter `json:"-"`

	Public bool `json:"public,omitempty"`
	// NoRows is true for a view, a sequence and a temporary table.
	NoRows     bool              `json:"no_rows,omitempty"`
	Sequence   bool              `json:"sequence,omitempty"`
	Partitions []SchemaPartition `json:"partitions,omitempty"`
	Indexes    []SchemaIndex     `json:"indexes,omitempty"`
	MaxIndexID int64             `json:"max_index_id,omitempty"`
	AutoIDs    []tidb.AutoID     `json:"auto_ids,omitempty"`
	// OtherIDs are in the definition beside ID and Partitions, such as the partitions that a DDL
	// job is filling.
	OtherIDs []int64 `json:"other_ids,omitempty"`
	// SequenceInfo is the definition of a Sequence; nil: unknown.
	SequenceInfo *tidb.Sequence `json:"sequence_info,omitempty"`
	// Info is TiDB's TableInfo, if tidb.IsJobTable is true for the name.
	Info json.RawMessage `json:"info,omitempty"`
}

// SchemaPartition is a public partition. Its rows and its local indexes are under its id.
type SchemaPartition struct {
	ID   int64  `json:"id"`
	Name string `json:"name"`
}

// SchemaIndex is an index.
type SchemaIndex struct {
	ID     int64  `json:"id"`
	Name   string `json:"name"`
	Public bool   `json:"public,omitempty"`
	Global bool   `json:"global,omitempty"` // its entries are under the id of the table
	// Sparse: a row need not have an entry in TiKV. See tidb.TableInfo.Sparse.
	Sparse bool `json:"sparse,omitempty"`
}

// Counter is the last number that TiDB has reserved for a table. See tidb.CounterKey.
type Counter struct {
	Kind    string `json:"counter"`
	DBID    int64  `json:"db_id"` // a table that was moved has its counters in its first database
	TableID int64  `json:"table_id"`
	Value   int64  `json:"value"`
	// Written is the commit_ts of Value, and Start its start_ts.
	Written mvcc.TS `json:"written_ts,omitempty"`
	Start   mvcc.TS `json:"start_ts,omitempty"`
}

// FullName returns the name with that of the database.
func (t *SchemaTable) FullName() string { return t.DB + "." + t.Name }

// RowIDs returns the ids under which the rows of the table are stored.
func (t *SchemaTable) RowIDs() (ids []int64) {
	for _, p := range t.Partitions {
		ids = append(ids, p.ID)
	}
	if len(ids) == 0 && !t.NoRows {
		return []int64{t.ID}
	}
	return ids
}

// LiveIDs returns all ids under which the table may have keys.
func (t *SchemaTable) LiveIDs() []int64 {
	return slices.Concat(t.RowIDs(), t.OtherIDs, []int64{t.ID})
}

// DroppedAfter returns the ids of the tables and partitions that were dropped after a time, sorted.
// s may be nil.
func (s *Schema) DroppedAfter(ts mvcc.TS) (ids []int64) {
	if s == nil {
		return nil
	}
	for _, former := range s.Former {
		if former.Until > ts {
			ids = append(ids, former.ID)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// Table returns the table with an id; nil if there is none. s must come from JoinSchemas.
func (s *Schema) Table(id int64) *SchemaTable {
	i, ok := slices.BinarySearchFunc(s.Tables, id,
		func(t SchemaTable, id int64) int { return cmp.Compare(t.ID, id) })
	if !ok {
		return nil
	}
	return &s.Tables[i]
}

// JoinSchemas combines the parts of the schema that the stores have. Its tables are sorted by id,
// and have their counters. It leaves out the tables of databases that do not exist.
func JoinSchemas(parts []*Schema) *Schema {
	s := &Schema{Databases: map[int64]string{}}
	for _, p := range parts {
		s.NextGlobalID, s.Partial = max(s.NextGlobalID, p.NextGlobalID), s.Partial || p.Partial
		s.Written = max(s.Written, p.Written)
		s.Former, s.JobIDs = append(s.Former, p.Former...), append(s.JobIDs, p.JobIDs...)
		maps.Copy(s.Databases, p.Databases)
	}
	for _, p := range parts {
		for _, t := range p.Tables {
			var exists bool
			if t.DB, exists = s.Databases[t.DBID]; exists {
				s.Tables = append(s.Tables, t)
			}
		}
	}
	slices.SortStableFunc(s.Tables, func(a, b SchemaTable) int { return cmp.Compare(a.ID, b.ID) })
	for _, p := range parts {
		for _, c := range p.Counters {
			if t := s.Table(c.TableID); t != nil {
				t.Counters = append(t.Counters, c)
			}
		}
	}
	return s
}

// LiveTables returns the tables of a result of JoinSchemas. s may be nil.
func (s *Schema) LiveTables() replicastate.LiveTables {
	if s == nil || s.Partial {
		return nil
	}
	live := replicastate.LiveTables{}
	for i := range s.Tables {
		t := &s.Tables[i]
		indexes := []int64{}
		for _, x := range t.Indexes {
			indexes = append(indexes, catalog.IndexIDs(x.ID, x.Public)...)
		}
		for _, id := range t.LiveIDs() {
			live[id] = indexes
		}
	}
	return live
}
