package guard

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
)

// Each store destroys a dropped table or index by itself, outside of the raft log. So one replica
// can still have rows that all others lack. Only the schema shows that they are garbage.

// firstReservedID is below the ids of TiDB's own tables, which count from the top.
const firstReservedID = 1 << 40

// fetchSchema returns the tables that a store knows.
func (g *guard) fetchSchema(ctx context.Context, s *member) (map[int64]plan.TableName, error) {
	if s.tables != nil {
		return s.tables, nil
	}
	s.tables = map[int64]plan.TableName{}
	schema, err := Tables.Of(ctx, s.Store, ask.None{})
	s.partialSchema = schema.Partial
	for _, t := range schema.Tables {
		s.tables[t.ID] = t
	}
	return s.tables, err
}

// isDropped tells whether some rows belong to a dropped table or index, so that deleting them is no
// loss. from is the store with the rows, and at names their table and index. written is their
// newest commit. If the schemas do not show a drop, the result is false.
func (g *guard) isDropped(ctx context.Context, from *member, at space,
	written mvcc.TS) (bool, error) {
	p := g.Plan
	if at.table == 0 { // rows outside of tables are never dropped
		return false, nil
	}
	// In a rewind, GC may have gone beyond T, and deleted the definition of a table that existed
	// then. A missing definition then proves nothing.
	if p != nil && p.ToTS != 0 && p.MayBeCollected() {
		return false, nil
	}
	// The plan of a rewind may list the tables and indexes at T.
	if p != nil && p.SameRows != nil && len(p.SameRows.Tables) > 0 {
		indexes, exists := p.SameRows.Tables[at.table]
		lacksIndex := at.index != 0 && !slices.Contains(indexes, at.index)
		return !exists || lacksIndex, nil
	}
	// Otherwise, the schemas of the stores decide. newest is the latest definition of the table on
	// the other stores.
	var newest plan.TableName
	// A schema may lack the table just because it is too old. outlived means that a schema lacks
	// the table although it is new enough.
	outlived := false
	for _, s := range g.members {
		tables, err := g.fetchSchema(ctx, s)
		if err != nil {
			return false, err
		}
		t, exists := tables[at.table]
		switch {
		case !exists && s.partialSchema: // no evidence: the definition may be unreadable
		// The store's own schema is new enough if no change up to the time of the rows is lost.
		case s == from:
			if !exists && len(tables) > 0 && g.hasSchemaUpTo(written) {
				outlived = true
			}
		// Table ids ascend, so a schema with a later table is new enough.
		case !exists:
			outlived = outlived || hasLaterTable(tables, at.table)
		case t.CommitTS >= newest.CommitTS:
			newest = t
		}
	}
	if newest.ID == 0 {
		return outlived, nil
	}
	// The table exists. An index is dropped if a definition that is newer than its rows lacks it.
	lacksIndex := at.index != 0 && !slices.Contains(newest.Indexes, at.index)
	return lacksIndex && newest.CommitTS > written, nil
}

// hasSchemaUpTo tells whether the stores have all changes of the schema up to the time t. The
// plan's loss statement must call the keys of the schema complete, or miss only writes after t.
func (g *guard) hasSchemaUpTo(t mvcc.TS) bool {
	if g.Plan == nil || g.Plan.Losses == nil {
		return false
	}
	r := g.Plan.Losses.At([]byte("mDB:")) // the definitions of all tables begin like this
	return r != nil && (r.Fate == plan.FateComplete || r.Since >= t)
}

// hasLaterTable tells whether a schema has a table that was created after the one with an id.
func hasLaterTable(tables map[int64]plan.TableName, id int64) bool {
	for other := range tables {
		if id < other && other < firstReservedID {
			return true
		}
	}
	return false
}
