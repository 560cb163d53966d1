package repair

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
)

// A rewind compares the rows of the replicas that it keeps on several stores. With --quick, it
// leaves out a region if it deletes the same records from each replica, or none, and changes no
// other row. These replicas are as equal afterwards as raft has kept them. That does not hold if GC
// may have passed T, because each store runs GC by itself.

// markUncompared sets Uncompared in these regions of a plan.
func (d *driver) markUncompared(ctx context.Context, p *plan.Plan) error {
	if !d.options.Quick || p.ToTS == 0 || p.MayBeCollected() || p.Heals() || !d.canExamine() ||
		d.options.Silent != nil {
		return nil
	}
	hashes, err := askEach(ctx, d.stores, d.storesAtOnce(), agent.HashRewound, p.ToTS)
	if err != nil {
		return err
	}
	rewound := map[uint64]map[uint64]uint64{} // by store, and by region
	for i, s := range d.stores {
		rewound[s.StoreID] = hashes[i]
	}
	changed := map[uint64]bool{}
	for _, s := range p.Stores {
		for i := range s.Actions {
			if a := &s.Actions[i]; mayChangeRows(a) {
				changed[a.RegionID] = true
			}
		}
	}
	for i := range p.Regions {
		r := &p.Regions[i]
		differsFromFirst := func(store uint64) bool {
			return rewound[store][r.ID] != rewound[r.KeptStores[0]][r.ID]
		}
		r.Uncompared = len(r.KeptStores) > 1 && !changed[r.ID] &&
			!slices.ContainsFunc(r.KeptStores, differsFromFirst)
	}
	return nil
}

// mayChangeRows is false for an action that changes only the records of an existing replica, or
// deletes it.
func mayChangeRows(a *plan.Action) bool {
	return a.Kind == plan.ActionCreate || a.Apply != nil || a.Join != nil || a.Commits != nil
}
