package export

import (
	"context"
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/mvcc"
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

	keys   cluster.Span    // has all its keys that the stores have
	others map[string]bool // keys that other transactions wrote at the same commit timestamp
}

// Find returns the transaction that began or committed at ts, from what it wrote in the tables.
func (c *Cluster) Find(ctx context.Context, ts mvcc.TS, tables []*Table) (*One, error) {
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
	one := &One{Start: t.Start, Commit: t.Commit, keys: c.Span(first, afterLast),
		others: map[string]bool{}}
	// Note the keys of other transactions with the same commit timestamp.
	atCommit := cluster.Window{After: t.Commit - 1, Until: t.Commit, Locks: true, NoValues: true}
	err = newest.Versions(ctx, one.within(in.spans), atCommit, func(r *cluster.Row) error {
		if r.StartTS != one.Start {
			one.others[string(r.Key)] = true
		}
		return nil
	})
	return one, err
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

// within returns the parts of the spans in which the transaction has written. If o is nil, no
// transaction was chosen, and the spans are returned unchanged.
func (o *One) within(spans []cluster.Span) (out []cluster.Span) {
	if o == nil {
		return spans
	}
	for _, s := range spans {
		if s = s.Within(o.keys); !s.Empty() {
			out = append(out, s)
		}
	}
	return out
}

// Only makes a diff leave out the rows of all other transactions. Incomplete still looks at all
// rows: the transaction may have written in ranges that are absent.
func (c *Cluster) Only(one *One) { c.only = one }

// findWriters returns the start_ts of the transactions that committed in (since, T], and wrote rows
// of the tables. After Only, that is at most one.
func (c *Cluster) findWriters(ctx context.Context, since mvcc.TS,
	tables []*Table) (map[mvcc.TS]bool, error) {
	in, err := c.selectRows(tables)
	if err != nil {
		return nil, err
	}
	all := map[mvcc.TS]bool{}
	return all, c.eachWrite(ctx, since, in.spans, func(r *cluster.Row) {
		if c.only == nil || r.StartTS == c.only.Start {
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
