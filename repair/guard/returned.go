package guard

import (
	"encoding/json"
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
)

// A returned store is one without which the cluster has gone on, and that is now given again. Its
// old replicas may have rows that no other store has, so the problem returned-store blocks the
// plan. The guard solves that problem if it finds all these rows in the result.

// returnedStoreOf decodes a problem if it is returned-store, and the plan keeps none of the store's
// old replicas. The guard then compares all their rows. Otherwise the result is nil.
func returnedStoreOf(p *plan.Plan, j problem.JSON) *problem.ReturnedStore {
	x := new(problem.ReturnedStore)
	if j.Name != x.Name() {
		return nil
	}
	if err := json.Unmarshal(j.Details, x); err != nil || p.Store(x.Store) == nil {
		return nil
	}
	kept := map[uint64]bool{}
	for _, a := range p.Store(x.Store).Actions {
		kept[a.RegionID] = a.Kind != plan.ActionTombstone
	}
	if slices.ContainsFunc(x.Regions, func(id uint64) bool { return kept[id] }) {
		return nil
	}
	return x
}

// leftToTiKV returns a tombstone action for each old replica of a returned store, by store id. The
// plan may lack these actions, because TiKV deletes such a replica itself when it learns that the
// region has removed it. The rows are deleted either way, so the guard must compare them.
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

// Decides tells whether a plan can still be applied if the guard finds no lost rows. That is so if
// no problem blocks the plan, or only returned-store problems that Settle can solve.
func Decides(p *plan.Plan) bool {
	return !slices.ContainsFunc(p.Blocking(), func(j problem.JSON) bool {
		return returnedStoreOf(p, j) == nil
	})
}

// Settle notes in a plan what Check has found for all its stores. A returned store is no problem if
// the result has all its rows. If Settle returns true, the caller must seal the plan.
func Settle(p *plan.Plan, found map[uint64][]problem.Problem) (changed bool) {
	for i, j := range p.Problems {
		if x := returnedStoreOf(p, j); x != nil && len(found[x.Store]) == 0 {
			x.RowsKept, changed = true, true
			p.Problems[i] = problem.Describe([]problem.Problem{x})[0]
		}
	}
	return changed
}
