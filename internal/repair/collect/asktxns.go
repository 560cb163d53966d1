package collect

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// A report cannot list all records of a store. So the planner asks for details of transactions when
// it needs them, for example whether the primary key of a lock has a commit record. Define
// registers the method that answers each kind of question.
var (
	_ = define(report.AskKey, (*collector).keyFacts)
	_ = define(report.AskCommits, (*collector).findCommits)
	_ = define(report.AskNewer, (*collector).sampleNewerTxns)
	_ = define(report.AskCollected, (*collector).findGCTraces)
)

// keyFacts returns the lock, commit and rollback of one transaction at one key: first those in the
// data, then those in unapplied entries.
func (c *collector) keyFacts(_ context.Context, q report.KeyQuery) (report.KeyFacts, error) {
	a, err := c.appliedFacts(q)
	if err != nil || !a.Here {
		return a, err
	}
	u, err := c.unapplied()
	if err != nil {
		return a, err
	}
	a.Facts = append(a.Facts, u.facts[regionKey{a.RegionID, string(q.Key), q.StartTS}]...)
	return a, nil
}

// appliedFacts looks up the commit, the rollback and the lock of one transaction at one key in
// RocksDB. Here is false in the result if this store cannot tell: it has no region with the key, or
// damage hides the answer.
func (c *collector) appliedFacts(q report.KeyQuery) (a report.KeyFacts, _ error) {
	region, ok := c.evidence.Region(q.Key)
	if !ok {
		return a, nil
	}
	a.Here, a.RegionID = true, region.ID
	commit, w, found, err := c.evidence.WriteByStart(q.Key, q.StartTS)
	if err != nil {
		return a, err
	}
	if found {
		a.Facts = append(a.Facts, report.KeyFact{
			Commit: &report.CommitFact{CommitTS: commit, Type: string(rune(w.Type))}})
	}
	rolled, err := c.evidence.RollbackAt(q.Key, q.StartTS)
	if err != nil {
		return a, err
	}
	if rolled {
		a.Facts = append(a.Facts, report.KeyFact{Rollback: true})
	}
	locks, err := c.evidence.LockOf(q.Key)
	// ErrHidden means that damage may hide a lock. A commit or a rollback still decides the
	// transaction. Without either, answer as a store that does not have the region.
	if errors.Is(err, txn.ErrHidden) {
		if len(a.Facts) == 0 {
			return report.KeyFacts{}, nil
		}
		err = nil
	}
	for _, l := range locks {
		if l.StartTS == q.StartTS {
			r := reportLock(c.store.Ident.StoreID, region.ID, noEntry, q.Key, l)
			a.Facts = append(a.Facts, report.KeyFact{Lock: &r})
		}
	}
	return a, err
}

// findCommits looks for commit records in the data and in unapplied entries. q.Starts has the
// start_ts of the wanted transactions, and must be sorted.
func (c *collector) findCommits(_ context.Context, q report.CommitsQuery) (a report.FoundCommits,
	_ error) {
	u, err := c.unapplied()
	if err != nil {
		return a, err
	}
	found, err := c.store.FindCommits(q.Starts, 0, q.Until)
	for _, start := range slices.Sorted(maps.Keys(found)) {
		a.Commits = append(a.Commits, report.FoundCommit{StartTS: start, CommitTS: found[start]})
	}
	for _, x := range u.commits {
		if _, ok := slices.BinarySearch(q.Starts, x.StartTS); ok && found[x.StartTS] == 0 {
			a.Commits = append(a.Commits, x)
		}
	}
	return a, err
}

// sampleNewerTxns returns samples of the transactions that committed after q.At, in the data or in
// unapplied entries.
func (c *collector) sampleNewerTxns(_ context.Context, q report.TimeQuery) (report.NewerTxns,
	error) {
	u, err := c.unapplied()
	if err != nil {
		return report.NewerTxns{}, err
	}
	a := report.NewerTxns{Sample: new(txn.Sample)}
	for _, x := range u.commits {
		if x.CommitTS > q.At {
			a.Sample.Add(x.StartTS)
		}
	}
	if q.WithChanges {
		a.Changes = new(txn.Changes)
		a.Changes.Join(&u.changes, func(_ int64, _, commit mvcc.TS) bool { return commit > q.At })
	}
	err = c.store.EachVersion(q.At, mvcc.MaxTS, func(v *scan.Version) {
		if !v.Commits() {
			return
		}
		a.Sample.Add(v.StartTS)
		if q.WithChanges {
			a.Changes.Add(v.Key[1:], v.TS, v.Peeked)
		}
	})
	return a, err
}

// findGCTraces tells whether GC can have deleted versions that were visible at q.At.
func (c *collector) findGCTraces(_ context.Context, q report.TimeQuery) (replicastate.Collected,
	error) {
	a, err := c.store.Collected(q.At)
	if c.repaired { // an earlier repair has rewritten the files that would show the traces
		a.Trace = problem.GCRepaired
	}
	return a, err
}
