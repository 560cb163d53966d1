package rewindlimits

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan/limits"
	"github.com/tikv-repair/tikv-repair/plan/txn"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Questions are the lookups of one round on one store.
type Questions struct {
	Keys []txn.AtKey
	Logs []LogRange
	// Starts are sorted. Their commit records up to Until are searched at all keys.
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

// LogAnswer is the result of limits.View.NewestLogged.
type LogAnswer struct {
	Newest mvcc.TS
	Whole  bool
}

// inquiry runs limits.Find again and again, until no store has an open lookup. See txn.Lookups.
type inquiry struct {
	sources []ask.Store
	o       Options
	views   []*answered
	commits map[mvcc.TS]mvcc.TS // by start_ts; 0: none
	starts  map[mvcc.TS]bool    // whose commit is not known yet
}

func newInquiry(sources []ask.Store, o Options) *inquiry {
	return &inquiry{sources: sources, o: o, views: make([]*answered, len(sources)),
		commits: map[mvcc.TS]mvcc.TS{}}
}

func (q *inquiry) each(ctx context.Context, do func(context.Context, int, ask.Store) error) error {
	return ask.Each(ctx, q.sources, q.o.PerHost, do)
}

// store returns the input of limits.Find for one source.
func (q *inquiry) store(source int, s *Survey) limits.Store {
	v := &answered{applied: map[uint64]uint64{}, logs: map[LogRange]LogAnswer{}}
	regions := make([]scan.Region, len(s.Replicas))
	for i, r := range s.Replicas {
		regions[i].ID, regions[i].State.Region = r.Region.ID, r.Region
		v.applied[r.Region.ID] = r.Applied
	}
	v.finder, q.views[source] = scan.FinderOf(regions), v
	out := limits.Store{StoreLimits: s.StoreLimits, View: v, Locks: s.Locks, Logged: s.Logged,
		PeerStores: s.PeerStores, Unreadable: s.Unreadable,
		Pending: map[limits.KeyStart]limits.PendingWrite{}}
	for _, p := range s.Pending {
		out.Pending[limits.KeyStart{User: string(p.Key), Start: p.Start}] = p.PendingWrite
	}
	return out
}

func (q *inquiry) find(ctx context.Context, in limits.Input) (*limits.Limits, error) {
	in.CommitOf = func(start mvcc.TS) (mvcc.TS, error) {
		commit, known := q.commits[start]
		if !known {
			q.starts[start] = true
		}
		return commit, nil
	}
	for {
		q.starts = map[mvcc.TS]bool{}
		l, err := limits.Find(in)
		switch {
		case slices.ContainsFunc(q.views, (*answered).asks):
			err = q.each(ctx, func(ctx context.Context, i int, s ask.Store) error {
				return q.views[i].ask(ctx, s)
			})
		case len(q.starts) > 0: // last, because this search reads whole SSTs
			err = q.searchCommits(ctx)
		default:
			return l, err
		}
		if err != nil {
			return nil, err
		}
	}
}

func (q *inquiry) searchCommits(ctx context.Context) error {
	open := Questions{Starts: slices.Sorted(maps.Keys(q.starts)),
		Until: cmp.Or(q.o.Until, mvcc.MaxTS)}
	found := make([]*Answers, len(q.sources))
	if err := q.each(ctx, func(ctx context.Context, i int, s ask.Store) (err error) {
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

// answered is the limits.View of the answers that one store has given.
type answered struct {
	txn.Lookups
	finder   scan.RegionFinder
	applied  map[uint64]uint64 // by region
	logs     map[LogRange]LogAnswer
	openLogs []LogRange
}

func (v *answered) asks() bool { return len(v.Open())+len(v.openLogs) > 0 }

func (v *answered) ask(ctx context.Context, s ask.Store) error {
	if !v.asks() {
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

func (v *answered) Holder(user []byte) (raftstate.Region, uint64, bool) {
	r, ok := v.finder.Find(mvcc.LockKey(user))
	return r.State.Region, v.applied[r.ID], ok
}

func (v *answered) NewestLogged(region, from, to uint64) (mvcc.TS, bool, error) {
	r := LogRange{region, from, to}
	a, known := v.logs[r]
	if !known {
		v.openLogs = append(v.openLogs, r)
		// The other replicas are asked only if this log turns out to lack entries.
		return 0, true, nil
	}
	return a.Newest, a.Whole, nil
}
