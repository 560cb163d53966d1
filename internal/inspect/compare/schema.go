package compare

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Each store deletes the rows of a dropped table by itself, so healthy replicas can differ in them.
// The comparison ignores what a replica lacks there. A table counts as dropped if TiDB's schema
// lacks it. But the schema is stored in a region, too, and the replica from which it is read may be
// wrong.

// Schema knows the tables that exist.
type Schema interface {
	// Dropped tells whether a user key belongs to a table or an index that does not exist any more.
	// TiKV deletes such keys on each store by itself, and not through the raft log.
	Dropped(user []byte) bool
	// Describe names the table and the row of a user key, and the columns of each stored value.
	Describe(user []byte, stored [][]byte) (table, row string, columns []string)
	// Recoverable tells whether GC has yet to reach the drop of a key. safePoint is mvcc.MaxTS if
	// it is not known.
	Recoverable(user []byte, safePoint mvcc.TS) bool
}

// readSchema loads c.schema, unless it is loaded already or known to be unavailable (NoSchema). It
// reads the schema at the time of the comparison, Options.At. If GC may have deleted versions of
// that time, it reads the newest schema.
func (c *comparison) readSchema(ctx context.Context) (err error) {
	if c.schema == nil && !c.out.NoSchema && c.options.Schema != nil {
		at := c.options.until()
		if c.isReadBelowGC() {
			at = mvcc.MaxTS
		}
		c.schema, err = c.options.Schema(ctx, at, c.wrongSchemas)
	}
	c.out.NoSchema = c.schema == nil
	return err
}

// checkSchema makes sure that no key was ignored because of a wrong schema. Call it after all
// regions are compared: c.out.Regions[i] must be the result for regions[i].
//
// For example, the schema was read from store 1, which has lost the record of table 42. The table
// seemed dropped, so its differences were ignored. But the comparison of the schema's own region
// shows that store 1 contradicts the majority. checkSchema then compares the regions with ignored
// keys again, with a schema from another replica.
//
// If the replicas of the schema differ and have no majority, the second comparison does not trust
// the schema, and the result does not include it.
func (c *comparison) checkSchema(ctx context.Context, regions []*group) error {
	withDropped := map[*group]bool{}
	for i, g := range regions {
		r := &c.out.Regions[i]
		if r.Dropped > 0 {
			withDropped[g] = true
		}
		if slices.ContainsFunc(r.Disputed, hasSchemaKeys) {
			c.noteWrongSchemas(r)
		}
	}
	if len(withDropped) == 0 {
		return nil
	}
	if len(c.wrongSchemas) > 0 || c.disputedSchema {
		c.schema = nil // readSchema loads it again, and avoids the replicas in c.wrongSchemas
		if err := c.compareAgain(ctx, regions, withDropped); err != nil {
			return err
		}
	}
	if !c.disputedSchema {
		c.out.Schema = c.schema
	}
	return nil
}

func hasSchemaKeys(s keyrange.Span) bool {
	return keyrange.Overlaps(s.Start, s.End, keyrange.SchemaSpan.Start, keyrange.SchemaSpan.End)
}

// noteWrongSchemas records which replicas of r contradict the majority, and whether a majority is
// missing. r is the result for a region in which keys of the schema differ.
func (c *comparison) noteWrongSchemas(r *Region) {
	c.disputedSchema = c.disputedSchema || r.NoMajority
	for _, o := range r.Odd {
		c.wrongSchemas = append(c.wrongSchemas,
			report.RegionStore{Region: r.RegionID, Store: o.StoreID})
	}
}

// isDroppedIn tells whether a schema, which may be nil, has lacked the table or the index of a key
// since the safe point.
func (c *comparison) isDroppedIn(s Schema, mode scan.RawMode, dbKey []byte) bool {
	if s == nil || mode != scan.RawNone {
		return false
	}
	user := userKey(mode, dbKey)
	// A stale safe point leaves the horizon unknown, but GC has come at least that far.
	return s.Dropped(user) &&
		(!s.Recoverable(user, c.options.SafePoint) || !s.Recoverable(user, c.gcHorizon()))
}

// isDropped tells whether to ignore the key of b, because GC may have deleted it with its
// dropped table. All of this must hold:
//   - A schema has lacked the table or index since the safe point: the present one, unless it is
//     disputed, or the one from before the repair.
//   - The comparison is not at a time below the GC safe point. The schema of such a time is
//     unknown, so the table may have existed then.
//   - No replica has a write of the key after the safe point. GC deletes a table only when the safe
//     point has passed all its versions.
//
// A keyVersions has the records of one key in all replicas: b.records has an element for each
// replica.
func (t *regionDiff) isDropped(mode scan.RawMode, b *keyVersions) bool {
	c := t.c
	droppedNow := !c.disputedSchema && c.isDroppedIn(c.schema, mode, b.key)
	dropped := droppedNow || c.isDroppedIn(c.options.SchemaBefore, mode, b.key)
	if !dropped || c.isReadBelowGC() {
		return false
	}
	writtenAfterGC := func(k *keyRecords) bool { return k.lastWrite() > c.gcHorizon() }
	return !slices.ContainsFunc(b.records, writtenAfterGC)
}

// findContradiction is for a key that isDropped accepts. It limits b to the records that
// several replicas have, and returns its first dispute; nil if there is none.
//
// Without a current safe point, isDropped only assumes that GC has reached the drop. That explains
// a missing record, but GC changes none, and FLASHBACK TABLE may still bring a wrong one back. If
// GC has certainly reached the drop, nobody reads the key again, and the result is nil.
func (t *regionDiff) findContradiction(mode scan.RawMode, b *keyVersions) *dispute {
	reached, user := t.c.options.SafePoint, userKey(mode, b.key)
	if reached == mvcc.MaxTS {
		reached = 0
	}
	for _, s := range []Schema{t.c.schema, t.c.options.SchemaBefore} {
		if s != nil && s.Dropped(user) && !s.Recoverable(user, reached) {
			return nil
		}
	}
	b.onlyShared = true
	return b.firstDispute()
}
