package rebuild

import (
	"bytes"
	"cmp"
	"slices"
	"sort"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
)

// assignLevels returns a level for each table. Readers look at the levels from 0 down, and take the
// first record of a key. So a table with a newer record of a key must be above those with older
// ones, and below level 0 no two tables of a level may overlap. Range tombstones hide keys of all
// tables that they meet, so these tables are in the order of their newest records.
//
// Each table gets the deepest level that this allows. RocksDB sorts level 0 by sequence numbers,
// which do not show the order of tables that a compaction made.
func (r *relations) assignLevels(tables []*table) ([]int, error) {
	order, err := r.sortNewestFirst(tables)
	if err != nil {
		return nil, err
	}
	height := map[*table]int{} // above the last level
	var rows [][]*table        // by height; the tables of a row are sorted and do not overlap
	var ranged []*table        // those with range tombstones
	// Stack the tables from the bottom, the oldest first.
	for _, t := range slices.Backward(order) {
		// t must be above the tables with older records of its keys, and above the overlapping
		// tables with range tombstones.
		h := 0
		for o := range r.newerThan[t] {
			if below, live := height[o]; live {
				h = max(h, below+1)
			}
		}
		for _, o := range ranged {
			if overlap(o, t) {
				h = max(h, height[o]+1)
			}
		}
		// Go up to the first row with room for t. If t has range tombstones, go above every row
		// that it overlaps.
		for i := h; i < len(rows); i++ {
			if (len(t.dels) > 0 || i == h) && overlapsRow(rows[i], t) {
				h = i + 1
			}
		}
		if h == len(rows) {
			rows = append(rows, nil)
		}
		height[t] = h
		rows[h] = slices.Insert(rows[h], firstAfter(rows[h], t.Largest.User), t)
		if len(t.dels) > 0 {
			ranged = append(ranged, t)
		}
	}
	// All rows that are too high share level 0.
	out := make([]int, len(tables))
	for i, t := range tables {
		out[i] = max(0, manifest.NumLevels-1-height[t])
	}
	return out, nil
}

// firstAfter returns the index of the first table of a sorted row that begins after key.
func firstAfter(row []*table, key []byte) int {
	return sort.Search(len(row), func(i int) bool {
		return bytes.Compare(row[i].Smallest.User, key) > 0
	})
}

// overlapsRow tells whether a table overlaps with one of a row.
func overlapsRow(row []*table, t *table) bool {
	i := firstAfter(row, t.Largest.User)
	return i > 0 && overlap(row[i-1], t)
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
		for o := range r.newerThan[t] {
			above[o]++
		}
	}
	var out []*table
	for len(rest) > 0 {
		i := slices.IndexFunc(rest, func(t *table) bool { return above[t] == 0 })
		if i < 0 {
			return nil, base.Corruptf(rest[0].path, 0, "the SST and others of its column family "+
				"each have newer records than the other: they cannot be live at the same time")
		}
		for o := range r.newerThan[rest[i]] {
			above[o]--
		}
		out = append(out, rest[i])
		rest = slices.Delete(rest, i, i+1)
	}
	return out, nil
}
