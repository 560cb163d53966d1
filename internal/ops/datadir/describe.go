package datadir

import (
	"cmp"
	"context"
	"errors"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/inspect/diskusage"
	"github.com/tikv-repair/tikv-repair/internal/inspect/explain"
	"github.com/tikv-repair/tikv-repair/internal/repair/clean"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// AskInspect describes a store.
var AskInspect = rpc.New("inspect", inspectOne)

// inspectOne shows one store, and returns nil for PD. If only the raft store is damaged, it shows
// the rest.
func inspectOne(a job, _ context.Context, _ rpc.Empty) (*describe.Inspection, error) {
	if describe.IsPD(a.FS, a.Dir) {
		return nil, nil
	}
	o, dir := a.tolerantOptions(), a.Dir
	s, err := scan.Open(a.FS, dir, o)
	var raftErr error
	if errors.Is(err, errs.ErrCorrupt) || errors.Is(err, errs.ErrUnsupported) {
		raftErr = err
		o.NoRaft, o.Overrides.NoRaft = true, true
		if s, err = scan.Open(a.FS, dir, o); err != nil {
			return nil, raftErr
		}
	}
	if err != nil {
		return nil, err
	}
	defer a.closeStore(s)
	a.sayRunning(s)
	a.tellDamage(s)
	in := describe.Inspect(s)
	if raftErr != nil {
		in.Unreadable = append(in.Unreadable, "raft store: "+raftErr.Error())
	}
	return in, nil
}

type RegionsRead struct {
	describe.StoreRegions
	ClusterID uint64
	Damage    *errs.Portable // of the raft store, or of a file whose sizes were needed
}

type RegionQuery struct {
	describe.RegionQuery
	CountVersions bool
}

var AskRegions = rpc.New("region", readRegions)

// readRegions reads the regions of one store. If the raft store is damaged, it sets Damage and
// reads only the key-value database.
func readRegions(a job, ctx context.Context, q RegionQuery) (r RegionsRead, err error) {
	s, err := a.openStore(a.Dir, a.tolerantOptions())
	if errors.Is(err, errs.ErrCorrupt) {
		first := err
		if s, err = a.openStore(a.Dir, a.optionsWithoutRaft()); err != nil {
			return r, first
		}
		r.Damage = errs.Pack(first)
	}
	if err != nil {
		return r, err
	}
	defer a.tellDamage(s)
	a.local.Defer(s.Close) // it stays open for the names
	store := explain.Attach(a.local, s)
	r.ClusterID, r.StoreID, r.Runs = s.Ident.ClusterID, s.Ident.StoreID, !s.AsOf.IsZero()
	if r.Regions, err = describe.Regions(s, q.RegionQuery); err != nil {
		return r, err
	}
	if q.CountVersions && len(r.Regions) == 1 {
		if err := store.CountVersions(ctx, r.Regions[0]); err != nil {
			return r, err
		}
	}
	if err = store.EstimateSizes(r.Regions); errs.Unreadable(err) {
		r.Damage, err = cmp.Or(r.Damage, errs.Pack(err)), nil
	}
	return r, err
}

// AskSpace lists the deletable files of a store, on its host. A safe point of 0 means unknown.
var AskSpace = rpc.New("space", job.findSpace).Checked(rpc.NotNil)

func (j job) findSpace(_ context.Context, safePoint mvcc.TS) (*diskusage.Report, error) {
	return clean.FindSpace(j.FS, j.Dir,
		diskusage.Options{Open: j.allowRunning(j.ScanOptions()), Estimate: true,
			SafePoint: safePoint})
}
