// Package history finds the timestamps to which stopped stores can return.
package history

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/limits"
	"github.com/tikv-repair/tikv-repair/plan/txn"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Options of Limits.
type Options struct {
	// NoLogs skips the entries of the raft logs. Set it if the entries are already applied or will
	// never be applied.
	NoLogs bool
	// Until is the T of a rewind: later commits are only looked for at the keys that locks name. 0:
	// there is no T.
	Until mvcc.TS
}

// Limits finds the timestamps to which the opened stores of one cluster can return. pd may be
// nil. The stores must have been opened with their raft stores.
//
// It reads table properties, write-ahead logs, locks, raft logs and single keys. It reads a whole
// table of the write column family only if the properties of the table cannot be trusted. An error
// of class ErrUsage means that the stores, or PD, do not belong together.
func Limits(ctx context.Context, stores []*scan.Store, pd *plan.PDReport,
	o Options) (*limits.Limits, error) {
	in := limits.Input{PD: pd, NoLogs: o.NoLogs}
	dirs := map[uint64]string{}
	var cut mvcc.TS
	for _, s := range stores {
		bad := func(format string, args ...any) error {
			return &base.Error{Class: base.ErrUsage, Op: "find what limits T", Path: s.Layout.Dir,
				Reason: fmt.Sprintf(format, args...),
				Next:   "name the stores of one cluster, each once, and its PD"}
		}
		switch first := stores[0]; {
		case s.Ident.ClusterID != first.Ident.ClusterID:
			return nil, bad("it belongs to cluster %d, %s to %d", s.Ident.ClusterID,
				first.Layout.Dir, first.Ident.ClusterID)
		case pd != nil && s.Ident.ClusterID != pd.ClusterID:
			return nil, bad("it belongs to cluster %d, PD to %d", s.Ident.ClusterID, pd.ClusterID)
		case dirs[s.Ident.StoreID] != "":
			return nil, bad("it is store %d, and so is %s", s.Ident.StoreID, dirs[s.Ident.StoreID])
		}
		dirs[s.Ident.StoreID] = s.Layout.Dir
		v, err := openView(s)
		if err != nil {
			return nil, err
		}
		defer v.ev.Close()
		one, err := v.gather(ctx, o)
		if err != nil {
			return nil, err
		}
		in.Stores = append(in.Stores, *one)
		in.LogFloor = max(in.LogFloor, v.floor)
		if v.cut != 0 && (cut == 0 || v.cut < cut) {
			cut = v.cut
		}
	}
	var logged []mvcc.TS
	for i := range in.Stores {
		for _, l := range in.Stores[i].Logged {
			if !l.Applied {
				logged = append(logged, l.Lock.StartTS)
			}
		}
	}
	in.CommitOf = scan.NewCommits(stores, cmp.Or(o.Until, mvcc.MaxTS), logged...).CommitOf
	if cut == 0 {
		return limits.Find(in)
	}
	for i := range in.Stores {
		in.Stores[i].Locks = slices.DeleteFunc(in.Stores[i].Locks, func(l txn.LockAt) bool {
			return l.Lock.StartTS >= cut
		})
	}
	l, err := limits.Find(in)
	if err == nil {
		l.LocksBelow = cut
		l.Words = append(l.Words, fmt.Sprintf("only the locks of transactions that started "+
			"before %s = %s were read: --memory is too small for all locks", cut,
			cut.RFC3339()))
	}
	return l, err
}

// limitsPerLock is the memory bound per lock. The locks get an eighth of the memory. A lock takes
// about 2 KiB, with the records found for its transaction.
const limitsPerLock = 8 * 2048

// oldestLocks keeps as many locks of the oldest transactions as fit.
type oldestLocks struct {
	most  int     // number of locks; 0: no limit
	cut   mvcc.TS // only transactions that started before cut are kept; 0: all are
	locks []txn.LockAt
}

func (o *oldestLocks) add(l scan.LockAt) error {
	locks, _, err := mvcc.ParseLocks(bytes.Clone(l.Raw))
	if err != nil {
		return err
	}
	for _, one := range locks {
		if o.cut == 0 || one.StartTS < o.cut {
			o.locks = append(o.locks, txn.LockAt{UserKey: l.User, Lock: one, Shared: l.Shared})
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

// view is the limits.View of one store.
type view struct {
	cut     mvcc.TS // see oldestLocks
	s       *scan.Store
	ev      *scan.Evidence
	regions []scan.Region                // only those that hold data, by start key
	finder  scan.RegionFinder            // for regions
	numbers map[uint64]raftstate.Derived // by region
	logged  logged
	floor   mvcc.TS
}

// openView opens the view. The caller must close its Evidence.
func openView(s *scan.Store) (*view, error) {
	v := &view{s: s, numbers: map[uint64]raftstate.Derived{}}
	for _, r := range s.LiveRegions() {
		own, here := r.State.Region.PeerOn(s.Ident.StoreID)
		if st := r.State.State; !here || own.IsWitness || st != raftstate.Normal &&
			st != raftstate.Merging {
			continue // the store has no data of the region, or not all of it
		}
		raft, err := s.RaftStateOf(r.ID)
		if err != nil {
			return nil, err
		}
		v.numbers[r.ID] = raftstate.Derive(raft, r.Apply)
		v.regions = append(v.regions, r)
	}
	v.finder = scan.FinderOf(v.regions)
	var err error
	v.ev, err = s.Evidence()
	return v, err
}

// WriteByStart and the next three methods implement limits.View.
func (v *view) WriteByStart(user []byte, start mvcc.TS) (mvcc.TS, mvcc.Write, bool, error) {
	return v.ev.WriteByStart(user, start)
}

func (v *view) RollbackAt(user []byte, start mvcc.TS) (bool, error) {
	return v.ev.RollbackAt(user, start)
}

func (v *view) LockOf(user []byte) ([]mvcc.Lock, error) { return v.ev.LockOf(user) }

func (v *view) Holder(user []byte) (raftstate.Region, uint64, bool) {
	r, ok := v.finder.Find(mvcc.LockKey(user))
	return r.State.Region, v.numbers[r.ID].Applied, ok
}

// gather collects from one store everything that limits.Find needs.
func (v *view) gather(ctx context.Context, o Options) (*limits.Store, error) {
	s := v.s
	out := &limits.Store{View: v, StoreLimits: limits.StoreLimits{StoreID: s.Ident.StoreID,
		Dir: s.Layout.Dir, Regions: []limits.RegionLimits{}},
		Pending: map[limits.KeyStart]limits.PendingWrite{}}
	kept := oldestLocks{most: int(s.Memory() / limitsPerLock)}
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
	out.Locks, v.cut = kept.locks, kept.cut
	bounds, err := s.NewestByRegion(ctx, v.finder)
	if err != nil {
		return nil, err
	}
	out.Newest = bounds[scan.AnyRegion].Exact
	out.NewestTime = out.Newest.RFC3339()
	regions := slices.Clone(v.regions)
	slices.SortFunc(regions, func(a, b scan.Region) int { return cmp.Compare(a.ID, b.ID) })
	peers := map[uint64]bool{}
	for _, r := range regions {
		if err := ctx.Err(); err != nil {
			return nil, context.Cause(ctx)
		}
		d, b := v.numbers[r.ID], bounds[r.ID]
		one := limits.RegionLimits{RegionID: r.ID, Newest: max(b.Exact, b.AtMost),
			AtMost: b.AtMost > b.Exact, Applied: d.Applied,
			Waiting: d.Last - min(d.Applied, d.Last)}
		one.NewestTime = one.Newest.RFC3339()
		for _, p := range r.State.Region.Peers {
			if !peers[p.StoreID] {
				peers[p.StoreID] = true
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
	out.Logged = v.logged.locks()
	v.floor = v.logged.floor
	return out, nil
}
