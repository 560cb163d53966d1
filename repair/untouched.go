package repair

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/repair/agent"
)

// A rewind compares the rows of the replicas that it keeps on several stores. With --quick, it
// leaves out the regions in which it changes no row: these replicas are as equal afterwards as raft
// has kept them. That does not hold if GC may have passed T, because each store runs GC by itself.

// markUntouched sets Untouched in the regions of a quick rewind whose rows stay as they are.
func (d *driver) markUntouched(ctx context.Context, p *plan.Plan) error {
	if !d.options.Quick || p.ToTS == 0 || p.MayBeCollected() || p.Heals() || !d.canExamine() ||
		d.options.Rehearsal != nil {
		return nil
	}
	rewound := make([][]uint64, len(d.stores))
	err := ask.Each(ctx, d.stores, d.storesAtOnce(),
		func(ctx context.Context, i int, s *clusterStore) (err error) {
			rewound[i], err = agent.RegionsToRewind.Of(ctx, s, p.ToTS)
			return err
		})
	if err != nil {
		return err
	}
	touched := map[uint64]bool{}
	for _, id := range slices.Concat(rewound...) {
		touched[id] = true
	}
	for _, s := range p.Stores {
		for i := range s.Actions {
			if a := &s.Actions[i]; mayChangeRows(a) {
				touched[a.RegionID] = true
			}
		}
	}
	for i := range p.Regions {
		r := &p.Regions[i]
		r.Untouched = len(r.KeptStores) > 1 && !touched[r.ID]
	}
	return nil
}

// mayChangeRows is false for an action that changes only the records of an existing replica, or
// deletes it.
func mayChangeRows(a *plan.Action) bool {
	isNew := a.Kind != plan.ActionRewrite && a.Kind != plan.ActionTombstone
	return isNew || a.Apply != nil || a.Join != nil || a.Commits != nil || a.DeleteData
}
