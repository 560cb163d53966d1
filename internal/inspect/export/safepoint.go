package export

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
	"github.com/tikv-repair/tikv-repair/tidb/catalog"
)

// This file finds out whether GC may have deleted versions that a read needs. TiDB saves the safe
// point in mysql.tidb, PD has it too, and the operator can state it. If none of them is certain,
// the traces of GC in the files of the stores decide.

// SafePoint is the knowledge of the GC safe point.
type SafePoint struct {
	// TS is the highest safe point that any source has; 0: none.
	TS mvcc.TS
	// Found: a source has the safe point, or knows that GC has never run.
	Found bool
	// Certain: that source is up to date, so GC has not gone beyond TS.
	Certain bool
	// PDIsSilent: the cluster runs, and its PD has not answered. Any client of PD can raise the
	// safe point, so the records and the settings of TiDB then prove nothing.
	PDIsSilent bool
}

// And joins the knowledge of two sources.
func (s SafePoint) And(o SafePoint) SafePoint {
	return SafePoint{max(s.TS, o.TS), s.Found || o.Found, s.Certain || o.Certain,
		s.PDIsSilent || o.PDIsSilent}
}

// SafePointOfPD returns what PD knows of GC on some stores. e may be nil. A directory of PD can be
// older than the stores. Then they have commits after its last timestamp.
func SafePointOfPD(e *pd.Evidence, isSilent bool, stores *cluster.Cluster) SafePoint {
	if e == nil || e.ClusterID != stores.ID {
		return SafePoint{PDIsSilent: isSilent}
	}
	newest, _ := stores.Newest()
	isCurrent := e.SafePointKnown && e.TSOFloor >= newest
	return SafePoint{TS: e.SafePoint.TS, Found: isCurrent, Certain: isCurrent, PDIsSilent: isSilent}
}

// SafePoint returns what all sources know. Its first call reads mysql.tidb, and sets c.collations.
func (c *Cluster) SafePoint(ctx context.Context) (SafePoint, error) {
	if c.savedSafePoint == nil {
		saved, err := c.readSafePoint(ctx)
		if err != nil {
			return c.known.SafePoint.And(saved), err
		}
		c.savedSafePoint = &saved
	}
	return c.known.SafePoint.And(*c.savedSafePoint), nil
}

// KnownSafePoint returns the safe point of PD, or that which Tables has found in mysql.tidb,
// whichever is higher; 0: none.
func (c *Cluster) KnownSafePoint() mvcc.TS {
	return max(c.known.SafePoint.TS, cmp.Or(c.savedSafePoint, new(SafePoint)).TS)
}

// doubtsOfGC covers the earliest time of the read, in some spans.
func (c *Cluster) doubtsOfGC(ctx context.Context, spans []cluster.Span) (all []Doubt, _ error) {
	t := cmp.Or(c.since, c.T)
	// GC deletes only the versions that a later commit has replaced.
	newest, isKnown := c.Newest()
	if t == mvcc.MaxTS || isKnown && t >= newest || !c.Raw.Versioned() {
		return nil, nil
	}
	sp, err := c.SafePoint(ctx)
	if err = errs.IgnoreUnreadable(err); err != nil {
		return nil, err
	}
	if sp.TS > t {
		return []Doubt{{Reason: beforeSafePoint, TS: sp.TS,
			What: fmt.Sprintf("the time is before the GC safe point %s = %s: rows that changed "+
				"before it may be missing", sp.TS, sp.TS.RFC3339()),
			Next: hint.Say("choose a time from the GC safe point on: %s", sp.TS)}}, nil
	}
	if sp.Certain || !sp.PDIsSilent && c.IsTooRecentForGC(t) {
		return nil, nil
	}
	traced, err := c.FindGCTraces(ctx, t, spans...)
	why, next := "no directory has the current GC safe point",
		"also pass the data directory of the stopped PD, or choose a later time"
	if sp.PDIsSilent {
		why, next = "the running cluster's PD has not told the GC safe point",
			"run the command again when PD answers"
	}
	for _, m := range traced {
		all = append(all, Doubt{Reason: unknownSafePoint, StoreID: m.StoreID,
			What: fmt.Sprintf("store %d: GC may have deleted rows of %s, and %s", m.StoreID,
				t.RFC3339(), why), Next: hint.Words(next)})
	}
	return all, err
}

// minGCLifeTime is how long TiDB keeps old versions at least: it takes no smaller
// tidb_gc_life_time.
const minGCLifeTime = 10 * time.Minute

// IsTooRecentForGC tells whether TiDB cannot have collected the versions of t yet: all stores run,
// and were read soon after t.
func (c *Cluster) IsTooRecentForGC(t mvcc.TS) bool {
	return len(c.tables) > 0 && !slices.ContainsFunc(c.Members, func(m *cluster.Member) bool {
		return m.AsOf.IsZero() || m.AsOf.Sub(t.Time()) >= minGCLifeTime
	})
}

// mayHaveRewoundSafePoint tells whether a rewind may have deleted a safe point above t from
// mysql.tidb. A rewind has checked the safe point only against its own time.
func (c *Cluster) mayHaveRewoundSafePoint(t mvcc.TS) bool {
	for _, m := range c.Members {
		for _, r := range m.Rewinds {
			if t < r.T && r.Until.Time().Sub(t.Time()) >= minGCLifeTime {
				return true
			}
		}
	}
	return false
}

// findVariablesTable returns the schema of mysql.tidb, whose rows have the names and values of
// variables; nil if no version of the schema has that table.
func (c *Cluster) findVariablesTable(ctx context.Context) (*tidb.TableInfo, error) {
	var found *tidb.TableInfo
	var schema catalog.Catalog
	schema.OnTable = func(t catalog.Table) error {
		// Users may have a table tidb, too.
		isOfSystem := strings.EqualFold(schema.Databases[t.DBID].Name, "mysql")
		if found == nil && isOfSystem && bytes.Contains(t.JSON, []byte(`"tidb"`)) {
			if info, err := t.Info(); err == nil && info.Name == tidb.VariablesTable {
				found = info
			}
		}
		return nil
	}
	add := func(key, value []byte) error {
		_ = schema.Add(catalog.ParseKey(key), value) // Tables reports one that does not decode
		return nil
	}
	databasesErr := c.eachVersion(ctx, mvcc.MaxTS, tidb.DatabaseRange, add)
	tablesErr := c.eachVersion(ctx, mvcc.MaxTS, tidb.TableRange, add)
	return found, errors.Join(databasesErr, tablesErr)
}

// readSafePoint returns the newest GC safe point that TiDB has saved in mysql.tidb. It reads all
// versions, so the table need not have existed at c.T.
func (c *Cluster) readSafePoint(ctx context.Context) (sp SafePoint, err error) {
	found, err := c.findVariablesTable(ctx)
	if err != nil || found == nil {
		return sp, err
	}
	rows := tidb.NewRows(found)
	lower, upper := tidb.RowRange(found.ID)
	bounds := func() ([]byte, []byte) { return lower, upper }
	err = c.eachVersion(ctx, mvcc.MaxTS, bounds, func(key, value []byte) error {
		// Find the row of the variable tikv_gc_safe_point, and in it the column that is a time.
		// Decoding errors are ignored: only the columns that were decoded count.
		values, _ := rows.Decode(key, value)
		c.noteCollation(values)
		if !slices.ContainsFunc(values, func(v tidb.Value) bool {
			return string(v.Data) == tidb.SafePointVariable
		}) {
			return nil
		}
		for _, v := range values {
			if at, err := tidb.ParseSafePoint(string(v.Data)); err == nil {
				sp.TS = max(sp.TS, at)
			}
		}
		return nil
	})
	span := c.span(lower, upper)
	c.consulted = append(c.consulted, span)
	sp.Found = err == nil && !c.hasAbsentKeys(span)
	sp.Certain = sp.Found && !c.known.SafePoint.PDIsSilent &&
		len(c.Unresolved().Flaws(span)) == 0 &&
		!c.mayHaveRewoundSafePoint(cmp.Or(c.since, c.T))
	return sp, err
}
