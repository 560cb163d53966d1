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
// A violation names store 0 and region 0, because no replica is to blame. checkPacked also sets
// c.packed to the ranges of these regions, for checkServesAllKeys. Neighbours become one range.
func (c *result) checkPacked() {
	var last *raftstate.Region
	for r := range c.in.Packed.Regions() {
		now := r.Live[0].Region
		unhealthy := slices.ContainsFunc(r.Live, func(p *plan.PeerReport) bool {
			return p.Gaps != "" || p.Region != now && !p.Region.Equal(*now)
		})
		if unhealthy || last != nil && plan.StartBeforeEnd(now.StartKey, last.EndKey) {
			c.report(0, 0, "the planner has left out region %d", r.ID)
			return
		}
		if last == nil || !bytes.Equal(last.EndKey, now.StartKey) {
			last = &raftstate.Region{ID: r.ID, StartKey: bytes.Clone(now.StartKey)}
			c.packed = append(c.packed, last)
		}
		last.EndKey = append(last.EndKey[:0], now.EndKey...)
	}
	c.eachRegion(func(all []peerAfter) {
		for _, l := range all {
			i := sort.Search(len(c.packed), func(i int) bool {
				return plan.StartBeforeEnd(l.region.StartKey, c.packed[i].EndKey)
			})
			if i < len(c.packed) && plan.StartBeforeEnd(c.packed[i].StartKey, l.region.EndKey) {
				c.report(0, 0, "the planner has left out a region with keys of region %d",
					l.region.ID)
			}
		}
	})
}
