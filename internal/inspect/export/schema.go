package export

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
	"github.com/tikv-repair/tikv-repair/tidb/catalog"
)

// Table is one table, view or sequence of a cluster.
type Table struct {
	DB   tidb.Database
	Info *tidb.TableInfo
	// Last is the last number that was given out, of AUTO_INCREMENT, AUTO_RANDOM or a sequence. It
	// is nil if nobody knows.
	Last *int64
	// Aliases are the names that the table has had, as Dropped and Former have found them.
	Aliases []string

	givenCreate string // the statement that makes the table, if the schema of the cluster is lost
}

// Name returns "database.table", without quotes.
func (t *Table) Name() string { return t.DB.Name + "." + string(t.Info.Name) }

// Tables reads TiDB's schema at the time c.T, and returns its tables, sorted by name. unread has a
// message for each database, table or counter that cannot be read or decoded.
//
// It also fills c.tables, c.policies and c.statistics for later calls.
func (c *Cluster) Tables(ctx context.Context) (out []*Table, unread []string, err error) {
	type counter struct {
		kind string
		id   int64
	}
	counters := map[counter]*int64{}
	counterErrs := map[counter]error{}
	var schema catalog.Catalog
	schema.OnTable = func(t catalog.Table) error {
		db, exists := schema.Databases[t.DBID]
		if !exists {
			return nil
		}
		info, err := t.Info()
		if err == nil && info.State == tidb.Public { // else a DDL job is creating or dropping it
			out = append(out, &Table{DB: db, Info: info})
		}
		return err
	}
	schema.OnCounter = func(k catalog.Key, n int64) {
		// A table that has moved to another database can have a counter in both.
		if other := counters[counter{k.Counter, k.TableID}]; other == nil ||
			uint64(n) > uint64(*other) {
			counters[counter{k.Counter, k.TableID}] = &n
		}
	}
	add := func(key, value []byte, err error) {
		k := catalog.ParseKey(key)
		if err == nil {
			err = schema.Add(k, value)
		}
		switch db, exists := schema.Databases[k.DBID]; {
		case err == nil:
		case k.Kind == catalog.KindDatabase:
			unread = append(unread, fmt.Sprintf("database %d: %v", k.DBID, err))
		case k.Kind == catalog.KindTable && exists:
			unread = append(unread, fmt.Sprintf("table %d of %s: %v", k.TableID, db.Name, err))
		case k.Kind == catalog.KindCounter:
			counterErrs[counter{k.Counter, k.TableID}] = err
		}
	}
	for _, keys := range []func() (_, _ []byte){tidb.DatabaseRange, tidb.TableRange} {
		if err := c.readSchemaKeys(ctx, keys, add); err != nil {
			return nil, nil, err
		}
	}
	policiesErr := c.readPolicies(ctx)
	c.databases, c.tables = slices.Collect(maps.Values(schema.Databases)), map[int64]*Table{}
	for _, t := range out {
		c.tables[t.Info.ID] = t
		if strings.EqualFold(t.Name(), "mysql.stats_meta") {
			c.statistics = t.Info
		}
		if q := t.Info.Sequence; q != nil {
			rounds := counters[counter{tidb.CycleCounter, t.Info.ID}]
			q.Cycled = rounds != nil && *rounds > 0
		}
		for _, k := range countersOf(t.Info) {
			if err := counterErrs[counter{k, t.Info.ID}]; err != nil {
				unread = append(unread, fmt.Sprintf("the counter of %s: %v", t.Name(), err))
				break
			}
			if t.Last = counters[counter{k, t.Info.ID}]; t.Last != nil {
				break
			}
		}
	}
	slices.SortFunc(out, compareNames)
	c.unread = append(c.unread, unread...)
	if policiesErr != nil || c.T == mvcc.MaxTS {
		return out, unread, policiesErr
	}
	_, err = c.SafePoint(ctx) // sets c.collations
	return out, unread, err
}

// readPolicies sets c.policies. It skips the placement policies that cannot be read or decoded.
func (c *Cluster) readPolicies(ctx context.Context) error {
	c.policies = map[string]string{}
	return c.readSchemaKeys(ctx, tidb.PolicyRange, func(_, value []byte, readErr error) {
		if name, create, err := tidb.ParsePolicy(value); readErr == nil && err == nil {
			c.policies[name] = create
		}
	})
}

// countersOf names the counters that may have the last number of a table, the best one first. The
// names are those in TiDB's meta keys: SID for a sequence, TARID for AUTO_RANDOM, and IID or TID
// for AUTO_INCREMENT.
func countersOf(t *tidb.TableInfo) []string {
	switch {
	case t.Sequence != nil:
		return []string{"SID"}
	case t.AutoRandomBits > 0:
		return []string{"TARID"}
	}
	if slices.ContainsFunc(t.AutoIDs(), func(id tidb.AutoID) bool { return id.Apart }) {
		return []string{"IID", "TID"} // TID counts the hidden row ids
	}
	return []string{"TID"} // after a rename, there can be an IID of 0
}

func compareNames(a, b *Table) int {
	return cmp.Or(cmp.Compare(a.Name(), b.Name()), cmp.Compare(a.Info.ID, b.Info.ID))
}

// ErrNoSchema is the error if none of the stores has the keys of TiDB's schema.
var ErrNoSchema error = &errs.Error{Class: errs.ErrCorrupt, Op: "read the schema",
	Reason: "no directory has the region with the schema of all tables",
	Advice: hint.Say("pass the directories of more stores; if the region is lost, pass CREATE " +
		"TABLE statements with `--schema FILE`; or print keys and values: " +
		"`dump --format jsonl --at T DIR`")}

// readSchemaKeys calls fn for each key of a range of the schema.
func (c *Cluster) readSchemaKeys(ctx context.Context, bounds func() (lower, upper []byte),
	fn func(key, value []byte, err error)) error {
	lower, upper := bounds()
	if c.hasAbsentKeys(c.span(lower, upper)) {
		return ErrNoSchema
	}
	return c.read(ctx, lower, upper, noLimit, fn)
}

// noLimit makes Cluster.read read all rows.
const noLimit = 0

// read calls fn for the rows in [lower, upper), and passes limit on to cluster.Snapshot.Rows. fn
// gets an error for a value that cannot be read. The bounds, and the keys that fn gets, are user
// keys without the prefix of the keyspace.
func (c *Cluster) read(ctx context.Context, lower, upper []byte, limit int,
	fn func(key, value []byte, err error)) error {
	return c.Rows(ctx, c.span(lower, upper), limit, func(r *cluster.Row) error {
		fn(r.Key[min(len(c.prefix), len(r.Key)):], r.Value, r.Err)
		return nil
	})
}
