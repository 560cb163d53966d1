package plan

import (
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// Owner says whose data a table has. Screens name tables in this order.
type Owner int

// The owners.
const (
	// OwnerUser has all tables outside of TiDB's own databases.
	OwnerUser Owner = iota
	// OwnerUnknown has the keys that no schema names. In a TiDB, these are mostly dropped tables.
	OwnerUnknown
	// OwnerSystem has TiDB's tables that people fill: accounts, grants and settings.
	OwnerSystem
	// OwnerHousekeeping has the tables that TiDB writes by itself, also in an idle cluster. A doubt
	// about their last writes sets neither the verdict on transactions nor the safe time.
	OwnerHousekeeping
)

// HousekeepingName names all tables of OwnerHousekeeping together.
const HousekeepingName = "TiDB's leases, statistics and job logs"

// housekeepingPrefixes begin the names of these tables, besides mysql.tidb. A table that a later
// TiDB adds has OwnerSystem, and so counts. Source: pingcap/tidb v8.5 pkg/session/bootstrap.go.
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

// OwnerOf returns the owner of a table that is named "database.table". Any other text, such as
// "table 122", has OwnerUnknown.
func OwnerOf(name string) Owner {
	db, table, named := strings.Cut(name, ".")
	begins := func(prefix string) bool { return strings.HasPrefix(table, prefix) }
	switch {
	case db == "mysql" &&
		(table == tidb.VariablesTable || slices.ContainsFunc(housekeepingPrefixes, begins)):
		return OwnerHousekeeping
	case report.SystemDB(db), name == SchemaName:
		return OwnerSystem
	case !named:
		return OwnerUnknown
	}
	return OwnerUser
}
