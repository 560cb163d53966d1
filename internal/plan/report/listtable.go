package report

import (
	"iter"
	"math/bits"
)

// While Input reads reports, it packs the peers and the tombstones of each region into two linked
// lists (pack.go). This file has the hash map from a region id to these lists.

// regionLists locates the packed records of one region.
type regionLists struct {
	// id is the region id; 0 in a free slot.
	id uint64
	// peers and tombs are the newest records of the region in packing.peers and packing.tombs; 0:
	// there is none. arena.add updates them.
	peers, tombs ref
}

// listIndex maps a region id to its lists. Each line of a report looks up a different region,
// out of a million. That misses the processor's caches once here, and three times in a Go map.
type listIndex struct {
	slots []regionLists // open addressing; a free slot has the id 0
	// used counts the occupied slots. If more than three quarters are occupied, findOrAdd doubles
	// the slots.
	used int
}

// findOrAdd returns the lists of a region, and adds empty ones for a new region. The pointer is
// valid until a later call adds a region. It is nil for the id 0.
func (t *listIndex) findOrAdd(id uint64) *regionLists {
	if id == 0 {
		return nil
	}
	if t.slots == nil {
		t.slots = make([]regionLists, 16)
	}
	l := t.slot(id)
	if l.id == 0 {
		t.used++
		if t.used > len(t.slots)/4*3 {
			old := t.slots
			t.slots = make([]regionLists, 2*len(old))
			for _, o := range old {
				if o.id != 0 {
					*t.slot(o.id) = o
				}
			}
			l = t.slot(id)
		}
		l.id = id
	}
	return l
}

// slot returns the slot of a region, or the free one that it would get.
func (t *listIndex) slot(id uint64) *regionLists {
	const golden = 0x9e3779b97f4a7c15                       // spreads ids that follow each other
	first, _ := bits.Mul64(id*golden, uint64(len(t.slots))) // scales the hash to an index
	mask := uint64(len(t.slots) - 1)                        // the length is a power of two
	for i := first; ; i++ {
		if l := &t.slots[i&mask]; l.id == id || l.id == 0 {
			return l
		}
	}
}

// all returns the lists that have a record.
func (t *listIndex) all() iter.Seq[regionLists] {
	return func(yield func(regionLists) bool) {
		for _, l := range t.slots {
			if (l.peers != 0 || l.tombs != 0) && !yield(l) {
				return
			}
		}
	}
}
