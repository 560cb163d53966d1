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
	all, err := Tables.Of(ctx, s.Store, ask.None{})
	for _, t := range all {
		s.tables[t.ID] = t
	}
	return s.tables, err
}

// isDropped tells whether the result has no use for some rows of a store. written is their newest
// commit. In a rewind, the schema at T decides, unless GC may have taken a table out of it.
func (g *guard) isDropped(ctx context.Context, from *member, at space,
	written mvcc.TS) (bool, error) {
	p := g.Plan
	if at.table == 0 || p != nil && p.ToTS != 0 && p.MayBeCollected() {
		return false, nil
	}
	// The plan of a rewind may list the tables and indexes at T.
	if p != nil && p.SameRows != nil && len(p.SameRows.Tables) > 0 {
		indexes, exists := p.SameRows.Tables[at.table]
		return !exists || at.index != 0 && !slices.Contains(indexes, at.index), nil
	}
	// Otherwise, the schemas of the stores decide. Table ids ascend, so a schema with a later table
	// must have had this one.
	var newest plan.TableName // of the table, on the other stores
	outlived := false         // a schema that must have had the table lacks it
	for _, s := range g.members {
		tables, err := g.fetchSchema(ctx, s)
		if err != nil {
			return false, err
		}
		t, exists := tables[at.table]
		switch {
		case s == from:
			outlived = outlived || !exists && len(tables) > 0 && g.hasSchemaUpTo(written)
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
	return at.index != 0 && newest.CommitTS > written && !slices.Contains(newest.Indexes, at.index),
		nil
}

// hasSchemaUpTo tells whether the stores have all changes of the schema up to a time.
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
