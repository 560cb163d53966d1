package rebuild

import (
	"bytes"
	"cmp"
	"slices"
	"sort"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
)

// assignLevels returns a level for each SST of one column family, in the order of tables. Only the
// MANIFEST records levels, so a rebuild must choose new ones. RocksDB searches from level 0 down,
// and takes the first record of a key. That gives three rules:
//   - An SST with a newer record of a key must be above the SSTs with older ones. r.mustBeAbove[t]
//     is the set of these older SSTs.
//   - Below level 0, the SSTs of one level must not overlap.
//   - An SST with range tombstones can hide keys of any SST that it overlaps. Of two such SSTs, the
//     one that sortNewestFirst puts first must be above.
//
// The SSTs are stacked in tiers, each SST as low as the rules allow. The tier of height 0 is the
// last level. Level 0 is a last resort: RocksDB sorts it by sequence numbers, which do not show the
// order of SSTs that a compaction made.
func (r *relations) assignLevels(tables []*table) ([]int, error) {
	order, err := r.sortNewestFirst(tables)
	if err != nil {
		return nil, err
	}
	height := map[*table]int{} // above the last level
	var tiers [][]*table       // by height; the tables of a tier are sorted and do not overlap
	var withRangeDels []*table // the stacked tables that have range tombstones
	// Stack the tables from the bottom, the oldest first.
	for _, t := range slices.Backward(order) {
		// t must be above the tables with older records of its keys, and above the overlapping
		// tables with range tombstones.
		h := 0
		for older := range r.mustBeAbove[t] {
			if below, stacked := height[older]; stacked {
				h = max(h, below+1)
			}
		}
		for _, older := range withRangeDels {
			if overlap(older, t) {
				h = max(h, height[older]+1)
			}
		}
		// Go up to the first tier with room for t. If t has range tombstones, go above every tier
		// that it overlaps.
		for i := h; i < len(tiers); i++ {
			if (len(t.dels) > 0 || i == h) && overlapsTier(tiers[i], t) {
				h = i + 1
			}
		}
		if h == len(tiers) {
			tiers = append(tiers, nil)
		}
		height[t] = h
		tiers[h] = slices.Insert(tiers[h], firstAfter(tiers[h], t.Largest.User), t)
		if len(t.dels) > 0 {
			withRangeDels = append(withRangeDels, t)
		}
	}
	// All tiers that are too high share level 0.
	out := make([]int, len(tables))
	for i, t := range tables {
		out[i] = max(0, manifest.NumLevels-1-height[t])
	}
	return out, nil
}

// firstAfter returns the index of the first table of a sorted tier that begins after key.
func firstAfter(tier []*table, key []byte) int {
	return sort.Search(len(tier), func(i int) bool {
		return bytes.Compare(tier[i].Smallest.User, key) > 0
	})
}

// overlapsTier tells whether a table overlaps with one of a tier.
func overlapsTier(tier []*table, t *table) bool {
	i := firstAfter(tier, t.Largest.User)
	return i > 0 && overlap(tier[i-1], t)
}

func overlap(a, b *table) bool {
	return bytes.Compare(a.Smallest.User, b.Largest.User) <= 0 &&
		bytes.Compare(b.Smallest.User, a.Largest.User) <= 0
}

// sortNewestFirst sorts the tables so that a table with a newer record of a key comes first. Among
// the others, the one with the newest record comes first.
func (r *relations) sortNewestFirst(tables []*table) ([]*table, error) {
	rest := slices.Clone(tables)
	slices.SortFunc(rest, func(a, b *table) int {
		return cmp.Or(cmp.Compare(b.LargestSeq, a.LargestSeq), cmp.Compare(b.Number, a.Number))
	})
	above := map[*table]int{} // number of the tables that must come before
	for _, t := range rest {
		for older := range r.mustBeAbove[t] {
			above[older]++
		}
	}
	var out []*table
	for len(rest) > 0 {
		i := slices.IndexFunc(rest, func(t *table) bool { return above[t] == 0 })
		if i < 0 {
			return nil, errs.Corruptf(rest[0].path, 0, "the SST and others of its column family "+
				"each have newer records than the other: they cannot be live at the same time")
		}
		for older := range r.mustBeAbove[rest[i]] {
			above[older]--
		}
		out = append(out, rest[i])
		rest = slices.Delete(rest, i, i+1)
	}
	return out, nil
}
