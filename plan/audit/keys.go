package audit

import (
	"bytes"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// These checks test the key ranges that the replicas have after a plan. The field act of a replica
// is its action; nil if the plan does not change it. c.p.Alone means that the plan has only one
// store of its cluster.

// checkNoOverlap tests that no two replicas of a store share keys. It blames the replica that the
// plan changes, or else the one with the lower version. It ignores two unchanged replicas of a
// store that is repaired alone: the plan cannot delete them.
func (c *result) checkNoOverlap() {
	stores := map[uint64][]peerAfter{}
	c.eachRegion(func(all []peerAfter) {
		for _, l := range all {
			stores[l.store] = append(stores[l.store], l)
		}
	})
	for _, store := range slices.Sorted(maps.Keys(stores)) {
		here := stores[store]
		slices.SortFunc(here, func(a, b peerAfter) int {
			return bytes.Compare(a.region.StartKey, b.region.StartKey)
		})
		for i, a := range here {
			for _, b := range here[i+1:] {
				if !plan.StartBeforeEnd(b.region.StartKey, a.region.EndKey) {
					break
				}
				changesA, changesB := a.act != nil, b.act != nil
				blameA := changesA
				if changesA == changesB {
					blameA = a.region.Epoch.Version < b.region.Epoch.Version
				}
				other, blamed := a, b
				if blameA {
					other, blamed = b, a
				}
				if !c.p.Alone || blamed.act != nil {
					c.report(store, blamed.region.ID, "it overlaps region %d on the same store: "+
						"TiKV deletes the files of one of them", other.region.ID)
				}
			}
		}
	}
}

// checkServesAllKeys tests that the regions cover the entire key space. It walks the changed and
// the unchanged regions together, by start key. A plan for one store alone is exempt.
func (c *result) checkServesAllKeys() {
	if c.p.Alone {
		return
	}
	stay, changed := slices.Clone(c.packed), []*raftstate.Region(nil)
	c.eachRegion(func(all []peerAfter) {
		newest := newestOf(all)
		for _, l := range all {
			// Before TiKV has carried out a split, its replicas have different ranges.
			if l.act != nil {
				changed = append(changed, l.region)
			} else if l.store == newest.store || !plan.Covers(newest.region.StartKey,
				newest.region.EndKey, l.region.StartKey, l.region.EndKey) {
				stay = append(stay, l.region)
			}
		}
	})
	byStart := func(a, b *raftstate.Region) int { return bytes.Compare(a.StartKey, b.StartKey) }
	slices.SortFunc(stay, byStart)
	slices.SortFunc(changed, byStart)
	// The regions so far cover the keys up to end. After the first one, an empty end is no bound.
	var end raftstate.Key
	for first := true; len(stay)+len(changed) > 0; first = false {
		from := &stay
		if len(stay) == 0 || (len(changed) > 0 && byStart(changed[0], stay[0]) < 0) {
			from = &changed
		}
		r := (*from)[0]
		*from = (*from)[1:]
		if bytes.Compare(end, r.StartKey) < 0 {
			c.report(noStore, noRegion, "no region serves the keys %s to %s", end, r.StartKey)
		}
		if first || plan.CompareEnds(r.EndKey, end) > 0 {
			end = r.EndKey
		}
		if len(end) == 0 {
			return
		}
	}
	c.report(noStore, noRegion, "no region serves the keys from %s on", end)
}
