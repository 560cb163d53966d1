package plan

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/schema/catalog"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// SameRows is for the check that the replicas of a region have the same rows after a rewind. Each
// store hashes its replicas, and must leave out dropped tables and indexes, as the examination
// does. A store may lack the schema, so the plan carries the tables that exist.
type SameRows struct {
	Tables LiveTables `json:"live_tables,omitempty"` // at the T of the rewind
}

// LiveTables maps each id in the definition of a table to the ids of the table's indexes. If it is
// empty, the schema is not known in full, and any key may be in use.
type LiveTables map[int64][]int64

// Dropped tells whether a user key belongs to a table or an index that does not exist any more.
// TiKV deletes such keys on each store by itself, and not through the raft log.
func (l LiveTables) Dropped(user []byte) bool {
	if len(l) == 0 {
		return false
	}
	k := mvcc.DescribeUserKey(user)
	if k.TableID == 0 || k.KeyspaceID != nil {
		return false
	}
	indexes, exists := l[k.TableID]
	if !exists {
		return true
	}
	return k.Kind == mvcc.KeyIndex && !slices.Contains(indexes, k.IndexID)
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
