package repair

import (
	"context"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/loss"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/repair/guard"
	"github.com/tikv-repair/tikv-repair/repair/report"
	"github.com/tikv-repair/tikv-repair/scan"
)

const guarding = "comparing the rows of deleted replicas"

// guardRows returns the problems of the stores that lose rows which the result lacks, by store id.
// known are the problems that the stores have found themselves.
func guardRows(ctx context.Context, o *Options, stores []guard.Member,
	known []problem.JSON) (map[uint64][]problem.Problem, error) {
	r := guard.Repair{Stores: stores, Plan: o.plan, Problems: known, SafePoint: mvcc.MaxTS}
	if o.safePoint != nil {
		r.SafePoint = *o.safePoint
	}
	if o.plan != nil {
		r.Problems = slices.Concat(o.plan.Problems, known)
	}
	if r.Idle() || o.plan != nil && o.plan.RowsCompared {
		return nil, nil
	}
	found, err := guard.Check(ctx, r)
	for _, store := range slices.Sorted(maps.Keys(found)) {
		noteDeleted(o.plan, found[store])
	}
	return found, err
}

// noteDeleted adds the rows that the guard misses to the losses of a plan. p may be nil.
func noteDeleted(p *plan.Plan, found []problem.Problem) {
	for _, x := range found {
		if d, ok := x.(*problem.RowsDeleted); ok && p != nil {
			loss.AddDeleted(p, d)
		}
	}
}

// guard judges the change of a cluster. An interrupted repair has passed the guard before, and its
// stores may be half changed.
func (c *conductor) guard(ctx context.Context, o *Options,
	stores []*clusterStore) (map[uint64][]problem.Problem, error) {
	if c.begun() {
		return nil, nil
	}
	var members []guard.Member
	var known []problem.JSON
	for i, s := range stores {
		members = append(members, guard.Member{Store: s, Actions: c.plan.Stores[i].Actions})
		known = append(known, c.members[i].Result.Problems...)
	}
	return guardRows(ctx, o, members, known)
}

// guard judges the change of a single store, and adds the problems to it.
func (p *Part) guard(ctx context.Context, o *Options) error {
	if p.Tx != nil {
		return nil
	}
	members := []guard.Member{
		{Store: guarded(p.Store, p.erased), Actions: p.Actions, Forgets: p.Forgets}}
	for _, s := range p.Others {
		members = append(members, guard.Member{Store: s})
	}
	defer progress.Begin(p.Store.FS, guarding).End()
	found, err := guardRows(ctx, o, members, p.Result.Problems)
	if more := found[p.Store.Ident.StoreID]; len(more) > 0 {
		p.Problems = slices.Concat(p.Problems, more)
		problem.Sort(p.Problems)
		p.Result.Problems = problem.Describe(p.Problems)
	}
	return err
}

// Guarded returns an opened store that a command only reads, for Part.Others.
func Guarded(s *scan.Store) guard.Store { return guarded(s, nil) }

// guarded returns an opened store as the guard sees it.
func guarded(s *scan.Store, erased map[uint64][]plan.Held) guard.Store {
	return guard.Local{Store: s, Erased: erased, Schema: eachTable}
}

func eachTable(ctx context.Context, s *scan.Store, fn func(plan.TableName)) error {
	return report.EachTable(ctx, s, s.RegionFinder(), func(t plan.TableName) error {
		fn(t)
		return nil
	})
}

// follow tells the guard which plan the stores follow. pd may be empty.
func (o *Options) follow(p *plan.Plan, stated plan.Options, pd []*plan.PDReport) {
	o.plan = p
	if highest, known := knownSafePoint(stated, pd); known || p.KnowsSafePoint() {
		o.safePoint = new(max(highest, p.SafePoint))
	}
}

// knownSafePoint returns the highest GC safe point of the operator and of PD, and whether one of
// them is sure of it.
func knownSafePoint(stated plan.Options, pd []*plan.PDReport) (highest mvcc.TS, known bool) {
	highest, known = stated.SafePoint, stated.SafePoint != 0 || stated.GCNeverRan
	for _, r := range pd {
		highest = max(highest, r.SafePoint)
		known = known || r.GCNeverRan || r.SafePoint != 0 && !r.SafePointUnsure
	}
	return highest, known
}
