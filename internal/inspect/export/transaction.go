package export

import (
	"context"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	txns "github.com/tikv-repair/tikv-repair/internal/inspect/selection"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// History counts the versions that committed in (since, until] in the rows of the tables; without
// tables, in all keys from Lower to Upper. GC may have deleted some of them.
func (c *Cluster) History(ctx context.Context, since, until mvcc.TS, tables []*Table, buckets,
	largest int) (*cluster.History, error) {
	in, err := c.selectWrites(tables)
	if err != nil {
		return nil, err
	}
	return c.Snapshot.History(ctx, in.spans, in.ids,
		cluster.Window{After: since, Until: until, Locks: true}, buckets, largest)
}

// One is a single transaction, as Find returns it.
type One struct {
	Start, Commit mvcc.TS

	keys  cluster.Span // has all its keys that the stores have
	isRaw bool
	// systemIDs has the ids under which it has written rows of TiDB's own tables.
	systemIDs map[int64]bool
}

// Find returns the transaction that began or committed at ts, from what it wrote in the tables.
// withSystem adds TiDB's own tables, such as those of the accounts.
func (c *Cluster) Find(ctx context.Context, ts mvcc.TS, tables []*Table, withSystem bool) (*One,
	error) {
	var system []*Table
	if withSystem && tables != nil {
		system = slices.DeleteFunc(c.All(), func(t *Table) bool { return !t.isOfSystem() })
		tables = slices.Concat(tables, system)
	}
	in, err := c.selectWrites(tables)
	if err != nil {
		return nil, err
	}
	// The commit may be after c.T, and only in locks. So decide the locks for the newest time.
	newest, err := c.At(ctx, mvcc.MaxTS)
	if err != nil {
		return nil, err
	}
	const buckets = 1            // only the list of transactions matters
	const maxTransactions = 1000 // with one commit timestamp
	window := cluster.Window{After: ts - 1, Until: mvcc.MaxTS, Txn: ts, Locks: true, NoValues: true}
	h, err := newest.History(ctx, in.spans, in.ids, window, buckets, maxTransactions)
	if err != nil {
		return nil, err
	}
	// TiDB writes its own tables all the time, so such a transaction may share ts by chance.
	systemIDs := rowIDs(slices.Values(system))
	if others := slices.DeleteFunc(slices.Clone(h.Largest), func(t cluster.Transaction) bool {
		return !slices.ContainsFunc(t.Tables, func(id int64) bool { return !systemIDs[id] })
	}); len(others) > 0 {
		h.Largest = others
	}
	// h.Largest has the transactions that began or committed at ts. At most one began then, and
	// that one is meant. Otherwise, exactly one must have committed then.
	at := slices.IndexFunc(h.Largest, func(t cluster.Transaction) bool { return t.Start == ts })
	switch {
	case len(h.Largest) == 0:
		return nil, c.notFoundError(ts, in)
	case at < 0 && len(h.Largest) > 1:
		return nil, &errs.Error{Class: errs.ErrUsage, Op: "find the transaction",
			Reason: fmt.Sprintf("%d transactions committed at %s", len(h.Largest), ts),
			Advice: hint.Words("name one by its start, which the command history shows")}
	}
	t := h.Largest[max(at, 0)]
	first, _ := hex.DecodeString(t.FirstKey)
	last, _ := hex.DecodeString(t.LastKey)
	afterLast := append(last, 0)
	maps.DeleteFunc(systemIDs,
		func(id int64, _ bool) bool { return !slices.Contains(t.Tables, id) })
	isRaw := c.Raw == scan.RawV2 && mvcc.IsRawV2Key(first)
	return &One{t.Start, t.Commit, c.Span(first, afterLast), isRaw, systemIDs}, nil
}

func (t *Table) isOfSystem() bool { return report.SystemDB(t.DB.Name) }

// SystemTables returns those of TiDB's own tables in a view that the transaction has written.
func (o *One) SystemTables(c *Cluster) []*Table {
	return slices.DeleteFunc(c.All(), func(t *Table) bool {
		return !slices.ContainsFunc(t.Info.RowIDs(), func(id int64) bool { return o.systemIDs[id] })
	})
}

func (c *Cluster) notFoundError(ts mvcc.TS, in selection) error {
	err := &errs.Error{Class: errs.ErrUsage, Op: "find the transaction",
		Reason: fmt.Sprintf("no transaction that began or committed at %s has written rows of "+
			"these tables or keys", ts),
		Advice: hint.Say("`history --since T1 --until T2 DIR…` lists the largest transactions")}
	if c.hasAbsentKeys(in.spans...) {
		err.Class, err.Advice = errs.ErrCorrupt, hint.Say("pass the directories of more stores")
		err.Reason += ", as far as these directories have them"
	}
	return err
}

// filter limits a diff to some transactions.
type filter struct {
	has  func(start, commit mvcc.TS) bool
	keys cluster.Span // has all keys that they have written
	// isRaw marks a write of RawKV, which has no versions of transactions. Its time selects it.
	isRaw bool
}

// within returns the parts of the spans in which the transactions may have written.
func (f *filter) within(spans []cluster.Span) (out []cluster.Span) {
	for _, s := range spans {
		out = append(out, s.Within(f.keys))
	}
	return out
}

// Only makes a diff leave out the rows of all other transactions. Incomplete still looks at all
// rows: the transaction may have written in ranges that are absent.
func (c *Cluster) Only(one *One) {
	c.only = &filter{keys: one.keys, isRaw: one.isRaw,
		has: func(start, _ mvcc.TS) bool { return start == one.Start }}
}

// Select is Only for the transactions of --include and --exclude. It fails if one of their values
// matches no write to the tables since an earlier view. Call it after Comparable.
func (c *Cluster) Select(ctx context.Context, from *Cluster, tables []*Table,
	s *txns.Selection) error {
	c.only = &filter{has: s.Has, keys: c.Span(nil, nil)}
	in, err := c.selectWrites(tables)
	if err != nil {
		return err
	}
	err = c.eachWrite(ctx, from.T, keyrange.NonEmptyUnion(in.spans),
		func(r *cluster.Row) { s.Has(r.StartTS, r.CommitTS) })
	if err != nil {
		return err
	}
	if err := s.CheckAllFound(); err != nil {
		return err
	}
	return c.excuseOmitted(ctx, from)
}

// excuseOmitted removes the doubts of Comparable, if the changes that it has left out are all those
// of transactions that are not selected. DDL removes rows by a write to the schema.
func (c *Cluster) excuseOmitted(ctx context.Context, from *Cluster) error {
	omitted := keyrange.NonEmptyUnion(c.omitted)
	if len(omitted) == 0 || len(c.Flaws(omitted...)) > 0 {
		return nil
	}
	var hasRows, hasDDL bool
	definitions := c.span(tidb.TableRange())
	err := c.eachWrite(ctx, from.T, append(omitted, definitions), func(r *cluster.Row) {
		if c.only.has(r.StartTS, r.CommitTS) {
			_, _, isDefinition := tidb.TableKey(r.Key[len(c.prefix):])
			hasDDL, hasRows = hasDDL || isDefinition, hasRows || !definitions.Has(c.Key(r.Key))
		}
	})
	c.noted = slices.DeleteFunc(c.noted, func(d Doubt) bool {
		return d.Reason == omittedTable && !hasRows &&
			(!hasDDL || c.rowIDsAtBothTimes(from, d.table.Info.ID).only[earlier] == nil)
	})
	return err
}

// findWriters returns the start_ts of the transactions that committed in (since, T], and wrote rows
// of the tables. They must pass c.only.
func (c *Cluster) findWriters(ctx context.Context, since mvcc.TS,
	tables []*Table) (map[mvcc.TS]bool, error) {
	in, err := c.selectRows(tables)
	if err != nil {
		return nil, err
	}
	all := map[mvcc.TS]bool{}
	return all, c.eachWrite(ctx, since, in.spans, func(r *cluster.Row) {
		if c.only == nil || c.only.has(r.StartTS, r.CommitTS) {
			all[r.StartTS] = true
		}
	})
}

// eachWrite calls fn for the versions in some spans that committed in (since, T], without values.
func (c *Cluster) eachWrite(ctx context.Context, since mvcc.TS, spans []cluster.Span,
	fn func(*cluster.Row)) error {
	return c.Versions(ctx, spans,
		cluster.Window{After: since, Until: c.T, Locks: true, NoValues: true},
		func(r *cluster.Row) error { fn(r); return nil })
}
