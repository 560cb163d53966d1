package decide

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// withRelockingMarked returns a copy of the input in which no lagging replica can bring a stale
// lock back.
//
// For example, log entry 20 has written a stale lock, and the repair deletes that lock on stores 1
// and 2. Their reports say so with a LockedAt of at least 20. Store 3 has applied only entry 18,
// and would write the lock after its start. It would then differ from the others, and panic as a
// leader. So its replica gets gaps, and the planner replaces it like a damaged one.
func withRelockingMarked(in report.Input) report.Input {
	lockedAt := map[uint64]uint64{} // a log index for each region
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
			q := copyPeer(p)
			q.Gaps = "it has yet to write a lock that the other replicas delete"
			q.Restored = true // keeps these gaps out of the loss statement
			in.Peers[i] = q
		}
	}
	return in
}
