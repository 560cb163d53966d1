package loss

import (
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// Owner says whose data a Table has.
type Owner string

// The owners.
const (
	// User has the tables outside of TiDB's own databases.
	User Owner = "user"
	// Unnamed has the tables that no schema names, such as "table 70". In a TiDB, these are
	// mostly dropped tables.
	Unnamed Owner = "unnamed"
	// KeyRange has keys outside of all tables.
	KeyRange Owner = "key-range"
	// Schema has TiDB's definitions of databases and tables.
	Schema Owner = "schema"
	// System has TiDB's tables that people fill: accounts, grants and settings.
	System Owner = "system"
	// Housekeeping has the tables that TiDB fills by itself, also in an idle cluster. A doubt
	// about their last writes sets neither the verdict on transactions nor the safe time.
	Housekeeping Owner = "housekeeping"
)

var ownerOrder = []Owner{User, Unnamed, KeyRange, Schema, System, Housekeeping}

// Compare orders owners as screens name their tables.
func (o Owner) Compare(other Owner) int {
	return slices.Index(ownerOrder, o) - slices.Index(ownerOrder, other)
}

// IsTiDB tells whether the tables of an owner are TiDB's own.
func (o Owner) IsTiDB() bool { return o == System || o == Housekeeping }

// SchemaName is the name of the keys that hold the schema, in a cluster of TiDB.
const SchemaName = "TiDB's schema"

// HousekeepingName names all tables of Housekeeping together.
const HousekeepingName = "TiDB's leases, statistics and job logs"

// housekeepingPrefixes begin the names of these tables, besides mysql.tidb. A table that a later
// TiDB adds has System, and so counts. Source: pingcap/tidb v8.5 pkg/session/bootstrap.go.
var housekeepingPrefixes = []string{
	// Leases and locks. The owner of bind_info rewrites a row of it every few minutes.
	"advisory_locks", "bind_info", "dist_framework_meta", "table_cache_meta", "tidb_mdl_info",
	"tidb_timers",
	// Statistics.
	"analyze_jobs", "column_stats_usage", "request_unit_by_group", "stats_", "tidb_runaway_queries",
	// Logs of jobs. The schema shows their effects, and a plan names the open ones.
	"gc_delete_range", "plan_replayer_status", "tidb_background_subtask", "tidb_ddl_",
	"tidb_global_task", "tidb_import_jobs", "tidb_ttl_",
}

// OwnerOf returns the owner of the table or the partition with an id. schema may lack it.
func OwnerOf(schema map[int64]report.TableName, id int64) Owner {
	t, isNamed := schema[id]
	begins := func(prefix string) bool { return strings.HasPrefix(t.Name, prefix) }
	switch {
	case id == EndOfReservedIDs, t.DB == "mysql" &&
		(t.Name == tidb.VariablesTable || slices.ContainsFunc(housekeepingPrefixes, begins)):
		return Housekeeping
	case report.SystemDB(t.DB):
		return System
	case !isNamed:
		return Unnamed
	}
	return User
}

// EndOfReservedIDs follows the fixed ids of TiDB's own tables. A region begins there, but no table
// has this id.
const EndOfReservedIDs = 1<<48 - 1

// Naming is the name of a table for people, with the facts that decisions need. They must not take
// these from Name: a database or a table can have dots and spaces in its own name.
type Naming struct {
	// Name is "shop.orders", "shop.events partition p0", or "table 70".
	Name  string
	Owner Owner
	// PartitionOf is the Name of the entire table, if this is a partition.
	PartitionOf string
}

// NameOf returns the naming of the table or the partition with an id. schema may lack it.
func NameOf(schema map[int64]report.TableName, id int64) Naming {
	n := Naming{Name: report.Input{Tables: schema}.TableName(id), Owner: OwnerOf(schema, id)}
	if t := schema[id]; t.Partition != "" {
		n.PartitionOf = t.DB + "." + t.Name
	}
	return n
}
