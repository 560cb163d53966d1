package repair

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/repair/guard"
	"github.com/tikv-repair/tikv-repair/repair/report"
	"github.com/tikv-repair/tikv-repair/scan"
)

// guardRows adds a problem to each store that loses rows which the result lacks. An interrupted
// repair has passed the guard before, and its stores may be half changed. Run calls guardRows; a
// planner may call it earlier.
func guardRows(ctx context.Context, o Options, parts []*Part) error {
	compared := o.plan != nil && o.plan.RowsCompared
	if len(parts) == 0 || compared || slices.ContainsFunc(parts, func(p *Part) bool {
		return p.Tx != nil || p.guarded
	}) {
		return nil
	}
	r := guard.Repair{Plan: o.plan, SafePoint: mvcc.MaxTS}
	if o.safePoint != nil {
		r.SafePoint = *o.safePoint
	}
	if o.plan != nil {
		r.Problems = slices.Clone(o.plan.Problems)
	}
	for _, p := range parts {
		r.Problems = append(r.Problems, p.Result.Problems...)
		r.Stores = append(r.Stores,
			guard.Member{Store: guarded(p.Store, p.erased), Actions: p.Actions, Forgets: p.Forgets})
		for _, s := range p.Others {
			r.Stores = append(r.Stores, guard.Member{Store: guarded(s, nil)})
		}
	}
	if r.Idle() {
		return nil
	}
	defer progress.Begin(parts[0].Store.FS, "comparing the rows of deleted replicas").End()
	found, err := guard.Check(ctx, r)
	if err != nil {
		return each(parts[:1], o, func(*Part) error { return err })
	}
	for _, p := range parts {
		more := found[p.Store.Ident.StoreID]
		if p.guarded = true; len(more) == 0 {
			continue
		}
		p.Problems = slices.Concat(p.Problems, more)
		problem.Sort(p.Problems)
		p.Result.Problems = problem.Describe(p.Problems)
		noteDeleted(o.plan, more)
	}
	return nil
}

// noteDeleted adds the rows that the guard misses to the losses of a plan. p may be nil.
func noteDeleted(p *plan.Plan, found []problem.Problem) {
	for _, x := range found {
		if d, ok := x.(*problem.RowsDeleted); ok && p != nil {
			p.Deleted = append(p.Deleted, d)
		}
	}
}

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
	highest := max(p.SafePoint, stated.SafePoint)
	known := p.KnowsSafePoint() || stated.SafePoint != 0 || stated.GCNeverRan
	for _, r := range pd {
		highest = max(highest, r.SafePoint)
		known = known || r.GCNeverRan || r.SafePoint != 0 && !r.SafePointUnsure
	}
	if known {
		o.safePoint = &highest
	}
}
