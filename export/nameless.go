package export

import (
	"context"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/cluster"

	"github.com/tikv-repair/tikv-repair/tidb"
)

// Nameless returns the tables and partitions with rows that are not in all, if damage may hide a
// part of the schema. They are named by their id. Some may be dropped tables.
func (c *Cluster) Nameless(ctx context.Context, all []*Table) (out []*Table, err error) {
	if !c.IncompleteKeys(c.span([]byte("m"), []byte("n"))).Has(cluster.Absent,
		cluster.Gaps, cluster.Unreadable, cluster.Spare) {
		return nil, nil
	}
	known := rowIDs(slices.Values(all))
	found, err := c.readSamples(ctx, 1)
	for _, s := range found {
		if !known[s.id] {
			info := &tidb.TableInfo{ID: s.id, State: tidb.Public}
			info.Rename(fmt.Sprintf("table %d", s.id))
			out = append(out, &Table{DB: tidb.Database{Name: "unknown"}, Info: info})
		}
	}
	return out, err
}
