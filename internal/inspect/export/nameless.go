package export

import (
	"context"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// Nameless finds rows whose table is missing from a damaged schema. all are the tables that the
// schema still has. For each other table id with rows, it returns a table without columns, named
// like "unknown.table 123". Some of these may be dropped tables that GC has yet to delete.
//
// If the schema is intact, it returns nothing: all such rows then belong to dropped tables.
func (c *Cluster) Nameless(ctx context.Context, all []*Table) (out []*Table, err error) {
	// The keys of the schema begin with "m". A table can be missing if some of them are on no store
	// (Absent), in a damaged replica (Gaps, Unreadable), or were read from a replica that may be
	// older (Spare).
	schemaFlaws := c.IncompleteKeys(c.span([]byte("m"), []byte("n")))
	if !schemaFlaws.Has(cluster.Absent, cluster.Gaps, cluster.Unreadable, cluster.Spare) {
		return nil, nil
	}
	known := rowIDs(slices.Values(all))
	const rowsPerID = 1
	found, err := c.readSamples(ctx, rowsPerID) // after an error, found may have the first ids
	for _, s := range found {
		if !known[s.id] {
			info := &tidb.TableInfo{ID: s.id, State: tidb.Public}
			info.Rename(fmt.Sprintf("table %d", s.id))
			out = append(out, &Table{DB: tidb.Database{Name: "unknown"}, Info: info})
		}
	}
	return out, err
}
