package guard

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// Each store destroys a dropped table or index by itself, outside of the raft log. So one replica
// can still have rows that all others lack. Only the schema shows that they are garbage.

// firstReservedID is below the ids of TiDB's own tables, which count from the top.
const firstReservedID = 1 << 40

// isDropped tells whether some rows belong to a dropped table or index, so that deleting them is no
// loss. owner is the store with the rows, and written is their newest commit. If the schemas do not
// show a drop, the result is false.
func (g *guard) isDropped(ctx context.Context, owner *member, ids space,
	written mvcc.TS) (bool, error) {
	p := g.Plan
	if ids.table == 0 { // rows outside of tables are never dropped
		return false, nil
	}
	// In a rewind, GC may have gone beyond T, and deleted the definition of a table that existed
	// then. A missing definition then proves nothing.
	if p != nil && p.ToTS != 0 && p.MayBeCollected() {
		return false, nil
	}
	if p != nil && p.SameRows != nil && len(p.SameRows.Tables) > 0 {
		schemaAtT := p.SameRows.Tables // only the plan of a rewind has it
		indexes, exists := schemaAtT[ids.table]
		return !exists || ids.isIndexMissingFrom(indexes), nil
	}
	// Otherwise, the schemas of the stores decide.
	for _, s := range g.members {
		if _, err := g.fetchSchema(ctx, s); err != nil {
			return false, err
		}
	}
	if table := g.newestDefinitionElsewhere(owner, ids.table); table.ID != 0 {
		// The table exists. An index is dropped if a definition newer than its rows lacks it.
		return ids.isIndexMissingFrom(table.Indexes) && table.CommitTS > written, nil
	}
	showsDrop := func(s *member) bool { return g.schemaShowsDrop(s, owner, ids.table, written) }
	return slices.ContainsFunc(g.members, showsDrop) ||
		g.splitSchemaShowsDrop(ids.table, written), nil
}

func (s space) isIndexMissingFrom(indexes []int64) bool {
	return s.index != 0 && !slices.Contains(indexes, s.index)
}

// newestDefinitionElsewhere returns the latest definition of a table on the stores other than
// owner. Its ID is 0 if they have none. So an owner that has missed the drop, and still has both
// the rows and their definition, does not keep the table alive. Nor does a store that lags.
func (g *guard) newestDefinitionElsewhere(owner *member, table int64) (newest plan.TableName) {
	for _, s := range g.members {
		t, exists := s.tables[table]
		if exists && s != owner && t.CommitTS >= newest.CommitTS && !g.hasMissedDrop(s, table) {
			newest = t
		}
	}
	return newest
}

// hasMissedDrop tells whether s has the definition of a table only because it lags. The definition
// may be in any of its replicas of the schema. So for each, two stores must have these keys, be no
// further behind, and lack the definition. One alone may have lost it.
func (g *guard) hasMissedDrop(s *member, table int64) bool {
	lags := false
	for _, own := range s.schemaReplicas {
		witnesses := 0
		for _, other := range g.members {
			if _, exists := other.tables[table]; exists || other.partialSchema {
				continue
			}
			if hasAll, isAhead := other.compareSchema(own); hasAll {
				witnesses++
				lags = lags || isAhead
			}
		}
		if witnesses < 2 {
			return false
		}
	}
	return lags
}

// compareSchema tells whether s has all definitions in the range of another store's replica, at
// least as new as there. isAhead means that s has applied entries which that replica lacks.
func (s *member) compareSchema(other *Replica) (hasAll, isAhead bool) {
	needed, _ := tableDefinitions().Cut(other.Region.StartKey, other.Region.EndKey)
	var has []plan.Span
	for _, r := range s.schemaReplicas {
		keys, overlaps := needed.Cut(r.Region.StartKey, r.Region.EndKey)
		sameRegion := r.Region.ID == other.Region.ID
		afterSplit := r.Region.Epoch.Version > other.Region.Epoch.Version
		if overlaps && (afterSplit || sameRegion && r.Applied >= other.Applied) {
			has = append(has, keys)
			isAhead = isAhead || afterSplit || r.Applied > other.Last
		}
	}
	return plan.HasSpan(plan.Union(has), needed.Start, needed.End), isAhead
}

// tableDefinitions returns the keys that the definition of a table can have.
func tableDefinitions() plan.Span { return plan.SpanOfUserKeys(tidb.TableRange()) }

// schemaShowsDrop tells whether the schema of s lacks a table, and is not just older than it.
func (g *guard) schemaShowsDrop(s, owner *member, table int64, written mvcc.TS) bool {
	_, exists := s.tables[table]
	switch {
	case exists:
		return false
	case s.partialSchema, s.splitSchema != nil: // the definition may be unreadable, or elsewhere
		return false
	case s == owner:
		// The table was created before its rows were written. A schema that is complete up to then
		// has had the table.
		return len(s.tables) > 0 && g.hasSchemaUpTo(written)
	}
	return hasLaterTable(s.tables, table) // table ids ascend
}

// splitSchemaShowsDrop is schemaShowsDrop for a schema in several regions. The key of a definition
// has the id of its database, which the rows do not tell. So the stores together must have read all
// such keys. A later table proves nothing here: it may be in a region that is further ahead.
func (g *guard) splitSchemaShowsDrop(table int64, written mvcc.TS) bool {
	unread, hasTables := plan.DefinitionKeys(), false
	for _, s := range g.members {
		_, exists := s.tables[table]
		if exists && g.hasMissedDrop(s, table) {
			continue
		}
		if exists || s.partialSchema {
			return false
		}
		if s.splitSchema != nil {
			unread = plan.Outside(unread, s.splitSchema.Read)
			hasTables = hasTables || len(s.tables) > 0
		}
	}
	return hasTables && len(unread) == 0 && g.hasSchemaUpTo(written)
}

// fetchSchema returns the tables that a store knows, and keeps them in s.tables.
func (g *guard) fetchSchema(ctx context.Context, s *member) (map[int64]plan.TableName, error) {
	if s.tables != nil {
		return s.tables, nil
	}
	s.tables = map[int64]plan.TableName{}
	schema, err := Tables.Of(ctx, s.Store, ask.None{})
	s.partialSchema, s.splitSchema = schema.Partial, schema.Split
	definitions := tableDefinitions()
	for i, r := range s.Replicas {
		if _, overlaps := definitions.Cut(r.Region.StartKey, r.Region.EndKey); overlaps {
			s.schemaReplicas = append(s.schemaReplicas, &s.Replicas[i])
		}
	}
	for _, t := range schema.Tables {
		s.tables[t.ID] = t
	}
	return s.tables, err
}

// hasSchemaUpTo tells whether the stores have all changes of the schema up to the time t. The
// plan's loss statement must call the keys of the schema complete, or miss only writes after t.
func (g *guard) hasSchemaUpTo(t mvcc.TS) bool {
	if g.Plan == nil || g.Plan.Losses == nil {
		return false
	}
	definitions := tableDefinitions()
	for key := definitions.Start; ; {
		r := g.Plan.Losses.At(key)
		if r == nil || r.Fate != plan.FateComplete && r.Since < t {
			return false
		}
		if plan.CompareEnds(r.End, definitions.End) >= 0 {
			return true
		}
		key = r.End
	}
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
