package export

import (
	"bytes"
	"context"
	"fmt"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// One is one transaction, with the keys that it wrote.
type One struct {
	Start, Commit mvcc.TS
	Lower, Upper  []byte // all its keys lie between these user keys

	others map[string]bool // keys that other transactions wrote at the same commit timestamp
}

func (o *One) add(user []byte) {
	if o.Lower == nil || bytes.Compare(user, o.Lower) < 0 {
		o.Lower = bytes.Clone(user)
	}
	if bytes.Compare(user, o.Upper) >= 0 {
		o.Upper = append(bytes.Clone(user), 0)
	}
}

// Find returns the transaction that began or committed at ts, from what it wrote in the tables.
func (c *Cluster) Find(ctx context.Context, ts mvcc.TS, tables []*Table, m *scan.Meter) (*One,
	error) {
	found := map[mvcc.TS]*One{} // by start
	err := c.written(ctx, m, tables, func(_ int64, r *record) error {
		if r.StartTS == ts || r.commit == ts {
			if found[r.StartTS] == nil {
				found[r.StartTS] = &One{Start: r.StartTS, Commit: r.commit}
			}
			found[r.StartTS].add(r.user)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	one := found[ts] // no two transactions begin at the same time
	for _, o := range found {
		if one == nil && len(found) == 1 {
			one = o
		}
	}
	switch {
	case len(found) == 0:
		return nil, &base.Error{Class: base.ErrUsage, Op: "find the transaction",
			Reason: fmt.Sprintf("no transaction that began or committed at %s has written rows of "+
				"these tables", ts),
			Next: "tikv-repair history lists the largest transactions"}
	case one == nil:
		return nil, &base.Error{Class: base.ErrUsage, Op: "find the transaction",
			Reason: fmt.Sprintf("%d transactions committed at %s", len(found), ts),
			Next:   "name one by its start, which tikv-repair history shows"}
	}
	return one, c.complete(ctx, one, tables)
}

// complete adds the keys on which the transaction still has locks, and finds those that others
// wrote at the same commit timestamp.
func (c *Cluster) complete(ctx context.Context, one *One, tables []*Table) error {
	for _, v := range c.views {
		err := v.Store.EachLock(func(l scan.LockAt) error {
			for _, lock := range l.Locks {
				if lock.StartTS == one.Start {
					one.add(l.User)
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	one.others = map[string]bool{}
	return c.written(ctx, new(scan.Meter), tables, func(_ int64, r *record) error {
		if r.commit == one.Commit && r.StartTS != one.Start {
			one.others[string(r.user)] = true
		}
		return nil
	})
}

// Only makes Diff leave out the rows of all other transactions.
func (c *Cluster) Only(one *One) {
	c.Lower, c.Upper, c.others = one.Lower, one.Upper, one.others
}

// transactions counts the transactions that committed in (since, until] and wrote rows of the
// tables.
func (c *Cluster) transactions(ctx context.Context, since, until mvcc.TS, tables []*Table) (int,
	error) {
	all := map[mvcc.TS]bool{}
	err := c.written(ctx, new(scan.Meter), tables, func(_ int64, r *record) error {
		if since < r.commit && r.commit <= until {
			all[r.StartTS] = true
		}
		return nil
	})
	return len(all), err
}
