package losscheck

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
)

// Suppose that an earlier repair has given up store 3, and the cluster has run without it. Now the
// operator includes store 3 in a new repair: it is a returned store. Its old replicas may have rows
// that no other store has, so the problem returned-store blocks the plan. If the loss check finds
// that the repaired cluster has all these rows, Settle marks the problem as solved.

// returnedStoreOf returns the details of j if it is a returned-store problem that the loss check
// can solve, and nil otherwise. The plan must keep none of the store's old replicas, because the
// loss check then compares all their rows.
func returnedStoreOf(p *plan.Plan, j problem.Record) *problem.ReturnedStore {
	x, ok := problem.Decode[problem.ReturnedStore](j)
	if !ok || p.Store(x.Store) == nil {
		return nil
	}
	kept := map[uint64]bool{}
	for _, a := range p.Store(x.Store).Actions {
		kept[a.RegionID] = a.Kind != plan.ActionTombstone
	}
	if slices.ContainsFunc(x.Regions, func(id uint64) bool { return kept[id] }) {
		return nil
	}
	return &x
}

// leftToTiKV returns a tombstone action for each old replica of a returned store, by store id. The
// plan may lack these actions, because TiKV deletes such a replica itself when it learns that the
// region has removed it. The rows are deleted either way, so the loss check must compare them.
func leftToTiKV(p *plan.Plan) map[uint64][]plan.Action {
	if p == nil {
		return nil
	}
	out := map[uint64][]plan.Action{}
	for _, j := range p.Problems {
		if x := returnedStoreOf(p, j); x != nil {
			for _, id := range x.Regions {
				out[x.Store] = append(out[x.Store],
					plan.Action{Kind: plan.ActionTombstone, RegionID: id})
			}
		}
	}
	return out
}

// Decides tells whether a plan can still be applied if the loss check finds no lost rows. That is
// so if no problem blocks the plan, or only returned-store problems that Settle can solve.
func Decides(p *plan.Plan) bool {
	return !slices.ContainsFunc(p.Blocking(), func(j problem.Record) bool {
		return returnedStoreOf(p, j) == nil
	})
}

// Settle marks the returned-store problem of each store as solved (RowsKept) if Check has found no
// problem on that store. found must be the result of Check for all stores, by store id. If Settle
// has changed the plan, the caller must seal it to renew its hash.
func Settle(p *plan.Plan, found map[uint64][]problem.Problem) (changed bool) {
	for i, j := range p.Problems {
		if x := returnedStoreOf(p, j); x != nil && len(found[x.Store]) == 0 {
			x.RowsKept, changed = true, true
			p.Problems[i] = problem.Describe([]problem.Problem{x})[0]
		}
	}
	return changed
}
