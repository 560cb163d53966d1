package losscheck

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// TiDB's schema can be in several regions, and each of their replicas can lag or be damaged. This
// file joins the shares of all stores into one schema:
//   - A table exists if any store has its definition, unless that store has missed the drop.
//   - A missing definition counts only where its key was read. That key has the id of a database,
//     which the rows of the table do not tell. So all keys of definitions must have been read.

// schemaShare is the part of the schema that one store has.
type schemaShare struct {
	tables map[int64]report.TableName
	// replicas are the store's replicas that may have definitions of tables.
	replicas []Replica
	// read are the keys at which a missing definition is really missing from this store.
	read []keyrange.Span
	// inOneRegion: a single replica has the entire schema, so all of it is of one moment.
	inOneRegion bool
	// damaged: the store may have lost a definition, or its deletion.
	damaged bool
}

// newSchemaShare combines a store's answer to Tables with its live replicas.
func newSchemaShare(answer Schema, live []Replica, damaged bool) *schemaShare {
	s := &schemaShare{tables: map[int64]report.TableName{}, damaged: damaged}
	for _, t := range answer.Tables {
		s.tables[t.ID] = t
	}
	definitions := tableDefinitions()
	for _, r := range live {
		if _, overlaps := definitions.Cut(r.Region.StartKey, r.Region.EndKey); overlaps {
			s.replicas = append(s.replicas, r)
		}
	}
	isApplying := slices.ContainsFunc(s.replicas, func(r Replica) bool { return r.Applying })
	switch {
	case answer.Partial, isApplying:
		// Damage, or a half applied snapshot, may hide any definition.
	case answer.Split != nil:
		s.read = answer.Split.Read
	case len(s.tables) > 0 && slices.ContainsFunc(s.replicas, hasEntireSchema):
		// The replica must show it, because the lack of Split proves nothing.
		s.read, s.inOneRegion = report.DefinitionKeys(), true
	}
	return s
}

// tableDefinitions returns the keys that the definition of a table can have.
func tableDefinitions() keyrange.Span { return keyrange.SpanOfUserKeys(tidb.TableRange()) }

func hasEntireSchema(r Replica) bool {
	return coversSchema([]keyrange.Span{{Start: r.Region.StartKey, End: r.Region.EndKey}})
}

// coversSchema tells whether some spans have the definitions of all tables and databases.
func coversSchema(spans []keyrange.Span) bool {
	return len(keyrange.Outside(report.DefinitionKeys(), keyrange.Union(spans))) == 0
}

// compareWith tells whether s has read all definitions in the range of a replica, at least as new
// as there. isAhead means that s has applied entries which that replica lacks.
func (s *schemaShare) compareWith(other Replica) (hasRead, isAhead bool) {
	needed, _ := tableDefinitions().Cut(other.Region.StartKey, other.Region.EndKey)
	var current []keyrange.Span
	for _, r := range s.replicas {
		keys, overlaps := needed.Cut(r.Region.StartKey, r.Region.EndKey)
		sameRegion := r.Region.ID == other.Region.ID
		afterSplit := r.Region.Epoch.Version > other.Region.Epoch.Version
		if overlaps && (afterSplit || sameRegion && r.Applied >= other.Applied) {
			current = append(current, keys)
			isAhead = isAhead || afterSplit || r.Applied > other.Last
		}
	}
	hasRead = keyrange.HasSpan(s.read, needed.Start, needed.End) &&
		keyrange.HasSpan(keyrange.Union(current), needed.Start, needed.End)
	return hasRead, isAhead
}

// joinedSchema is TiDB's schema, as all stores together have it.
type joinedSchema struct {
	shares []*schemaShare
	// tables has the newest definition of each table and partition that exists, by id.
	tables map[int64]report.TableName
	// completeUpTo: the schema has seen the creation of all tables up to this time.
	completeUpTo mvcc.TS
	// lastID: it has also seen the creation of all tables up to this id.
	lastID int64
}

// firstReservedID is below the ids of TiDB's own tables, which count from the top.
const firstReservedID = 1 << 40

// joinSchema joins the shares of all stores. Their newest replicas have all changes of the schema
// up to the time survivedUpTo.
func joinSchema(shares []*schemaShare, survivedUpTo mvcc.TS) *joinedSchema {
	j := &joinedSchema{shares: shares, tables: map[int64]report.TableName{}}
	for _, s := range shares {
		// Table ids ascend, so a later table shows that the schema is new enough. But in a schema
		// of several regions, that table may just be in a region that is further ahead. And the
		// only replica of a schema may have lost a definition without a trace.
		showsOrder := s.inOneRegion && !s.damaged && len(shares) > 1
		for id, t := range s.tables {
			if t.CommitTS >= j.tables[id].CommitTS && !s.hasMissedDrop(id, shares) {
				j.tables[id] = t
			}
			if showsOrder && id < firstReservedID {
				j.lastID = max(j.lastID, id)
			}
		}
	}
	if len(j.tables) > 0 && haveReadNewest(shares) {
		j.completeUpTo = survivedUpTo
	}
	return j
}

// haveReadNewest tells whether the stores have read each key of the schema on its newest replica.
func haveReadNewest(shares []*schemaShare) bool {
	var read []keyrange.Span
	for _, s := range shares {
		read = append(read, s.read...)
		for _, r := range s.replicas {
			if readers, _ := findReaders(shares, r); len(readers) == 0 {
				return false
			}
		}
	}
	return coversSchema(read)
}

// findReaders returns the shares that have read the definitions in the range of r, at least as new
// as there. lags means that one of them is ahead of r.
func findReaders(shares []*schemaShare, r Replica) (readers []*schemaShare, lags bool) {
	for _, s := range shares {
		if hasRead, isAhead := s.compareWith(r); hasRead {
			readers, lags = append(readers, s), lags || isAhead
		}
	}
	return readers, lags
}

// hasMissedDrop tells whether s has the definition of a table only because it lags, or because
// damage has taken the deletion.
//
// The definition may be in any replica of s. So each of them needs two witnesses: stores that have
// read these keys, are no further behind, and lack the definition. One alone may have lost it. It
// is believed only if it shows no damage, and no second store has the definition.
func (s *schemaShare) hasMissedDrop(table int64, all []*schemaShare) bool {
	lacking := sharesWithout(table, all)
	isOnlyHolder := len(lacking) == len(all)-1
	hasCause := false
	for _, r := range s.replicas {
		witnesses, lags := findReaders(lacking, r)
		oneSuffices := len(witnesses) == 1 && isOnlyHolder && !witnesses[0].damaged
		if len(witnesses) < 2 && !oneSuffices {
			return false
		}
		hasCause = hasCause || lags || s.damaged
	}
	return hasCause
}

// sharesWithout returns the shares that lack the definition of a table.
func sharesWithout(table int64, all []*schemaShare) []*schemaShare {
	return slices.DeleteFunc(slices.Clone(all), func(s *schemaShare) bool {
		_, exists := s.tables[table]
		return exists
	})
}

// seemsDropped tells whether a table has been defined, but only on stores that lag behind one which
// lacks it. That is no proof: the store that is ahead may have lost the definition.
func (j *joinedSchema) seemsDropped(table int64) bool {
	lacking := sharesWithout(table, j.shares)
	for _, s := range j.shares {
		if slices.Contains(lacking, s) {
			continue
		}
		hasCause := false
		for _, r := range s.replicas { // the definition may be in any of them
			witnesses, lags := findReaders(lacking, r)
			if len(witnesses) == 0 {
				return false
			}
			hasCause = hasCause || lags
		}
		if !hasCause {
			return false
		}
	}
	return len(lacking) < len(j.shares)
}

// isDropped tells whether the schema lacks a table or an index, and is not just older than it.
// written is the newest commit of its rows.
func (j *joinedSchema) isDropped(ids space, written mvcc.TS) bool {
	if t, exists := j.tables[ids.table]; exists {
		return ids.isIndexMissingFrom(t.Indexes) && t.CommitTS > written
	}
	// The table was created before its rows were written.
	return j.completeUpTo != 0 && written <= j.completeUpTo || ids.table < j.lastID
}

func (s space) isIndexMissingFrom(indexes []int64) bool {
	return s.index != 0 && !slices.Contains(indexes, s.index)
}
