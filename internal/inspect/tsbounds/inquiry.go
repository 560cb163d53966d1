package tsbounds

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"
	"sort"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// combine works out to which timestamps a cluster can be rewound. As it runs, it looks up
// single records, such as the state of a transaction at a key. The stores may be on other hosts,
// and a round trip for each lookup would be slow.
//
// So inquiry.find runs combine against caches. A lookup that misses gets a provisional
// answer, and is noted as "open". After the run, each store answers all its open lookups in one
// call, and combine runs again. The first run without a miss gives the result.

// Questions are the lookups of one round on one store.
type Questions struct {
	// Keys ask for the state of a transaction at a key. Logs ask for the newest commit in a part of
	// a raft log.
	Keys []txn.AtKey
	Logs []LogRange
	// Starts are the sorted start_ts of transactions. The store searches all its keys for their
	// commit records, up to the commit_ts Until.
	Starts []mvcc.TS
	Until  mvcc.TS
}

// Answered tells whether a has an answer for each key and log range.
func (q Questions) Answered(a *Answers) bool {
	return a != nil && len(a.Keys) == len(q.Keys) && len(a.Logs) == len(q.Logs)
}

// LogRange names the raft log entries (From, To] of a region.
type LogRange struct{ Region, From, To uint64 }

// Answers has an answer for each key and log range of Questions, and the commit_ts by start_ts.
type Answers struct {
	Keys    []txn.KeyState
	Logs    []LogAnswer
	Commits map[mvcc.TS]mvcc.TS
}

// LogAnswer has the largest commit_ts in a LogRange. Whole is false if the range may hide a later
// commit: an entry is missing, does not decode, or ingests a file.
type LogAnswer struct {
	Newest mvcc.TS
	Whole  bool
}

// inquiry has the caches that last from one run of combine to the next.
type inquiry struct {
	sources []rpc.Client
	options Options
	// caches has the answers of each source, in the order of sources. addStore sets them.
	caches []*answerCache
	// commits has the results of searchCommits: the commit_ts by start_ts, or 0 for none.
	commits map[mvcc.TS]mvcc.TS
	// openStarts has the start_ts that the current run has asked for and not found in q.commits.
	openStarts map[mvcc.TS]bool
}

func newInquiry(sources []rpc.Client, o Options) *inquiry {
	return &inquiry{sources: sources, options: o, caches: make([]*answerCache, len(sources)),
		commits: map[mvcc.TS]mvcc.TS{}}
}

func (q *inquiry) each(ctx context.Context, do func(context.Context, int, rpc.Client) error) error {
	return rpc.Each(ctx, q.sources, q.options.PerHost, do)
}

// addStore creates the empty cache for q.sources[source], and returns that store's input for
// combine. s is the store's first answer, with its replicas and locks. Call addStore for
// each source before find.
func (q *inquiry) addStore(source int, s *Survey) Store {
	v := &answerCache{replicas: s.Replicas, logs: map[LogRange]LogAnswer{}}
	q.caches[source] = v
	out := Store{StoreLimits: s.StoreLimits, View: v, Locks: s.Locks, Logged: s.Logged,
		PeerStores: s.PeerStores, Unreadable: s.Unreadable,
		Pending: map[KeyStart]PendingWrite{}}
	for _, p := range s.Pending {
		out.Pending[KeyStart{User: string(p.Key), Start: p.Start}] = p.PendingWrite
	}
	return out
}

// find returns the result of the first run of combine that leaves no lookup open.
func (q *inquiry) find(ctx context.Context, in Input) (*Limits, error) {
	in.CommitOf = func(start mvcc.TS) (mvcc.TS, error) {
		commit, known := q.commits[start]
		if !known {
			q.openStarts[start] = true
		}
		return commit, nil
	}
	for {
		q.openStarts = map[mvcc.TS]bool{}
		// While lookups are open, both results rest on provisional answers, and are dropped.
		l, findErr := combine(in)
		var err error
		switch {
		case slices.ContainsFunc(q.caches, (*answerCache).hasOpenLookups):
			err = q.each(ctx, func(ctx context.Context, i int, s rpc.Client) error {
				return q.caches[i].sendOpenLookups(ctx, s)
			})
		case len(q.openStarts) > 0: // last, because this search reads entire SSTs
			err = q.searchCommits(ctx)
		default:
			return l, findErr
		}
		if err != nil {
			return nil, err
		}
	}
}

// searchCommits asks all stores for the commit records of openStarts, and adds the results to
// commits.
func (q *inquiry) searchCommits(ctx context.Context) error {
	open := Questions{Starts: slices.Sorted(maps.Keys(q.openStarts)),
		Until: cmp.Or(q.options.Until, mvcc.MaxTS)}
	found := make([]*Answers, len(q.sources))
	if err := q.each(ctx, func(ctx context.Context, i int, s rpc.Client) (err error) {
		found[i], err = LookUp.Of(ctx, s, open)
		return err
	}); err != nil {
		return err
	}
	for _, start := range open.Starts {
		for _, a := range found {
			q.commits[start] = max(q.commits[start], a.Commits[start])
		}
	}
	return nil
}

// answerCache is the View of the answers that one store has given.
type answerCache struct {
	txn.Lookups
	replicas []Replica // those of the survey, by start key
	// logs has the answered ranges. NewestLogged adds other ranges to openLogs, and sendOpenLookups
	// moves them to logs.
	logs     map[LogRange]LogAnswer
	openLogs []LogRange
}

func (v *answerCache) hasOpenLookups() bool { return len(v.Open())+len(v.openLogs) > 0 }

// sendOpenLookups asks the store for all open keys and log ranges, and keeps the answers.
func (v *answerCache) sendOpenLookups(ctx context.Context, s rpc.Client) error {
	if !v.hasOpenLookups() {
		return nil
	}
	a, err := LookUp.Of(ctx, s, Questions{Keys: v.Open(), Logs: v.openLogs})
	if err != nil {
		return err
	}
	v.Take(a.Keys)
	for i, r := range v.openLogs {
		v.logs[r] = a.Logs[i]
	}
	v.openLogs = nil
	return nil
}

// Holder returns the store's replica with a user key, and its applied index.
func (v *answerCache) Holder(user []byte) (raftstate.Region, uint64, bool) {
	key := mvcc.EncodeBytes(nil, user)
	next := sort.Search(len(v.replicas), func(i int) bool {
		return bytes.Compare(v.replicas[i].Region.StartKey, key) > 0
	})
	if next == 0 || !keyrange.StartBeforeEnd(key, v.replicas[next-1].Region.EndKey) {
		return raftstate.Region{}, 0, false
	}
	return v.replicas[next-1].Region, v.replicas[next-1].Applied, true
}

// NewestLogged returns the LogAnswer for the entries (from, to]. If there is none yet, it opens a
// lookup.
func (v *answerCache) NewestLogged(region, from, to uint64) (mvcc.TS, bool, error) {
	r := LogRange{region, from, to}
	a, known := v.logs[r]
	if !known {
		v.openLogs = append(v.openLogs, r)
		// The provisional answer says that the log is complete. So combine asks the other
		// replicas only if the real answer says that it is not.
		return 0, true, nil
	}
	return a.Newest, a.Whole, nil
}
