package report

import (
	"maps"
	"math"
	"testing"
)

// The table has the same lists as a map, while it grows, and whatever the distance of the ids is.
func TestListTable(t *testing.T) {
	for _, step := range []uint64{1, 4, 1 << 32, math.MaxUint64} {
		var table listIndex
		want := map[uint64]regionLists{}
		for i := range uint64(1000) {
			id := (i%700 + 1) * step
			table.findOrAdd(id).peers++
			want[id] = regionLists{id: id, peers: want[id].peers + 1}
			table.findOrAdd(id + 5000*step) // a lookup adds no record
		}
		got := map[uint64]regionLists{}
		for l := range table.all() {
			got[l.id] = l
		}
		if !maps.Equal(got, want) || table.findOrAdd(0) != nil {
			t.Errorf("step %d: %d lists, want %d", step, len(got), len(want))
		}
	}
}
