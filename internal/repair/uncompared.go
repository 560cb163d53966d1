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
//
// Hashes of the deleted records show that. Replicas at one applied index nearly always pass, so
// their commits get no pass of their own: the previews hash them, and confirmUncompared looks.

// markUncompared sets Uncompared in these regions of a plan.
func (d *driver) markUncompared(ctx context.Context, p *plan.Plan) error {
	if !d.options.Quick || p.ToTS == 0 || p.MayBeCollected() || p.Heals() || !d.canExamine() ||
		d.options.Silent != nil {
		return nil
	}
	changed := map[uint64]bool{}
	for _, s := range p.Stores {
		for i := range s.Actions {
			if a := &s.Actions[i]; mayChangeRows(a) {
				changed[a.RegionID] = true
			}
		}
	}
	q := agent.Rewound{T: p.ToTS}
	for i := range p.Regions {
		r := &p.Regions[i]
		r.Uncompared = len(r.KeptStores) > 1 && !changed[r.ID]
		if r.Uncompared && !d.leavesHashToPreview(r) {
			q.WithCommits = append(q.WithCommits, r.ID)
		}
	}
	slices.Sort(q.WithCommits)
	hashes, err := askEach(ctx, d.stores, d.storesAtOnce(), agent.HashRewound, q)
	if err != nil {
		return err
	}
	rewound := storeHashes{}
	for i, s := range d.stores {
		rewound[s.StoreID] = hashes[i]
	}
	for i := range p.Regions {
		r := &p.Regions[i]
		r.Uncompared = r.Uncompared && rewound.agreeOn(r)
	}
	return nil
}

// storeHashes has hashes by store, and by region.
type storeHashes map[uint64]map[uint64]uint64

func (h storeHashes) agreeOn(r *plan.RegionPlan) bool {
	return !slices.ContainsFunc(r.KeptStores,
		func(store uint64) bool { return h[store][r.ID] != h[r.KeptStores[0]][r.ID] })
}

func (d *driver) leavesHashToPreview(r *plan.RegionPlan) bool {
	applied := map[uint64]bool{}
	for _, s := range r.Survivors {
		if s.Kept {
			applied[s.Applied] = true
		}
	}
	return len(applied) == 1 && !d.options.hashesAllFirst
}

// confirmUncompared returns errAgain if the previews refute markUncompared.
func (d *driver) confirmUncompared() error {
	deleted := storeHashes{}
	for _, m := range rewoundMembers(d.members) {
		deleted[m.Result.StoreID] = m.Preview.CommitHashes
	}
	for i := range d.plan.Regions {
		r := &d.plan.Regions[i]
		if r.Uncompared && d.leavesHashToPreview(r) && !deleted.agreeOn(r) {
			d.options.Say("the replicas of region %d differ after T: planning again", r.ID)
			d.options.hashesAllFirst = true
			return errAgain
		}
	}
	return nil
}

// mayChangeRows is false for an action that changes only the records of an existing replica, or
// deletes it.
func mayChangeRows(a *plan.Action) bool {
	return a.Kind == plan.ActionCreate || a.Apply != nil || a.Join != nil || a.Commits != nil
}
