package history

import (
	"bytes"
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
	// Keys are sorted, so that each run of plan writes the same question into its file.
	Keys []TxnKey
	Logs []LogRange
	// Starts are sorted. Their commit records up to Until are searched at all keys.
	Starts []mvcc.TS
	Until  mvcc.TS
}

// Answered tells whether a has an answer for each key and log range.
func (q Questions) Answered(a *Answers) bool {
	return a != nil && len(a.Keys) == len(q.Keys) && len(a.Logs) == len(q.Logs)
}

// TxnKey is one transaction at one raw user key.
type TxnKey struct {
	Key   []byte
	Start mvcc.TS
}

func (k TxnKey) id() limits.KeyStart { return limits.KeyStart{User: string(k.Key), Start: k.Start} }

// LogRange names the raft log entries (From, To] of a region.
type LogRange struct{ Region, From, To uint64 }

// Answers has an answer for each key and log range of Questions, and the commit_ts by start_ts.
type Answers struct {
	Keys    []KeyAnswer
	Logs    []LogAnswer
	Commits map[mvcc.TS]mvcc.TS
}

// KeyAnswer has the records of a transaction at a key, and the locks of that key.
type KeyAnswer struct {
	CommitTS   mvcc.TS     `json:",omitempty"` // 0: there is no commit record
	Type       byte        `json:",omitempty"` // of that record
	RolledBack bool        `json:",omitempty"`
	Locks      []mvcc.Lock `json:",omitempty"`
	Hidden     bool        `json:",omitempty"` // see txn.ErrHidden
}

// LogAnswer is the result of limits.View.NewestLogged.
type LogAnswer struct {
	Newest mvcc.TS
	Whole  bool
}

// inquiry runs limits.Find on stores that may be far away. A lookup without an answer is noted,
// and finds nothing. Then each store answers all its open questions at once, and Find runs again.
// So the rounds depend on how lookups depend on each other, and not on their number.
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
	v := &answered{applied: map[uint64]uint64{}, keys: map[limits.KeyStart]*KeyAnswer{},
		locks: map[string]*KeyAnswer{}, logs: map[LogRange]LogAnswer{}}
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
		out.Pending[p.id()] = p.PendingWrite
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
	finder  scan.RegionFinder
	applied map[uint64]uint64 // by region
	keys    map[limits.KeyStart]*KeyAnswer
	locks   map[string]*KeyAnswer // any answer about the key
	logs    map[LogRange]LogAnswer
	open    Questions
}

func (v *answered) asks() bool { return len(v.open.Keys)+len(v.open.Logs) > 0 }

func (v *answered) ask(ctx context.Context, s ask.Store) error {
	if !v.asks() {
		return nil
	}
	slices.SortFunc(v.open.Keys, func(a, b TxnKey) int {
		return cmp.Or(bytes.Compare(a.Key, b.Key), cmp.Compare(a.Start, b.Start))
	})
	a, err := LookUp.Of(ctx, s, v.open)
	if err != nil {
		return err
	}
	for i, k := range v.open.Keys {
		*v.keys[k.id()] = a.Keys[i]
	}
	for i, r := range v.open.Logs {
		v.logs[r] = a.Logs[i]
	}
	v.open = Questions{}
	return nil
}

func (v *answered) key(user []byte, start mvcc.TS) *KeyAnswer {
	id := limits.KeyStart{User: string(user), Start: start}
	a := v.keys[id]
	if a == nil {
		a = new(KeyAnswer)
		v.keys[id], v.locks[id.User] = a, a
		v.open.Keys = append(v.open.Keys, TxnKey{[]byte(id.User), start})
	}
	return a
}

func (v *answered) WriteByStart(user []byte, start mvcc.TS) (mvcc.TS, mvcc.Write, bool, error) {
	a := v.key(user, start)
	return a.CommitTS, mvcc.Write{Type: a.Type, StartTS: start}, a.CommitTS != 0, nil
}

func (v *answered) RollbackAt(user []byte, start mvcc.TS) (bool, error) {
	return v.key(user, start).RolledBack, nil
}

func (v *answered) LockOf(user []byte) ([]mvcc.Lock, error) {
	a := v.locks[string(user)]
	if a == nil {
		a = v.key(user, mvcc.MaxTS)
	}
	if a.Hidden {
		return nil, txn.ErrHidden
	}
	return a.Locks, nil
}

func (v *answered) Holder(user []byte) (raftstate.Region, uint64, bool) {
	r, ok := v.finder.Find(mvcc.LockKey(user))
	return r.State.Region, v.applied[r.ID], ok
}

func (v *answered) NewestLogged(region, from, to uint64) (mvcc.TS, bool, error) {
	r := LogRange{region, from, to}
	a, known := v.logs[r]
	if !known {
		v.open.Logs = append(v.open.Logs, r)
		// The other replicas are asked only if this log turns out to lack entries.
		return 0, true, nil
	}
	return a.Newest, a.Whole, nil
}
