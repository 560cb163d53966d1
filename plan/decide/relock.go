package decide

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
)

// withoutRelocking returns the input in which no replica counts as intact that has yet to write a
// stale lock. The other replicas delete that lock now, so this one would differ from them, and
// panic as a leader. It does not change in.
func withoutRelocking(in plan.Input) plan.Input {
	lockedAt := map[uint64]uint64{}
	for _, p := range in.Peers {
		if p.LockedAt > 0 {
			lockedAt[p.RegionID] = max(lockedAt[p.RegionID], p.LockedAt)
		}
	}
	if len(lockedAt) == 0 {
		return in
	}
	in.Peers = slices.Clone(in.Peers)
	for i, p := range in.Peers {
		if p.Usable && p.Gaps == "" && p.Applied < lockedAt[p.RegionID] {
			q := *p
			q.PeerRecords, in.Peers[i] = new(*p.PeerRecords), &q
			q.Gaps, q.Restored = "it has yet to write a lock that the other replicas delete", true
		}
	}
	return in
}
