package audit

import (
	"bytes"
	"slices"
	"sort"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// checkPacked tests that the planner was right to skip the packed regions. The replicas of such a
// region must have equal descriptors and no gaps. No other region may overlap it. These rules are
// stricter than the invariants, which therefore need not look at packed regions.
//
// checkPacked also sets c.packed to the ranges of these regions, for checkServesAllKeys. Neighbours
// become one range.
func (c *checker) checkPacked() {
	// The packed regions come in key order. Each extends lastRange, or begins a new range.
	var lastRange *raftstate.Region
	for r := range c.in.Packed.Regions() {
		region := r.Live[0].Region
		unhealthy := slices.ContainsFunc(r.Live, func(p *report.PeerReport) bool {
			sameDescriptor := p.Region == region || p.Region.Equal(*region)
			return p.Gaps != "" || !sameDescriptor
		})
		overlapsLast := lastRange != nil &&
			keyrange.StartBeforeEnd(region.StartKey, lastRange.EndKey)
		if unhealthy || overlapsLast {
			c.report(noStore, noRegion, "the planner has left out region %d", r.ID)
			return
		}
		if lastRange == nil || !bytes.Equal(lastRange.EndKey, region.StartKey) {
			lastRange = &raftstate.Region{ID: r.ID, StartKey: bytes.Clone(region.StartKey)}
			c.packed = append(c.packed, lastRange)
		}
		lastRange.EndKey = append(lastRange.EndKey[:0], region.EndKey...)
	}
	// No unpacked region may overlap these ranges after the repair. For each peer, find the first
	// range that ends after the start of its region.
	c.eachRegion(func(peers []peerAfter) {
		for _, peer := range peers {
			i := sort.Search(len(c.packed), func(i int) bool {
				return keyrange.StartBeforeEnd(peer.region.StartKey, c.packed[i].EndKey)
			})
			if i < len(c.packed) && keyrange.StartBeforeEnd(c.packed[i].StartKey,
				peer.region.EndKey) {
				c.report(noStore, noRegion,
					"the planner has left out a region with keys of region %d", peer.region.ID)
			}
		}
	})
}
