package compare

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// keepForks saves the forks that align has found. A replica meets its fork only once, while it
// catches up, but the replicas can be grouped again after that.
func (c *comparison) keepForks(all []*group) {
	for _, g := range all {
		for _, p := range g.replicas {
			if p.fork != nil {
				c.forks[p.id()] = p.fork
			}
		}
	}
}

// listForks fills Result.Forks. A fork is an entry in which two logs differ, and that a third
// replica has yet to receive. It counts only if both sources have right rows: then nothing shows
// whose log has the right entry.
func (c *comparison) listForks(all []*group) {
	for i, g := range all {
		r := &c.out.Regions[i]
		for _, p := range g.replicas {
			fork := c.forks[p.id()]
			// replaced: TiKV deletes this replica, or sends it a snapshot instead of entries.
			if fork == nil || p.replaced || r.NoMajority {
				continue
			}
			a, b := fork.Stores[0], fork.Stores[1]
			if slices.ContainsFunc(r.Odd,
				func(o Odd) bool { return o.StoreID == a.StoreID || o.StoreID == b.StoreID }) {
				continue
			}
			// If a split has created the replica only in memory, the store knows it by its parent.
			receiver := report.RegionStore{Region: cmp.Or(p.Parent, g.id), Store: p.store.StoreID}
			c.out.Forks = append(c.out.Forks, plan.Fork{Receiver: receiver,
				Conflict: &problem.LogConflict{Store: a.StoreID, Region: g.id, Source: b.Dir(),
					Index: fork.Index}})
		}
	}
}
