package tsbounds

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Local is one store's side of Find, which computes the timestamps T to which a cluster can be
// rewound. It runs on the host of the store. Find first calls Survey, to learn how far each replica
// reaches and which transactions are open. Then it calls LookUp for details, such as whether such a
// transaction has committed.
type Local struct{ Store *scan.Store }

// Attach lets a store answer the questions of Find. The store must be opened with its raft store.
func Attach(to *rpc.Local, s *scan.Store) { to.Attach(Local{s}) }

// Survey returns the store's replicas, their newest commits, their locks, and the prewrites in
// their raft logs. For the commits, it reads the write-ahead logs and the properties of the SSTs.
// It reads an entire SST only if its properties cannot be trusted.
func (l Local) Survey(ctx context.Context, r SurveyRequest) (*Survey, error) {
	v, err := newSurveyor(l.Store)
	if err != nil {
		return nil, err
	}
	return v.survey(ctx, r)
}

// LookUp searches for the records of transactions at given keys (q.Keys), the newest commit in
// ranges of raft logs (q.Logs), and the commits of given start_ts at any key (q.Starts). The
// answers have the order of the questions.
func (l Local) LookUp(ctx context.Context, q Questions) (a *Answers, err error) {
	a = new(Answers)
	if a.Keys, err = l.Store.LookUp(ctx, q.Keys); err != nil {
		return nil, err
	}
	for _, r := range q.Logs {
		newest, complete, err := newestLogged(l.Store, r)
		if err != nil {
			return nil, err
		}
		a.Logs = append(a.Logs, LogAnswer{newest, complete})
	}
	a.Commits, err = l.Store.FindCommits(q.Starts, 0, q.Until)
	return a, err
}

// The memory limit divided by memoryPerLock is the number of locks that a survey keeps. A lock
// takes about 2 KiB, with the records found for its transaction. All locks together may use an
// eighth of the memory.
const memoryPerLock = 8 * 2048

// oldestLocks keeps as many locks of the oldest transactions as fit.
type oldestLocks struct {
	most int     // number of locks; 0: no limit
	cut  mvcc.TS // only transactions that started before cut are kept; 0: all are
	// locks are the locks that add has kept, without their values.
	locks []txn.LockAt
}

// add takes one record of the lock column family, which has several locks if it is shared. If there
// are too many locks then, it lowers cut and drops the newer half.
func (o *oldestLocks) add(l scan.LockAt) error {
	locks, _, err := mvcc.ParseLocks(l.Raw)
	if err != nil {
		return err
	}
	for _, one := range locks {
		if o.cut == 0 || one.StartTS < o.cut {
			o.locks = append(o.locks,
				txn.LockAt{UserKey: l.User, Lock: txn.WithoutValue(one), Shared: l.Shared})
		}
	}
	if o.most > 0 && len(o.locks) > o.most {
		starts := make([]mvcc.TS, len(o.locks))
		for i := range o.locks {
			starts[i] = o.locks[i].Lock.StartTS
		}
		slices.Sort(starts)
		o.cut = starts[o.most/2]
		// Drop all locks of a transaction or none.
		o.locks = slices.DeleteFunc(o.locks, func(l txn.LockAt) bool {
			return l.Lock.StartTS >= o.cut
		})
	}
	return nil
}

// surveyor is the state of one Local.Survey. newSurveyor fills it with the replicas that hold data.
type surveyor struct {
	store  *scan.Store
	finder scan.RegionFinder // for the regions in indexes
	// indexes has those of each replica, by region id.
	indexes map[uint64]logIndexes
	// prewrites is filled by readLog.
	prewrites loggedPrewrites
}

type logIndexes struct{ Truncated, Applied, Last uint64 }

func newSurveyor(s *scan.Store) (*surveyor, error) {
	v := &surveyor{store: s, indexes: map[uint64]logIndexes{}}
	for _, r := range s.Regions {
		own, here := r.State.Region.PeerOn(s.Ident.StoreID)
		serving := r.State.State == raftstate.Normal || r.State.State == raftstate.Merging
		if !r.Live() || !here || own.IsWitness || !serving {
			continue // the store has no data of the region, or not all of it
		}
		raft, err := s.RaftStateOf(r.ID)
		if err != nil && !errs.Unreadable(err) { // with a damaged one, the replica has no log
			return nil, err
		}
		d := raftstate.Derive(raft, r.Apply)
		v.indexes[r.ID] = logIndexes{d.Truncated.Index, d.Applied, d.Last}
	}
	v.finder = s.FinderOfSome(func(r scan.Region) bool {
		_, surveyed := v.indexes[r.ID]
		return surveyed
	})
	return v, nil
}

// survey collects the replicas, their locks and their newest commits. Unless o.NoLogs is set, it
// also reads their raft logs.
func (v *surveyor) survey(ctx context.Context, o SurveyRequest) (*Survey, error) {
	s := v.store
	out := &Survey{ClusterID: s.Ident.ClusterID, StoreLimits: StoreLimits{
		StoreID: s.Ident.StoreID, Dir: s.Layout.Dir, Regions: []RegionLimits{}}}
	out.Replicas = slices.Grow(out.Replicas, len(v.indexes))
	for r := range v.finder.Regions() {
		d := r.State.Region
		out.Replicas = append(out.Replicas, Replica{Applied: v.indexes[r.ID].Applied,
			Region: raftstate.Region{ID: d.ID, StartKey: d.StartKey, EndKey: d.EndKey,
				Epoch: d.Epoch}})
	}
	kept := oldestLocks{most: int(cmp.Or(o.Memory, s.Memory()) / memoryPerLock)}
	err := s.EachLock(func(l scan.LockAt) error {
		if _, ok := v.finder.Find(mvcc.LockKey(l.User)); !ok {
			return nil // a leftover of a region that this store no longer has
		}
		out.LockedKeys++
		return kept.add(l)
	})
	if err != nil {
		return nil, err
	}
	out.Locks, out.Cut = kept.locks, kept.cut
	bounds, err := s.NewestByRegion(ctx, v.finder)
	if err != nil {
		return nil, err
	}
	out.Newest = bounds[scan.AnyRegion].Exact
	out.NewestTime = out.Newest.RFC3339()
	out.Regions = slices.Grow(out.Regions, len(v.indexes))
	for _, id := range slices.Sorted(maps.Keys(v.indexes)) {
		r, _ := s.Region(id)
		if err := ctx.Err(); err != nil {
			return nil, context.Cause(ctx)
		}
		// newest.Exact is a commit_ts found in the region. newest.AtMost is only an upper bound,
		// because an SST can span several regions. The result has the higher of both, and says
		// whether it is a mere bound. The fields named Waiting are about unapplied entries.
		d, newest := v.indexes[r.ID], bounds[r.ID]
		one := RegionLimits{RegionID: r.ID, Newest: max(newest.Exact, newest.AtMost),
			AtMost: newest.AtMost > newest.Exact, Applied: d.Applied,
			Waiting: d.Last - min(d.Applied, d.Last)}
		one.NewestTime = one.Newest.RFC3339()
		for _, p := range r.State.Region.Peers {
			if !slices.Contains(out.PeerStores, p.StoreID) {
				out.PeerStores = append(out.PeerStores, p.StoreID)
			}
		}
		if !o.NoLogs {
			if one.NewestWaiting, err = v.readLog(r.ID, out); err != nil {
				return nil, err
			}
			one.NewestWaitingTime = one.NewestWaiting.RFC3339()
		}
		out.Regions = append(out.Regions, one)
	}
	out.Logged = v.prewrites.finish()
	out.LogFloor = v.prewrites.floor
	return out, nil
}
