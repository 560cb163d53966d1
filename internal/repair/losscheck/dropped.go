package losscheck

import (
	"cmp"
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Each store destroys a dropped table or index by itself, outside of the raft log. So one replica
// can still have rows that all others lack. Only the schema shows that they are garbage.

// isDropped tells whether some rows belong to a dropped table or index, so that deleting them is no
// loss. written is their newest commit. If the schema does not show a drop, the result is false.
func (g *checker) isDropped(ctx context.Context, ids space, written mvcc.TS) (bool, error) {
	p := g.Plan
	if ids.table == 0 { // rows outside of tables are never dropped
		return false, nil
	}
	// In a rewind, GC may have gone beyond T, and deleted the definition of a table that existed
	// then. A missing definition then proves nothing.
	if p != nil && p.ToTS != 0 && p.MayBeCollected() {
		return false, nil
	}
	if p != nil && slices.Contains(p.Recoverable, ids.table) {
		return false, nil
	}
	if p != nil && p.SameRows != nil && len(p.SameRows.Tables) > 0 {
		schemaAtT := p.SameRows.Tables // only the plan of a rewind has it
		indexes, exists := schemaAtT[ids.table]
		return !exists || ids.isIndexMissingFrom(indexes), nil
	}
	if err := g.fetchSchema(ctx); err != nil {
		return false, err
	}
	return g.schema.isDropped(ids, written), nil
}

// seemsDropped tells whether the schema that isDropped has fetched hints at the drop of a table.
// Its rows are then a possible loss, and no certain one. A rewind may go before that drop.
func (g *checker) seemsDropped(table int64) bool {
	rewinds := g.Plan != nil && g.Plan.ToTS != 0
	return !rewinds && g.schema != nil && g.schema.seemsDropped(table)
}

// fetchSchema sets g.schema and g.names, unless an earlier call has done so. After an error it
// still asks the other stores for their names, and returns the first error.
func (g *checker) fetchSchema(ctx context.Context) (firstErr error) {
	if g.schema != nil {
		return nil
	}
	var shares []*schemaShare
	for _, s := range g.members {
		answer, err := Tables.Of(ctx, s.Store, rpc.Empty{})
		if err != nil {
			firstErr, answer.Partial = cmp.Or(firstErr, err), true
		}
		g.names.AddSchema(&report.SchemaReport{StoreID: s.StoreID, Tables: answer.Tables,
			Split: answer.Split})
		// Most stores of a large cluster have no part of the schema.
		share := newSchemaShare(answer, s.Replicas, g.isDamaged(s))
		if len(share.tables)+len(share.replicas)+len(share.read) > 0 {
			shares = append(shares, share)
		}
	}
	g.schema = joinSchema(shares, g.schemaSurvivedUpTo())
	return firstErr
}

// schemaSurvivedUpTo returns the time up to which the plan's loss statement misses no write to the
// definitions of tables. It is 0 if that is not known.
func (g *checker) schemaSurvivedUpTo() mvcc.TS {
	if g.Plan == nil || g.Plan.Losses == nil {
		return 0
	}
	definitions, upTo := tableDefinitions(), mvcc.MaxTS
	for key := definitions.Start; ; {
		r := g.Plan.Losses.At(key)
		if r == nil {
			return 0
		}
		isAfterT := g.Plan.ToTS != 0 && r.Since >= g.Plan.ToTS
		if r.Fate != plan.FateComplete && !isAfterT {
			upTo = min(upTo, r.Since)
		}
		if keyrange.CompareEnds(r.End, definitions.End) >= 0 {
			return upTo
		}
		key = r.End
	}
}
