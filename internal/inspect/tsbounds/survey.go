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

// The questions of Find to a store. They and their answers hold no value of a row.
var (
	askSurvey = rpc.New("limits/survey", local.survey).Checked(rpc.NotNil)
	askLogs   = rpc.New("limits/logs", local.readRanges).Checked(rpc.OneEach)
)

// local answers them on the host of a store.
type local struct{ store *scan.Store }

// Attach lets a store answer the questions of Find. The store must be opened with its raft store.
func Attach(to *rpc.Local, s *scan.Store) { to.Attach(local{s}) }

// survey is the first answer of a store.
type survey struct {
	ClusterID uint64
	StoreLimits
	// Cut is set if only the locks of transactions that began before it fit into memory.
	Cut mvcc.TS
	// Prewrites are those of the applied log entries, of transactions from LogFloor on.
	Prewrites  []txn.LockAt
	LogFloor   mvcc.TS
	PeerStores []uint64 // the stores that the descriptors of the replicas name
	Unreadable []string // a sentence for each part of a log that could not be read
}

// Locate implements rpc.Located.
func (s *survey) Locate(h rpc.Host) { s.Dir = h.String() }

// The memory limit divided by memoryPerLock is the number of locks that the planner gets. A lock
// takes about 2 KiB, with the records found for its transaction. All locks together may use an
// eighth of the memory.
const memoryPerLock = 8 * 2048

// oldestLocks finds the oldest transactions whose locks fit into memory.
type oldestLocks struct {
	most int     // number of locks; 0: no limit
	cut  mvcc.TS // the transactions that started before cut fit; 0: all do
	// starts has the start_ts of each of their locks.
	starts []mvcc.TS
}

// add takes one lock. If there are too many locks then, it lowers cut and drops the newer half.
func (o *oldestLocks) add(start mvcc.TS) {
	if o.most == 0 || o.cut != 0 && start >= o.cut {
		return
	}
	if o.starts = append(o.starts, start); len(o.starts) > o.most {
		slices.Sort(o.starts)
		o.cut = o.starts[o.most/2]
		o.starts = o.starts[:slices.Index(o.starts, o.cut)] // all locks of a transaction, or none
	}
}

// surveyor is the state of one local.survey. newSurveyor fills it with the replicas that hold data.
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

// survey returns the store's replicas, their newest commits, and the prewrites in their raft logs.
// For the commits, it reads the write-ahead logs and the properties of the SSTs. It reads an entire
// SST only if its properties cannot be trusted. memory is the store's share of Options.Memory.
func (l local) survey(ctx context.Context, memory int64) (*survey, error) {
	s := l.store
	v, err := newSurveyor(s)
	if err != nil {
		return nil, err
	}
	out := &survey{ClusterID: s.Ident.ClusterID, StoreLimits: StoreLimits{
		StoreID: s.Ident.StoreID, Dir: s.Layout.Dir, Regions: []RegionLimits{}}}
	fitting := oldestLocks{most: int(cmp.Or(memory, s.Memory()) / memoryPerLock)}
	err = s.EachLock(func(at scan.LockAt) error {
		if _, ok := v.finder.Find(mvcc.LockKey(at.User)); !ok {
			return nil // a leftover of a region that this store no longer has
		}
		out.LockedKeys++
		for _, lock := range at.Locks {
			fitting.add(lock.StartTS)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	out.Cut = fitting.cut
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
		if one.NewestWaiting, err = v.readLog(r.ID, out); err != nil {
			return nil, err
		}
		one.NewestWaitingTime = one.NewestWaiting.RFC3339()
		out.Regions = append(out.Regions, one)
	}
	out.Prewrites = v.prewrites.finish()
	out.LogFloor = v.prewrites.floor
	return out, nil
}
