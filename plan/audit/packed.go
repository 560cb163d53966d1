package audit

import (
	"bytes"
	"slices"
	"sort"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// checkPacked tests that the planner was right to skip the packed regions. The replicas of such a
// region must have equal descriptors and no gaps. No other region may overlap it. These rules are
// stricter than the invariants, which therefore need not look at packed regions.
//
// checkPacked also sets c.packed to the ranges of these regions, for checkServesAllKeys. Neighbours
// become one range.
func (c *result) checkPacked() {
	var last *raftstate.Region
	for r := range c.in.Packed.Regions() {
		region := r.Live[0].Region
		unhealthy := slices.ContainsFunc(r.Live, func(p *plan.PeerReport) bool {
			sameDescriptor := p.Region == region || p.Region.Equal(*region)
			return p.Gaps != "" || !sameDescriptor
		})
		overlapsLast := last != nil && plan.StartBeforeEnd(region.StartKey, last.EndKey)
		if unhealthy || overlapsLast {
			c.report(noStore, noRegion, "the planner has left out region %d", r.ID)
			return
		}
		if last == nil || !bytes.Equal(last.EndKey, region.StartKey) {
			last = &raftstate.Region{ID: r.ID, StartKey: bytes.Clone(region.StartKey)}
			c.packed = append(c.packed, last)
		}
		last.EndKey = append(last.EndKey[:0], region.EndKey...)
	}
	c.eachRegion(func(all []peerAfter) {
		for _, l := range all {
			i := sort.Search(len(c.packed), func(i int) bool {
				return plan.StartBeforeEnd(l.region.StartKey, c.packed[i].EndKey)
			})
			if i < len(c.packed) && plan.StartBeforeEnd(c.packed[i].StartKey, l.region.EndKey) {
				c.report(noStore, noRegion,
					"the planner has left out a region with keys of region %d", l.region.ID)
			}
		}
	})
}
