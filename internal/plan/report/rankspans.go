package report

import (
	"bytes"
	"cmp"
	"math"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Replicas of different regions can have the same keys, for example if one has missed a split.
// A Rank describes one replica, and Rank.Compare orders those of one region. This file orders them
// across regions.
//
// A replica with an unapplied split has several Ranks. Suppose that its log splits [a, m) off
// region 7, which has [a, z). One Rank is then the parent [m, z). Another is the future child
// [a, m), which is marked Unsplit, and competes with the id 7 and the log of its parent.

// RankedSpan is a part of the key space in which no region begins or ends.
type RankedSpan struct {
	keyrange.Span
	// Replicas are the indexes of the replicas that have these keys, the best one first.
	Replicas []int
}

// RankSpans divides the entire key space at the borders of the replicas, and ranks the replicas of
// each part. If regions overlap, the one whose best replica has the higher RangeVersion comes
// first. The result does not depend on the order of the replicas.
func RankSpans(replicas []Rank) []RankedSpan {
	borders := sortedBorders(replicas)
	out := make([]RankedSpan, len(borders))
	for i := 1; i < len(borders); i++ {
		out[i-1].End, out[i].Start = borders[i], borders[i]
	}
	for _, i := range BestFirst(replicas) {
		r := replicas[i].Region
		at, _ := slices.BinarySearchFunc(borders, r.StartKey, compareBorders)
		for ; at < len(out) && keyrange.StartBeforeEnd(borders[at], r.EndKey); at++ {
			out[at].Replicas = append(out[at].Replicas, i)
		}
	}
	return out
}

// sortedBorders returns the empty key, and each key at which a replica begins or ends.
func sortedBorders(replicas []Rank) []raftstate.Key {
	borders := make([]raftstate.Key, 1, 1+2*len(replicas))
	for _, r := range replicas {
		borders = append(borders, r.Region.StartKey, r.Region.EndKey)
	}
	slices.SortFunc(borders, compareBorders)
	borders = slices.CompactFunc(borders,
		func(a, b raftstate.Key) bool { return compareBorders(a, b) == 0 })
	return borders
}

func compareBorders(a, b raftstate.Key) int { return bytes.Compare(a, b) }

// BestFirst sorts replicas of any regions, and returns their indexes. For each key, the first
// replica in that order that has the key is the best one to read it from.
//
// The first of these rules that tells two replicas apart decides:
//  1. A LastResort replica comes last. It counts only for keys that no other replica has.
//  2. A replica on an abandoned store comes after the others, because its data are old.
//  3. The higher version comes first, because each split and merge raises the version.
//  4. A replica on the best store of its region comes first. So rule 5 cannot put a future child
//     of the best replica after a worse replica.
//  5. An existing region comes before a future child.
func BestFirst(replicas []Rank) []int {
	order := orderWithinRegions(replicas)
	version, onBestStore := cappedVersions(replicas, order), findOnBestStore(replicas, order)
	// Replicas that compare equal here keep their order within the region.
	slices.SortStableFunc(order, func(i, j int) int {
		a, b := replicas[i], replicas[j]
		return cmp.Or(
			preferFalse(b.LastResort, a.LastResort),
			preferFalse(b.Abandoned, a.Abandoned),
			cmp.Compare(version[j], version[i]),
			preferFalse(onBestStore[i], onBestStore[j]),
			preferFalse(b.Unsplit, a.Unsplit))
	})
	return order
}

// orderWithinRegions returns the indexes of the replicas by region id, the best of each region
// first.
func orderWithinRegions(replicas []Rank) []int {
	order := make([]int, len(replicas))
	for i := range order {
		order[i] = i
	}
	// Rank.Compare is not transitive: it ignores gaps if the other replica has missed a repair.
	// So the result of a sort depends on its input. Start from a fixed order.
	slices.SortStableFunc(order, func(i, j int) int {
		a, b := replicas[i], replicas[j]
		return cmp.Or(cmp.Compare(a.Region.ID, b.Region.ID), cmp.Compare(a.StoreID, b.StoreID),
			preferFalse(b.Unsplit, a.Unsplit))
	})
	slices.SortStableFunc(order, func(i, j int) int {
		a, b := replicas[i], replicas[j]
		if a.Region.ID != b.Region.ID {
			return cmp.Compare(a.Region.ID, b.Region.ID)
		}
		return b.Compare(a)
	})
	return order
}

// cappedVersions returns the RangeVersion of each replica, but at most that of the better replicas
// of its region. order is from orderWithinRegions.
//
// Across regions, the higher version wins. That must not undo the order within a region. For
// example, an intact replica has version 5, and one with gaps has version 6. Both then count as 5.
func cappedVersions(replicas []Rank, order []int) []uint64 {
	const noLimit = math.MaxUint64
	versions := make([]uint64, len(replicas))
	var limit uint64
	for position, i := range order {
		if isBestOfRegion(replicas, order, position) {
			limit = noLimit
		}
		versions[i] = min(RangeVersion(replicas[i].Region), limit)
		if !replicas[i].Unsplit { // the version of a future child is that of another region
			limit = versions[i]
		}
	}
	return versions
}

// findOnBestStore tells for each replica whether its store has the best replica of its region.
func findOnBestStore(replicas []Rank, order []int) []bool {
	onBestStore := make([]bool, len(replicas))
	var bestStore uint64
	for position, i := range order {
		if isBestOfRegion(replicas, order, position) {
			bestStore = replicas[i].StoreID
		}
		onBestStore[i] = replicas[i].StoreID == bestStore
	}
	return onBestStore
}

// isBestOfRegion tells whether a new region begins at a position of orderWithinRegions.
func isBestOfRegion(replicas []Rank, order []int, position int) bool {
	return position == 0 ||
		replicas[order[position-1]].Region.ID != replicas[order[position]].Region.ID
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
