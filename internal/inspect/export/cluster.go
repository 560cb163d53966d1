// Package export writes the rows of a cluster: the tables of TiDB as SQL or CSV, other data as keys
// and values, and the statements that take changes back. It changes nothing in the stores.
package export

import (
	"context"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// Cluster reads the rows of a cluster at one timestamp (a cluster.Snapshot) as the tables of TiDB.
//
// After Open, call Keyspace if the tables are in a keyspace. Then load the schema: Tables reads it
// from the stores, and Given takes it from the operator. Lower, Upper and Where limit the rows that
// later calls read.
type Cluster struct {
	*cluster.Snapshot

	// Lower and Upper bound the user keys of the rows; nil: no bound.
	Lower, Upper []byte
	// Zone is the time zone in which the applications have written; nil: UTC. See UseZone.
	Zone *time.Location

	// handles is the range of rows that Where has set.
	handles tidb.Handles
	// prefix begins all user keys of the keyspace that Keyspace has chosen; nil: no keyspace.
	prefix []byte
	// Tables sets the next fields from the schema. policies has the statements that create the
	// placement policies, by name.
	databases  []tidb.Database
	policies   map[string]string
	statistics *tidb.TableInfo  // of mysql.stats_meta
	tables     map[int64]*Table // by id
	// schemaGiven is true after Given has filled tables from the operator's statements.
	schemaGiven bool
	// collations is TiDB's new_collation_enabled: "True", "False", or "" if it is not known.
	// noteCollation sets it while Tables reads the GC safe point.
	collations string
	// only has the transactions to which Only or Select has limited a diff; nil: all.
	only *filter
	// otherKeys are the ranges that AddOtherKeys has added.
	otherKeys []cluster.Span

	// Judge takes the remaining fields into account. since is the beginning of the period that
	// Since has set; 0: only the rows at T are read.
	known Known
	since mvcc.TS
	// savedSafePoint is that of mysql.tidb; nil until SafePoint has read it.
	savedSafePoint *SafePoint
	// unread names the parts of the schema that do not decode.
	unread []string
	// mayLackTables: Given has found no rows for a partition.
	mayLackTables bool
	// omitted has the rows of the tables and partitions that Comparable has left out.
	omitted []cluster.Span
	// consulted has the keys beside the schema that have influenced the output without being in it.
	consulted []cluster.Span
	// noted has the doubts that reads have found, and isNoted their keys.
	noted   []Doubt
	isNoted map[doubtKey]bool
}

// Known is what a command has found out before it reads rows.
type Known struct {
	// SafePoint is from PD, or from the operator.
	SafePoint SafePoint
	Doubts    []Doubt
}

// Stores are the opened stores of a cluster.
type Stores struct {
	*cluster.Cluster
	Known Known
}

// Since tells Judge that the output depends on the versions from t on, and not only on those at T.
// Call it before Tables.
func (c *Cluster) Since(t mvcc.TS) { c.since = t }

// Follows is Since for a comparison with an earlier view, whose schema counts too.
func (c *Cluster) Follows(from *Cluster) {
	c.since, c.savedSafePoint = from.T, from.savedSafePoint
	c.consulted = append(c.consulted, from.consulted...)
	c.unread = slices.Compact(slices.Sorted(slices.Values(slices.Concat(from.unread, c.unread))))
}

// Open prepares to read a cluster at t.
func Open(ctx context.Context, stores Stores, t mvcc.TS) (*Cluster, error) {
	s, err := stores.At(ctx, t)
	if err != nil {
		return nil, err
	}
	return &Cluster{Snapshot: s, known: stores.Known}, nil
}

// SchemaSpans returns the keys of the schemas of all keyspaces that damage does not hide.
func SchemaSpans(ctx context.Context, s *cluster.Snapshot) ([]cluster.Span, error) {
	view := &Cluster{Snapshot: s}
	spans := view.schemaSpans()
	keyspaces, err := view.Keyspaces(ctx)
	for _, id := range keyspaces {
		view.Keyspace(uint32(id))
		spans = append(spans, view.schemaSpans()...)
	}
	return spans, errs.IgnoreUnreadable(err)
}

// Where limits the rows by their integer handle, or by the first column of a clustered primary key.
// handles is a range such as 100..200, with both ends included; "" sets no limit.
func (c *Cluster) Where(handles string) (err error) {
	if handles != "" {
		c.handles, err = tidb.ParseHandles(handles)
	}
	return err
}

// All returns the tables that Tables has read, sorted by name.
func (c *Cluster) All() []*Table {
	return slices.SortedFunc(maps.Values(c.tables), compareNames)
}

// span returns the span between two keys of the keyspace.
func (c *Cluster) span(lower, upper []byte) cluster.Span {
	return c.Span(slices.Concat(c.prefix, lower), slices.Concat(c.prefix, upper))
}

// Keyspace chooses the keyspace of API V2 to read. By default, c reads the tables outside of all
// keyspaces.
func (c *Cluster) Keyspace(id uint32) { c.prefix = mvcc.KeyspacePrefix(id) }

// keyspaceOf returns the id of the keyspace with which a user key of API V2 begins.
func keyspaceOf(user []byte) uint32 {
	const hasKeyspaces = true
	return *mvcc.DescribeKey(user, hasKeyspaces).KeyspaceID
}

// Keyspaces returns the ids of the keyspaces that have databases. It looks only at keyspaces in
// which a region begins.
func (c *Cluster) Keyspaces(ctx context.Context) (ids []uint64, err error) {
	seen := map[uint32]bool{}
	for _, m := range c.Members {
		for _, r := range m.Replicas {
			if key, err := mvcc.UserKey(r.Span().Start); err == nil && mvcc.IsTxnV2Key(key) {
				seen[keyspaceOf(key)] = true
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(seen)) {
		space := Cluster{Snapshot: c.Snapshot, prefix: mvcc.KeyspacePrefix(id)}
		hasDatabases, err := c.findAnyRow(ctx, space.span(tidb.DatabaseRange()))
		if err != nil {
			return nil, err
		}
		if hasDatabases {
			ids = append(ids, uint64(id))
		}
	}
	return ids, nil
}

// findAnyRow tells whether the stores have a row in a span.
func (c *Cluster) findAnyRow(ctx context.Context, s cluster.Span) (found bool, err error) {
	const limit = 1
	err = c.Rows(ctx, s, limit, func(*cluster.Row) error { found = true; return nil })
	if !found {
		c.consulted = append(c.consulted, s)
	}
	return found, err
}

// selection is the keys that a command reads.
type selection struct {
	// spans are the ranges to read. A table can have several, as for its partitions.
	spans []cluster.Span
	// tables has the table of each span, and ids the id under which its rows are stored. Without
	// tables, they are nil and 0.
	tables []*Table
	ids    []int64
}

// addKeys adds spans that belong to no table.
func (s *selection) addKeys(spans []cluster.Span) {
	for _, span := range spans {
		s.spans, s.tables, s.ids = append(s.spans, span), append(s.tables, nil), append(s.ids, 0)
	}
}

// selectRows returns the key ranges of the tables' rows, within Lower, Upper and the bounds of
// Where. If tables is nil, it returns pairSpans, or only the other keys after AddOtherKeys.
func (c *Cluster) selectRows(tables []*Table) (out selection, err error) {
	switch {
	case tables == nil && c.otherKeys != nil:
		out.addKeys(c.otherKeys)
	case tables == nil:
		out.addKeys(c.pairSpans())
	}
	bounds := c.Span(c.Lower, c.Upper)
	for _, t := range tables {
		if !t.Info.HasRows() {
			continue
		}
		for _, id := range t.Info.RowIDs() {
			ranges, err := t.Info.RowRanges(id, c.handles)
			if err != nil {
				return out, &errs.Error{Class: errs.ErrUsage, Op: "find the rows of " + t.Name(),
					Reason: err.Error(),
					Advice: hint.Say("specify bounds that match the key; or user keys with " +
						"`--from KEY --to KEY`")}
			}
			for _, r := range ranges {
				lower, upper := r[0], r[1]
				if s := c.span(lower, upper).Within(bounds); !s.Empty() {
					out.spans, out.tables = append(out.spans, s), append(out.tables, t)
					out.ids = append(out.ids, id)
				}
			}
		}
	}
	return out, nil
}

// sourceHash identifies the input of a dump: the stores, the bounds, any given schema, and the zone
// if a table needs one. A later run may keep the finished files only if its hash is the same.
func (c *Cluster) sourceHash(tables []*Table) string {
	h := fnv.New64a()
	fmt.Fprintf(h, "%x %x %x %q %x", c.prefix, c.Lower, c.Upper, c.handles, c.Source())
	if slices.ContainsFunc(slices.Concat(c.All(), tables), func(t *Table) bool {
		return c.zoneFor(t) != nil
	}) {
		fmt.Fprint(h, " ", c.Zone)
	}
	if c.schemaGiven { // the same rows give other values with other statements
		for _, id := range slices.Sorted(maps.Keys(c.tables)) {
			t := c.tables[id]
			fmt.Fprintf(h, " %d %q %q %v", id, t.DB.Name, t.givenCreate, t.Info.Partition)
			for _, col := range t.Info.Columns {
				fmt.Fprintf(h, " %d %q %q", col.ID, col.OriginDefault, col.OriginDefaultBit)
			}
		}
	}
	return fmt.Sprintf("%016x", h.Sum64())
}

// threadsFor returns how many threads can read and format the chunks. The rows that they format may
// take a quarter of the memory.
func (c *Cluster) threadsFor(ctx context.Context, chunks []cluster.Chunk, o Options) (int, error) {
	// A thread holds a row as it has arrived, and up to four times as text of twice its size.
	const copies = 9
	threads, row, err := c.Threads(ctx, min(o.Threads, len(chunks)), cluster.SpansByStore(chunks))
	if o.Memory > 0 && row > 0 {
		threads = int(max(1, min(int64(threads), o.Memory/4/copies/row)))
	}
	return threads, err
}

// readInParallel reads chunks with several threads, and calls do for each chunk. Thread n of N gets
// the chunks n, n+N, and so on, so that each thread needs only one call to each store.
func (c *Cluster) readInParallel(ctx context.Context, chunks []cluster.Chunk, threads int,
	do func(ctx context.Context, chunk int, r *cluster.Reader) error) error {
	g, ctx := fsys.NewGroup(ctx)
	for thread := range min(threads, len(chunks)) {
		g.Go(func() error {
			var mine []cluster.Chunk
			for i := thread; i < len(chunks); i += threads {
				mine = append(mine, chunks[i])
			}
			r := c.Read(ctx, mine)
			defer r.Close()
			for i := thread; i < len(chunks); i += threads {
				if err := do(ctx, i, r); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return g.Wait()
}
