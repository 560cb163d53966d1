package collect

import (
	"bytes"
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file reports the committed transactions of the raft logs. describePeer adds them to
// c.logged, while it walks the log of each replica.

var _ = define(report.AskLateKeys, (*collector).findLateKeys)

// writeTxns writes a line for each of the transactions.
func (c *collector) writeTxns() error {
	ev, err := c.store.Evidence()
	if err != nil {
		return errs.IgnoreUnreadable(err)
	}
	defer ev.Close()
	txns, err := c.confirmLogged(ev)
	if err != nil {
		return err
	}
	c.end.Sampled = c.logged.IsSample()
	for _, t := range txns {
		c.end.Evidence++
		if err := c.writeLine(t); err != nil {
			return err
		}
	}
	return nil
}

// findLateKeys walks all logs once more, and keeps only the keys that q selects.
func (c *collector) findLateKeys(ctx context.Context, q report.LateKeysQuery) (report.LateKeys,
	error) {
	c.logged = recoverypoint.Logged{Only: &q}
	err := c.store.ForRegions(func(r scan.Region, then fsys.Then) error {
		if err := errs.Interrupted(ctx); err != nil {
			return err
		}
		_, err := c.describePeer(ctx, r, then)
		return err
	})
	if err != nil {
		return report.LateKeys{}, err
	}
	txns, err := c.confirmLogged(c.evidence)
	return report.LateKeys{Txns: txns, Sampled: c.logged.IsSample()}, err
}

// confirmLogged returns the transactions of c.logged, by start_ts. If an applied entry has the
// commit, t.Applied is its key, and the data must have the commit record there. Otherwise the
// transaction is left out: TiKV has refused the entry, or a rewind has deleted the record.
func (c *collector) confirmLogged(ev *scan.Evidence) (out []*report.LoggedTxn, _ error) {
	txns, lacks := c.logged.Txns(), map[*recoverypoint.LoggedTxn]bool{}
	// In the order of the keys, the lookups read each block once.
	for _, t := range slices.SortedStableFunc(slices.Values(txns),
		func(a, b *recoverypoint.LoggedTxn) int {
			return bytes.Compare(a.Applied, b.Applied)
		}) {
		if t.Applied != nil {
			_, _, found, err := ev.WriteByStart(t.Applied, t.StartTS)
			if errs.IgnoreUnreadable(err) != nil {
				return nil, err
			}
			lacks[t] = !found
		}
	}
	for _, t := range txns {
		if !lacks[t] {
			t.StoreID = c.head.StoreID
			out = append(out, &t.LoggedTxn)
		}
	}
	return out, nil
}
