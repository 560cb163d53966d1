package audit

import (
	"bytes"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// These checks test the key ranges that the replicas have after a plan. The field act of a replica
// is its action; nil if the plan does not change it. c.p.Alone means that the plan has only one
// store of its cluster.

// checkNoOverlap tests that no two replicas of a store share keys. It blames the replica that the
// plan changes, or else the one with the lower version. It ignores two unchanged replicas of a
// store that is repaired alone: the plan cannot delete them.
func (c *checker) checkNoOverlap() {
	stores := map[uint64][]peerAfter{}
	c.eachRegion(func(all []peerAfter) {
		for _, replica := range all {
			stores[replica.store] = append(stores[replica.store], replica)
		}
	})
	for _, store := range slices.Sorted(maps.Keys(stores)) {
		here := stores[store]
		slices.SortFunc(here, func(a, b peerAfter) int {
			return bytes.Compare(a.region.StartKey, b.region.StartKey)
		})
		for i, a := range here {
			for _, b := range here[i+1:] {
				if !keyrange.StartBeforeEnd(b.region.StartKey, a.region.EndKey) {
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
func (c *checker) checkServesAllKeys() {
	if c.p.Alone {
		return
	}
	// Collect the key ranges. c.packed has those of the packed regions, which the plan does not
	// change.
	unchanged, changed := slices.Clone(c.packed), []*raftstate.Region(nil)
	c.eachRegion(func(all []peerAfter) {
		newest := newestOf(all)
		for _, replica := range all {
			// Of the unchanged replicas, take the one with the newest epoch, and each that has keys
			// beyond it. A replica that has yet to apply a split still has the wider range.
			if replica.act != nil {
				changed = append(changed, replica.region)
			} else if replica.store == newest.store || !keyrange.Covers(newest.region.StartKey,
				newest.region.EndKey, replica.region.StartKey, replica.region.EndKey) {
				unchanged = append(unchanged, replica.region)
			}
		}
	})
	byStart := func(a, b *raftstate.Region) int { return bytes.Compare(a.StartKey, b.StartKey) }
	slices.SortFunc(unchanged, byStart)
	slices.SortFunc(changed, byStart)
	// Merge the two lists. The regions so far cover all keys below coveredTo. An empty coveredTo is
	// the start of the key space before the first region, and its end afterwards.
	var coveredTo raftstate.Key
	for first := true; len(unchanged)+len(changed) > 0; first = false {
		from := &unchanged
		if len(unchanged) == 0 || (len(changed) > 0 && byStart(changed[0], unchanged[0]) < 0) {
			from = &changed
		}
		r := (*from)[0]
		*from = (*from)[1:]
		if bytes.Compare(coveredTo, r.StartKey) < 0 {
			c.report(noStore, noRegion, "no region serves the keys %s to %s", coveredTo, r.StartKey)
		}
		if first || keyrange.CompareEnds(r.EndKey, coveredTo) > 0 {
			coveredTo = r.EndKey
		}
		if len(coveredTo) == 0 {
			return
		}
	}
	c.report(noStore, noRegion, "no region serves the keys from %s on", coveredTo)
}
