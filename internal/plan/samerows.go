package plan

import (
	"github.com/tikv-repair/tikv-repair/core/replicastate"
)

// SameRows is for the check that the replicas of a region have the same rows after a rewind. Each
// store hashes its replicas, and must leave out dropped tables and indexes, as the examination
// does. A store may lack the schema, so the plan carries the tables that exist.
type SameRows struct {
	Tables replicastate.LiveTables `json:"live_tables,omitempty"` // at the T of the rewind
}
