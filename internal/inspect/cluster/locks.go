package cluster

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Snapshot is a cluster as clients read it at one time. Several goroutines may use it.
//
// A reader must know for each lock whether its transaction has committed by T. The primary key that
// shows this may be on another store. So Cluster.At collects the locks of all stores, gets a
// verdict for each transaction from txn.Judge, and tells the stores which ones have committed.
type Snapshot struct {
	*Cluster
	T mvcc.TS

	// commitsAfter limits the search for the commit records of locks to the newer ones.
	commitsAfter mvcc.TS
	// undecided has the transactions whose outcome no store knows. At sets it.
	undecided []Locked
	// uncommitted covers the locks that reads ignore, because no store shows their commit.
	uncommitted []Span

	mu sync.Mutex
	// foundFlaws has the flaws that At and the reads of rows have passed to noteFlaw.
	foundFlaws []Flaw
}

// Locked is a transaction with prewritten locks on one store.
type Locked struct {
	Txn mvcc.TxnKey
	// ForUpdateTS and MinCommitTS are the largest ones of its locks.
	ForUpdateTS, MinCommitTS mvcc.TS
	// Keys counts its locks in the spans of the query. All of them are in Span, which means
	// nothing if there are none.
	Keys int
	Span Span
	// IsRead tells that one of its locks is outside of lockQuery.Unread.
	IsRead bool
}

// lockQuery asks for Locked. Unread is that of the Options.
type lockQuery struct {
	Query
	Unread []Span
}

// commitSearch asks for the commits in (After, Until] of some transactions. Starts has their
// start_ts, sorted.
type commitSearch struct {
	Starts       []mvcc.TS
	After, Until mvcc.TS
}

// Unresolved returns the newest write records of the cluster. It ignores locks, which is enough for
// the schema.
func (c *Cluster) Unresolved() *Snapshot { return &Snapshot{Cluster: c, T: mvcc.MaxTS} }

// At returns the cluster as a reader at t sees it. It collects the locks of all stores, and decides
// which of their transactions have committed by t. Later reads see those locks as versions. It also
// notes, as flaws, the keys that GC may have destroyed since t.
//
// The transactions are looked up in batches, so a lock costs no round trip of its own.
func (c *Cluster) At(ctx context.Context, t mvcc.TS) (*Snapshot, error) {
	return c.resolveLocks(ctx, t, 0)
}

// AtEnd is At for the end of time, and for a reader of only the versions after a time.
func (c *Cluster) AtEnd(ctx context.Context, after mvcc.TS) (*Snapshot, error) {
	return c.resolveLocks(ctx, mvcc.MaxTS, after)
}

// resolveLocks implements At. It may miss a commit up to after, if the primary key lacks it.
func (c *Cluster) resolveLocks(ctx context.Context, t, after mvcc.TS) (*Snapshot, error) {
	s := &Snapshot{Cluster: c, T: t, commitsAfter: after}
	// Each store lists its locks. Locked.Keys counts only those in the ranges that the store
	// serves, that is, of which it has the best replica.
	served, locked := c.chunks(bestLayer, scan.SpanOf(nil, nil)), make([][]Locked, len(c.Members))
	err := c.Each(ctx, func(ctx context.Context, i int, m *Member) (err error) {
		spans, _ := spansOn(m, served)
		locked[i], err = askLocks.Of(ctx, m, lockQuery{Query{t, spans}, c.unread})
		return err
	})
	if err != nil {
		return nil, err
	}
	if err := s.findDestroyed(ctx, served); err != nil {
		return nil, err
	}
	var all []*Locked
	for _, list := range locked {
		for i := range list {
			all = append(all, &list[i])
		}
	}
	all = sortRead(all)
	verdicts, err := s.judge(ctx, all)
	if err != nil {
		return nil, err
	}
	for _, l := range all {
		// An outcome matters only if a lock is in a replica from which rows are read.
		v, ok := verdicts[l.Txn]
		if l.Keys == 0 || ok && v.Outcome == txn.OutcomeCommitted {
			continue
		}
		s.uncommitted = append(s.uncommitted, l.Span)
		if ok {
			s.undecided = append(s.undecided, *l)
		}
	}
	// Tell each store which of its locks a reader at t must see as versions.
	return s, c.Each(ctx, func(ctx context.Context, i int, m *Member) error {
		r := Resolution{T: t}
		for _, l := range locked[i] {
			if v, ok := verdicts[l.Txn]; ok && v.Outcome == txn.OutcomeCommitted &&
				v.CommitTS <= t {
				r.Committed = append(r.Committed, txn.TxnVerdict{Txn: l.Txn, Status: v})
			}
		}
		if len(r.Committed) == 0 {
			return nil
		}
		return askResolve.Do(ctx, m, r)
	})
}

// sortRead sorts transactions, and drops those that have IsRead on no store.
func sortRead(all []*Locked) []*Locked {
	slices.SortFunc(all, func(a, b *Locked) int { return a.Txn.Compare(b.Txn) })
	for i, l := range all {
		for before := i - 1; before >= 0 && all[before].Txn == l.Txn; before-- {
			l.IsRead = l.IsRead || all[before].IsRead
			all[before].IsRead = l.IsRead
		}
	}
	return slices.DeleteFunc(all, func(l *Locked) bool { return !l.IsRead })
}

// Undecided returns the locks in the spans whose outcome no store knows; nil if there are none.
// Their rows are read as if the transactions had not committed.
func (s *Snapshot) Undecided(spans []Span) *problem.UnresolvedLocks {
	const listed = 1 << 16
	p, spans := &problem.UnresolvedLocks{}, keyrange.NonEmptyUnion(spans)
	for _, l := range s.undecided {
		if Overlap(spans, l.Span) {
			p.Keys, p.Txns = p.Keys+l.Keys, append(p.Txns, l.Txn)
		}
	}
	if p.Keys == 0 {
		return nil
	}
	slices.SortFunc(p.Txns, mvcc.TxnKey.Compare)
	p.Txns = slices.Compact(p.Txns)
	p.Txns, p.More = p.Txns[:min(len(p.Txns), listed)], len(p.Txns) > listed
	return p
}

// batchSize is how many transactions are judged together. The evidence of one takes about 1 KiB.
const batchSize = 2048

// judge returns the verdicts of the transactions that have committed, or whose outcome is unknown.
// The others are not in the result. locked must be sorted.
//
// It first judges by lookups of single keys, such as the primary key. If that leaves transactions
// open, it searches all keys for their commit records. That search is expensive, so it runs once
// for all of them. The transactions with such a record are then judged again.
func (s *Snapshot) judge(ctx context.Context, locked []*Locked) (map[mvcc.TxnKey]txn.Status,
	error) {
	verdicts := map[mvcc.TxnKey]txn.Status{}
	open, err := s.judgeBatches(ctx, locked, nil, verdicts)
	if err != nil || len(open) == 0 {
		return verdicts, err
	}
	commits, err := s.searchCommits(ctx, open)
	if err != nil {
		return nil, err
	}
	withCommit := slices.DeleteFunc(slices.Clone(locked),
		func(l *Locked) bool { return commits[l.Txn.StartTS] == 0 })
	_, err = s.judgeBatches(ctx, withCommit, commits, verdicts)
	return verdicts, err
}

// judgeBatches judges the transactions of locked, which is sorted, and updates verdicts. commits is
// the result of searchCommits, or nil before that search. open has the start_ts of the transactions
// for which txn.Judge has asked for such a result.
func (s *Snapshot) judgeBatches(ctx context.Context, locked []*Locked, commits map[mvcc.TS]mvcc.TS,
	verdicts map[mvcc.TxnKey]txn.Status) (open []mvcc.TS, _ error) {
	for len(locked) > 0 {
		n := min(batchSize, len(locked))
		for n < len(locked) && locked[n].Txn == locked[n-1].Txn { // the same one on another store
			n++
		}
		e := &evidence{c: s.Cluster, lookups: map[*Member]*txn.Lookups{}, commits: commits}
		if err := e.judge(ctx, s.T, locked[:n], verdicts); err != nil {
			return nil, err
		}
		open, locked = append(open, e.openStarts...), locked[n:]
	}
	return open, nil
}

// judge runs txn.Judge until it asks for no new key. After each run, it sends all new questions to
// the stores at once.
func (e *evidence) judge(ctx context.Context, t mvcc.TS, locked []*Locked,
	verdicts map[mvcc.TxnKey]txn.Status) error {
	for {
		e.openStarts = nil
		j := txn.NewJudge(t, e)
		for _, l := range locked {
			// The stores send only a summary of their locks. One made-up lock stands for them.
			j.Note(txn.LockAt{Lock: mvcc.Lock{Type: mvcc.LockPut, Primary: []byte(l.Txn.Primary),
				StartTS: l.Txn.StartTS, ForUpdateTS: l.ForUpdateTS, MinCommitTS: l.MinCommitTS}})
		}
		for _, l := range locked {
			v, err := j.Verdict(l.Txn)
			if err != nil {
				return err
			}
			// An earlier run had fewer answers, so its verdict may be wrong.
			delete(verdicts, l.Txn)
			if v.Outcome == txn.OutcomeCommitted || v.Outcome == txn.OutcomeUnknown {
				verdicts[l.Txn] = v
			}
		}
		if asked, err := e.lookUp(ctx); err != nil || !asked {
			return err
		}
	}
}

// evidence is the txn.Evidence of the answers so far, each from the best replica of its key.
//
// A lookup asks no store at once. If its answer is not known yet, it stays "open" until lookUp
// sends all open lookups together.
type evidence struct {
	c *Cluster
	// lookups has the answered and the open lookups of each store. lookupsFor adds the stores.
	lookups map[*Member]*txn.Lookups
	// commits has the commit_ts by start_ts, from searchCommits; nil before that search.
	commits map[mvcc.TS]mvcc.TS
	// openStarts has the start_ts that CommitOf was asked for in the last run of txn.Judge.
	openStarts []mvcc.TS
}

// bestStore returns the store with the best replica of a key; nil if there is none.
func (e *evidence) bestStore(user []byte) *Member {
	return keyrange.Overlapping(e.c.layers[bestLayer], keySpan(mvcc.LockKey(user)))[0].on
}

// lookupsFor returns the lookups of the store with the best replica of a key.
func (e *evidence) lookupsFor(user []byte) *txn.Lookups {
	m := e.bestStore(user)
	if e.lookups[m] == nil {
		e.lookups[m] = new(txn.Lookups)
	}
	return e.lookups[m]
}

func (e *evidence) Here(user []byte) bool { return e.bestStore(user) != nil }

func (e *evidence) WriteByStart(user []byte, start mvcc.TS) (mvcc.TS, mvcc.Write, bool, error) {
	return e.lookupsFor(user).WriteByStart(user, start)
}

func (e *evidence) RollbackAt(user []byte, start mvcc.TS) (bool, error) {
	return e.lookupsFor(user).RollbackAt(user, start)
}

func (e *evidence) LockOf(user []byte) ([]mvcc.Lock, error) {
	return e.lookupsFor(user).LockOf(user)
}

func (e *evidence) CommitOf(start mvcc.TS) (mvcc.TS, error) {
	e.openStarts = append(e.openStarts, start)
	return e.commits[start], nil
}

// lookUp asks each store for its open keys. It returns false if there are none.
func (e *evidence) lookUp(ctx context.Context) (bool, error) {
	var asked atomic.Bool
	err := e.c.Each(ctx, func(ctx context.Context, _ int, m *Member) error {
		l := e.lookups[m]
		if l == nil || len(l.Open()) == 0 {
			return nil
		}
		asked.Store(true)
		states, err := askLookup.Of(ctx, m, l.Open())
		if err != nil {
			return err
		}
		l.Take(states)
		return nil
	})
	return asked.Load(), err
}

// searchCommits asks all stores for the commit_ts of transactions, by their start_ts.
func (s *Snapshot) searchCommits(ctx context.Context, starts []mvcc.TS) (map[mvcc.TS]mvcc.TS,
	error) {
	slices.Sort(starts)
	q := commitSearch{Starts: slices.Compact(starts), After: s.commitsAfter, Until: s.T}
	commits := map[mvcc.TS]mvcc.TS{}
	var mu sync.Mutex
	err := s.Each(ctx, func(ctx context.Context, _ int, m *Member) error {
		found, err := askCommits.Of(ctx, m, q)
		mu.Lock()
		defer mu.Unlock()
		maps.Copy(commits, found)
		return err
	})
	return commits, err
}

// listLocked returns the transactions that have prewritten locks. The spans must be sorted. It
// leaves out the transactions that began at or after q.T.
func (l *Local) listLocked(_ context.Context, q lockQuery) (out []Locked, err error) {
	if !l.raw.Versioned() {
		return nil, nil
	}
	places := map[mvcc.TxnKey]int{}
	err = l.store.EachLock(func(at scan.LockAt) error {
		for _, lock := range at.Locks {
			// Shared and pessimistic locks change no row.
			if at.Shared || lock.Pessimistic() || lock.StartTS >= q.T {
				continue
			}
			k := txn.KeyOf(lock)
			if _, ok := places[k]; !ok {
				places[k] = len(out)
				out = append(out, Locked{Txn: k})
			}
			t, key := &out[places[k]], keySpan(mvcc.LockKey(at.User))
			t.ForUpdateTS = max(t.ForUpdateTS, lock.ForUpdateTS)
			t.MinCommitTS = max(t.MinCommitTS, lock.MinCommitTS)
			t.IsRead = t.IsRead || !keyrange.HasKey(q.Unread, key.Start)
			if !Overlap(q.Spans, key) {
				continue
			}
			if t.Keys++; t.Keys == 1 {
				t.Span.Start = key.Start
			}
			t.Span.End = key.End
		}
		return nil
	})
	return out, err
}

// lookup returns the records that transactions have left at keys.
func (l *Local) lookup(ctx context.Context, keys []txn.AtKey) ([]txn.KeyState, error) {
	return l.store.LookUp(ctx, keys)
}

// findCommits searches all keys for commit records, and returns commit_ts by start_ts.
func (l *Local) findCommits(_ context.Context, q commitSearch) (map[mvcc.TS]mvcc.TS, error) {
	return l.store.FindCommits(q.Starts, q.After, q.Until)
}
