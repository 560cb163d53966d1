package export

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/cluster"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/internal/schema/catalog"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// Table is one table, view or sequence of a cluster.
type Table struct {
	DB   tidb.Database
	Info *tidb.TableInfo
	// Last is the last number that was given out, of AUTO_INCREMENT, AUTO_RANDOM or a sequence. It
	// is nil if nobody knows.
	Last *int64

	givenCreate string // the statement that makes the table, if the schema of the cluster is lost
}

// Name returns "database.table", without quotes.
func (t *Table) Name() string { return t.DB.Name + "." + string(t.Info.Name) }

// Tables reads TiDB's schema at the time c.T, and returns its tables, sorted by name. unread has a
// message for each database, table or counter that cannot be read or decoded.
//
// It also fills c.tables, c.policies and c.statistics for later calls. If GC has passed c.T, rows
// may be missing, and Tables sets c.Collected to the safe point.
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
			rounds := counters[counter{"SequenceCycle", t.Info.ID}]
			q.Cycled = rounds != nil && *rounds > 0
		}
		for _, k := range countersOf(t.Info) {
			if err := counterErrs[counter{k, t.Info.ID}]; err != nil {
				unread = append(unread, fmt.Sprintf("the counter of %s: %v", t.Name(), err))
				break
			}
			t.Last = counters[counter{k, t.Info.ID}]
			if t.Last != nil {
				break
			}
		}
	}
	slices.SortFunc(out, compareNames)
	if policiesErr != nil {
		return out, unread, policiesErr
	}
	if c.T == mvcc.MaxTS {
		return out, unread, nil
	}
	// For a read of the past, find out whether GC has passed that time.
	sp, err := c.readSafePoint(ctx)
	if sp > c.T {
		c.Collected = sp
	}
	return out, unread, err
}

// readPolicies sets c.policies. It skips the placement policies that cannot be read or decoded.
func (c *Cluster) readPolicies(ctx context.Context) error {
	c.policies = map[string]string{}
	return c.readSchemaKeys(ctx, tidb.PolicyRange, func(_, value []byte, readErr error) {
		if readErr != nil {
			return
		}
		if name, create, err := tidb.ParsePolicy(value); err == nil {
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
var ErrNoSchema error = &base.Error{Class: base.ErrCorrupt, Op: "read the schema",
	Reason: "no directory has the region with the schema of all tables",
	Advice: advice.Say("pass the directories of more stores; if the region is lost, pass CREATE " +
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
	err := c.readAllVersions(ctx, mvcc.MaxTS, &schema)
	return found, err
}

// readSafePoint returns the newest GC safe point that TiDB has saved in mysql.tidb; 0: none is
// known. It reads all versions, so the table need not have existed at c.T. It sets c.Blind if the
// table or some of its rows are missing. It also sets c.collations.
func (c *Cluster) readSafePoint(ctx context.Context) (sp mvcc.TS, err error) {
	found, err := c.findVariablesTable(ctx)
	if err != nil || found == nil {
		c.Blind = true
		return 0, err
	}
	rows := tidb.NewRows(found)
	lower, upper := tidb.RowRange(found.ID)
	bounds := func() ([]byte, []byte) { return lower, upper }
	c.Blind = c.hasAbsentKeys(c.span(lower, upper))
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
				sp = max(sp, at)
			}
		}
		return nil
	})
	return sp, err
}
