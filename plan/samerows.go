package plan

import "github.com/tikv-repair/tikv-repair/internal/schema/catalog"

// SameRows is for the check that the replicas of a region have the same rows after a rewind. Each
// store hashes its replicas, and must leave out dropped tables and indexes, as the examination
// does. A store may lack the schema, so the plan carries the tables that exist.
type SameRows struct {
	Tables LiveTables `json:"live_tables,omitempty"` // at the T of the rewind
}

// LiveTables returns the tables of a result of JoinSchemas. s may be nil.
func (s *Schema) LiveTables() LiveTables {
	if s == nil || s.Partial {
		return nil
	}
	live := LiveTables{}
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
