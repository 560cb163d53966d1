package plan

import (
	"bytes"
	"cmp"
	"math"
	"slices"

	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Rank holds all that decides which replica is the best. The planner, inspect --limits and the
// commands that read rows use this one ranking. A caller leaves out the facts that it does not
// know.
type Rank struct {
	StoreID uint64
	// Region is the descriptor of the replica. For RankSpans, it must be the one at Index.
	Region *raftstate.Region
	// LastResort: the replica counts only for keys that no other replica has.
	LastResort bool
	// Abandoned: an earlier repair has counted the store as failed.
	Abandoned bool
	// Gaps: records that the replica has applied are missing.
	Gaps bool
	// Outvoted: the replica has a record that the majority contradicts.
	Outvoted bool
	// Forked is true if the logs of the two compared replicas have forked, and clients have last
	// written to the other replica.
	Forked bool
	// Contradicted: the replica's log contradicts committed entries of another replica.
	Contradicted bool
	// Term and Index name the last log entry whose writes the replica has or can apply.
	Term, Index uint64
	// Snapshot: the replica has yet to apply a snapshot.
	Snapshot bool
	Applied  uint64
	// Unsplit: Region is a part that an unapplied split cuts off. It has the id of its parent.
	Unsplit bool
}

// Compare orders two replicas of one region. The result is positive if a is better.
//
// As in a raft election, the term of the last entry decides, then its index. But a replica with
// gaps is worse than an intact one, however long its log is: nobody knows which rows it lacks.
// Replicas on different stores are never equal, so the order of the stores cannot matter.
func (a Rank) Compare(b Rank) int {
	x, _ := a.Region.PeerOn(a.StoreID)
	y, _ := b.Region.PeerOn(b.StoreID)
	// Gaps do not count against a replica if the other one has missed an earlier repair.
	gapsA := a.Gaps && !Outlived(b.Region, a.Region)
	gapsB := b.Gaps && !Outlived(a.Region, b.Region)
	return cmp.Or(
		preferFalse(a.LastResort, b.LastResort),
		preferFalse(a.Abandoned, b.Abandoned),
		preferFalse(gapsA, gapsB),
		preferFalse(a.Outvoted, b.Outvoted),
		preferFalse(a.Forked, b.Forked),
		preferFalse(a.Contradicted, b.Contradicted),
		cmp.Compare(a.Term, b.Term),
		cmp.Compare(a.Index, b.Index),
		preferFalse(a.Snapshot, b.Snapshot),
		cmp.Compare(a.Applied, b.Applied),
		preferFalse(x.Role == raftstate.Learner, y.Role == raftstate.Learner),
		cmp.Compare(y.ID, x.ID),
		cmp.Compare(b.StoreID, a.StoreID))
}

// preferFalse compares one flaw of two replicas. The result is positive if only b has it.
func preferFalse(a, b bool) int { return Btoi(b) - Btoi(a) }

// Outlived tells whether the replica with the descriptor a has missed an earlier repair that b has
// gone through. A repair raises conf_ver by at least EpochMargin, which shows it. The replica of a
// is then out of date, even if it is intact.
func Outlived(a, b *raftstate.Region) bool {
	return a.Epoch.ConfVer+raftstate.EpochMargin <= b.Epoch.ConfVer
}

// Recreated is the RangeVersion of a region that a recovery has created.
const Recreated = math.MaxUint64

// RangeVersion orders regions that have the same keys: the higher one is newer.
//
// Every split and merge raises the version, so the only normal region with version 1 is the first
// one of a cluster, which has the entire key space. A recovery creates other regions with version 1
// for keys that no store had. They are newer than replicas that come back later.
func RangeVersion(r *raftstate.Region) uint64 {
	if r.Epoch.Version <= 1 && len(r.StartKey)+len(r.EndKey) > 0 {
		return Recreated
	}
	return r.Epoch.Version
}

// RankedSpan is a part of the key space in which no region begins or ends.
type RankedSpan struct {
	Span
	// Replicas are the indexes of the replicas that have these keys, the best one first.
	Replicas []int
}

// RankSpans divides the entire key space at the borders of the replicas, and ranks the replicas of
// each part. If regions overlap, the one whose best replica has the higher RangeVersion comes
// first. The result does not depend on the order of the replicas.
func RankSpans(replicas []Rank) []RankedSpan {
	borders := []raftstate.Key{nil}
	for _, r := range replicas {
		borders = append(borders, r.Region.StartKey, r.Region.EndKey)
	}
	compare := func(a, b raftstate.Key) int { return bytes.Compare(a, b) }
	slices.SortFunc(borders, compare)
	borders = slices.CompactFunc(borders,
		func(a, b raftstate.Key) bool { return compare(a, b) == 0 })
	out := make([]RankedSpan, len(borders))
	for i := 1; i < len(borders); i++ {
		out[i-1].End, out[i].Start = borders[i], borders[i]
	}
	for _, i := range BestFirst(replicas) {
		r := replicas[i].Region
		at, _ := slices.BinarySearchFunc(borders, r.StartKey, compare)
		for ; at < len(out) && StartBeforeEnd(borders[at], r.EndKey); at++ {
			out[at].Replicas = append(out[at].Replicas, i)
		}
	}
	return out
}

// BestFirst sorts replicas of any regions, and returns their indexes. For each key, the first
// replica in that order that has the key is the best one to read it from.
func BestFirst(replicas []Rank) []int {
	order := make([]int, len(replicas))
	for i := range order {
		order[i] = i
	}
	// Outlived is not transitive, so the ranking starts from a fixed order.
	slices.SortStableFunc(order, func(i, j int) int {
		a, b := replicas[i], replicas[j]
		return cmp.Or(cmp.Compare(a.Region.ID, b.Region.ID), cmp.Compare(a.StoreID, b.StoreID),
			preferFalse(b.Unsplit, a.Unsplit))
	})
	// Rank the replicas within each region.
	slices.SortStableFunc(order, func(i, j int) int {
		a, b := replicas[i], replicas[j]
		if a.Region.ID != b.Region.ID {
			return cmp.Compare(a.Region.ID, b.Region.ID)
		}
		return b.Compare(a)
	})
	// Across regions, the higher version wins. That must not undo the order within a region: a
	// replica with gaps may have a higher version than an intact one. So limit each version to that
	// of the better replicas of its region. beaten marks the replicas that are not on the best
	// store of their region.
	version, beaten := make([]uint64, len(replicas)), make([]bool, len(replicas))
	var best Rank
	var limit uint64
	for _, i := range order {
		r := replicas[i]
		if best.Region == nil || best.Region.ID != r.Region.ID {
			best, limit = r, Recreated
		}
		version[i] = min(RangeVersion(r.Region), limit)
		if !r.Unsplit {
			limit = version[i]
		}
		beaten[i] = r.StoreID != best.StoreID
	}
	// Rank across regions. Replicas that compare equal here keep the order from above.
	slices.SortStableFunc(order, func(i, j int) int {
		a, b := replicas[i], replicas[j]
		return -cmp.Or(preferFalse(a.LastResort, b.LastResort),
			preferFalse(a.Abandoned, b.Abandoned),
			cmp.Compare(version[i], version[j]), preferFalse(beaten[i], beaten[j]),
			preferFalse(a.Unsplit, b.Unsplit))
	})
	return order
}
