package planner

import (
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// gaps lets some stores lose records of a key range, without a trace in any index. Such a store has
// a damaged table, or mend has kept what the damage left.
func (c *simCluster) gaps(st simStats) {
	hit := false
	for _, s := range c.stores {
		lo := c.rnd.Intn(26)
		lost := simSpan{lo, lo + 1 + c.rnd.Intn(26-lo)}
		if c.rnd.Intn(2) == 0 {
			lost = simSpan{0, 26}
		}
		if c.rnd.Intn(3) == 0 {
			continue
		}
		hit = true
		for _, p := range s.peers {
			// The files of a snapshot that waits are in a directory of their own.
			if p.state != raftstate.Applying && p.span.overlaps(lost) {
				p.gaps = append(slices.Clip(p.gaps), lost)
			}
		}
		for k := lost.lo; k < lost.hi; k++ {
			s.data[k] = s.data[k].without(c.rnd.Intn(4))
		}
	}
	if hit {
		st["gaps"]++
	}
}

// without returns the versions of a key without the one at index i, if there is one.
func (v *simVersions) without(i int) *simVersions {
	var kept []*simWrite
	for ; v != nil; v = v.prev {
		kept = append(kept, v.write)
	}
	if i < len(kept) {
		kept = slices.Delete(kept, i, i+1)
	}
	return versionsOf(kept)
}

// inData lists by id the writes in the data of the replicas. A replica does not count where another
// one is newer by a split, a merge or a repair, or if its store was gone for a while: the other one
// may have later writes.
func (c *simCluster) inData() []bool {
	var newest, repaired [26]uint64
	each := func(f func(*simStore, *simPeer, int)) {
		for _, s := range c.stores {
			for _, p := range s.peers {
				for k := p.span.lo; k < p.span.hi; k++ {
					f(s, p, k)
				}
			}
		}
	}
	each(func(_ *simStore, p *simPeer, k int) {
		newest[k] = max(newest[k], p.desc.Epoch.Version)
		repaired[k] = max(repaired[k], p.desc.Epoch.ConfVer)
	})
	out := make([]bool, len(c.writes)+1)
	each(func(s *simStore, p *simPeer, k int) {
		e := p.desc.Epoch
		if !s.returned && p.state != raftstate.Applying && e.Version == newest[k] &&
			e.ConfVer+raftstate.EpochMargin > repaired[k] {
			s.data.mark(simSpan{k, k + 1}, out)
		}
	})
	return out
}

// mayLack tells whether a plan has said that it keeps a replica with gaps for a key. After an
// interrupted apply that can be the earlier plan.
func (c *simCluster) mayLack(key byte) bool {
	return slices.ContainsFunc(c.plans, func(made simPlan) bool {
		return slices.ContainsFunc(made.plan.Regions, func(r plan.RegionPlan) bool {
			return simSpanOf(r.Range.Start, r.Range.End).has(key) &&
				r.Loss.Certainty != loss.None &&
				slices.ContainsFunc(r.Loss.Notes, func(n string) bool {
					return strings.Contains(n, "may be missing records")
				})
		})
	})
}
