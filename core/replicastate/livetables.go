package replicastate

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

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
