package losscheck

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file is the last round of the loss check. A deleted replica may have a lock that the keepers
// (the replicas that serve afterwards) lack. That is a missing row if the transaction has
// committed. So the loss check looks for the commit record at the primary key, on all stores.

// decideLocks counts the missing locks of committed transactions as missing rows.
func (g *checker) decideLocks(ctx context.Context, comparisons []*comparison) error {
	tallies := g.talliesToDecide(comparisons)
	committed := map[txn]mvcc.TS{}
	for _, t := range tallies {
		for owner := range t.locks {
			committed[owner] = 0
		}
	}
	keys := primaryKeys(committed)
	if err := g.findReplicasOf(ctx, keys); err != nil {
		return err
	}
	if err := g.fetchCommits(ctx, g.primaryRanges(keys), committed); err != nil {
		return err
	}
	for _, t := range tallies {
		for owner, rows := range t.locks {
			if ts := committed[owner]; ts != 0 {
				rows.Newest = ts
				t.rows[partlyLost].add(rows)
			}
		}
	}
	return nil
}

// talliesToDecide returns the tallies whose missing locks matter. It skips a comparison if a keeper
// has had the same locks, and may have resolved them (hasSuccessor). It also skips one if a replica
// that the loss check cannot read may have the locks.
func (g *checker) talliesToDecide(comparisons []*comparison) (tallies []*tally) {
	for _, c := range comparisons {
		if !c.hasSuccessor() && !g.hasUnreadKeepers(c) {
			tallies = slices.AppendSeq(tallies, maps.Values(c.spaces))
		}
	}
	return tallies
}

// primaryKeys returns the encoded primary keys of some transactions, sorted.
func primaryKeys(txns map[txn]mvcc.TS) []string {
	keys := map[string]bool{}
	for owner := range txns {
		keys[owner.primary] = true
	}
	return slices.Sorted(maps.Keys(keys))
}

// findReplicasOf makes sure that g.replicas has the regions of some keys. A Partial description of
// a store may lack them.
func (g *checker) findReplicasOf(ctx context.Context, keys []string) error {
	isPartial := func(s *member) bool { return s.Partial }
	if len(keys) == 0 || !slices.ContainsFunc(g.members, isPartial) {
		return nil
	}
	var wanted []raftstate.Key
	for _, k := range keys {
		wanted = append(wanted, raftstate.Key(k))
	}
	if err := g.describe(ctx, wanted); err != nil {
		return err
	}
	g.findReplicas()
	return nil
}

// primaryRanges returns a round that asks every store for each of the sorted keys, with all
// unapplied entries of its replica there.
func (g *checker) primaryRanges(keys []string) round {
	r := round{}
	for span, here := range spans(g.replicas) {
		var parts []keyrange.Span
		for ; len(keys) > 0 && keyrange.StartBeforeEnd([]byte(keys[0]), span.End); keys = keys[1:] {
			parts = append(parts, keyrange.Span{Start: []byte(keys[0]),
				End: []byte(keys[0] + "\x00")})
		}
		if len(parts) == 0 {
			continue
		}
		for _, s := range g.members {
			in := report.RowRange{Span: span, Parts: parts, History: true}
			if old := replicaOn(here, s.StoreID, beforeRepair); old != nil && old.described != nil {
				in.RegionID, in.Applied, in.Last = old.ID, old.appliedIndex(), old.described.Last
			}
			r.add(s, in)
		}
	}
	return r
}

// fetchCommits sets the commit_ts of those transactions in committed that have one. An async commit
// can be committed while its primary key is still locked. So such a lock counts, too, with its
// start_ts.
func (g *checker) fetchCommits(ctx context.Context, r round, committed map[txn]mvcc.TS) error {
	var mu sync.Mutex
	return forEachInParallel(g.members, func(s *member) error {
		q := g.query(r[s])
		q.Primaries = true
		if len(q.Ranges) == 0 {
			return nil
		}
		return streamRows(ctx, s.Store, q, func(row report.Row) error {
			mu.Lock()
			defer mu.Unlock()
			primary := string(row.Key)
			note := func(start, commit mvcc.TS) {
				if known, wanted := committed[txn{primary, start}]; wanted {
					committed[txn{primary, start}] = max(known, commit)
				}
			}
			for _, v := range row.Versions {
				note(v.Start, v.Commit)
			}
			for _, l := range row.Locks {
				if l.Async {
					note(l.Start, l.Start)
				}
			}
			return nil
		})
	})
}
